# Moves all replicas off broker 3.
apiVersion: kafka.strimzi.io/v1
kind: KafkaRebalance
metadata:
  name: drain
  labels:
    strimzi.io/cluster: my
spec:
  mode: remove-brokers
  brokers: [3]
