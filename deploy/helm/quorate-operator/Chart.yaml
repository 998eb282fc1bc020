apiVersion: v2
name: quorate-operator
description: Runs Kafka clusters with Quorate's controllers from Strimzi's resources
type: application
version: 0.1.0
kubeVersion: ">= 1.30.0-0"
