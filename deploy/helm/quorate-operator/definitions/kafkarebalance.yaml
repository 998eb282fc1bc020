# Made from crates/operator/src/fields.rs with `UPDATE=1 cargo test -p quorate-operator`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: kafkarebalances.kafka.strimzi.io
spec:
  group: kafka.strimzi.io
  names:
    categories:
    - strimzi
    kind: KafkaRebalance
    listKind: KafkaRebalanceList
    plural: kafkarebalances
    shortNames:
    - kr
    singular: kafkarebalance
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .metadata.labels.strimzi\.io/cluster
      name: Cluster
      type: string
    - jsonPath: .metadata.annotations.strimzi\.io/rebalance-template
      name: Template
      type: string
    - jsonPath: .status.conditions[*].type
      name: Status
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        description: The fields that quorate-operator supports. Its guide explains them.
        properties:
          spec:
            properties:
              brokers:
                items:
                  type: integer
                type: array
              concurrentIntraBrokerPartitionMovements:
                minimum: 0
                type: integer
              concurrentLeaderMovements:
                minimum: 0
                type: integer
              concurrentPartitionMovementsPerBroker:
                minimum: 0
                type: integer
              config:
                additionalProperties:
                  type: string
                type: object
              excludedTopics:
                type: string
              goals:
                items:
                  type: string
                type: array
              mode:
                enum:
                - full
                - add-brokers
                - remove-brokers
                - remove-disks
                type: string
              moveReplicasOffVolumes:
                items:
                  properties:
                    brokerId:
                      type: integer
                    volumeIds:
                      items:
                        type: integer
                      minItems: 1
                      type: array
                  type: object
                minItems: 1
                type: array
              nodes:
                items:
                  properties:
                    brokerId:
                      type: integer
                    volumeIds:
                      items:
                        type: integer
                      type: array
                  required:
                  - brokerId
                  type: object
                type: array
              rebalanceDisk:
                type: boolean
              replicaMovementStrategies:
                items:
                  type: string
                type: array
              replicationThrottle:
                minimum: 0
                type: integer
              skipHardGoalCheck:
                type: boolean
            type: object
          status:
            type: object
            x-kubernetes-preserve-unknown-fields: true
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
