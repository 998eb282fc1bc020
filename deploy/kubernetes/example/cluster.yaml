# Three controllers and four brokers: the cluster of docs/guide/kubernetes.md.
apiVersion: kafka.strimzi.io/v1
kind: Kafka
metadata:
  name: my
spec:
  kafka:
    version: 4.4.0
    listeners:
      - { name: plain, port: 9092, type: internal, tls: false }
    config:
      default.replication.factor: 3
      min.insync.replicas: 2
  # Starts the balancer.
  cruiseControl: {}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaNodePool
metadata:
  name: brokers
  labels:
    strimzi.io/cluster: my
  annotations:
    strimzi.io/next-node-ids: "[0-99]"
spec:
  replicas: 4
  roles: [broker]
  storage: { type: persistent-claim, size: 10Gi }
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaNodePool
metadata:
  name: controllers
  labels:
    strimzi.io/cluster: my
  annotations:
    strimzi.io/next-node-ids: "[100-199]"
spec:
  replicas: 3
  roles: [controller]
  storage: { type: persistent-claim, size: 10Gi }
