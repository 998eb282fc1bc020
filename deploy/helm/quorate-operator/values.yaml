# Whether to install the definitions of the resources. `helm install` keeps those that exist, such as Strimzi's.
definitions: true
images:
  # From deploy/container/Containerfile.operator.
  operator: quorate-operator
  # Controllers and the balancer, from deploy/container/Containerfile.
  quorate: quorate
  # Brokers. The tag is spec.kafka.version.
  kafka: docker.io/apache/kafka
# One works, and the others wait for its lease.
replicas: 1
resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 384Mi
