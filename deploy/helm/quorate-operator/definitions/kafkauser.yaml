# Made from crates/operator/src/fields.rs with `UPDATE=1 cargo test -p quorate-operator`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: kafkausers.kafka.strimzi.io
spec:
  group: kafka.strimzi.io
  names:
    categories:
    - strimzi
    kind: KafkaUser
    listKind: KafkaUserList
    plural: kafkausers
    shortNames:
    - ku
    singular: kafkauser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .metadata.labels.strimzi\.io/cluster
      name: Cluster
      type: string
    - jsonPath: .spec.authentication.type
      name: Authentication
      type: string
    - jsonPath: .spec.authorization.type
      name: Authorization
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        description: The fields that quorate-operator supports. Its guide explains them.
        properties:
          spec:
            properties:
              authentication:
                properties:
                  password:
                    properties:
                      valueFrom:
                        properties:
                          secretKeyRef:
                            properties:
                              key:
                                type: string
                              name:
                                type: string
                              optional:
                                type: boolean
                            type: object
                        type: object
                    required:
                    - valueFrom
                    type: object
                  renewalDays:
                    minimum: 1
                    type: integer
                  type:
                    enum:
                    - scram-sha-512
                    - tls
                    - tls-external
                    type: string
                  validityDays:
                    minimum: 1
                    type: integer
                required:
                - type
                type: object
                x-kubernetes-preserve-unknown-fields: true
              authorization:
                properties:
                  acls:
                    items:
                      properties:
                        host:
                          type: string
                        operations:
                          items:
                            enum:
                            - All
                            - Read
                            - Write
                            - Create
                            - Delete
                            - Alter
                            - Describe
                            - ClusterAction
                            - DescribeConfigs
                            - AlterConfigs
                            - IdempotentWrite
                            type: string
                          type: array
                        resource:
                          properties:
                            name:
                              type: string
                            patternType:
                              enum:
                              - literal
                              - prefix
                              type: string
                            type:
                              enum:
                              - topic
                              - group
                              - cluster
                              - transactionalId
                              type: string
                          required:
                          - type
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        type:
                          enum:
                          - deny
                          - allow
                          type: string
                      required:
                      - resource
                      - operations
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                  type:
                    enum:
                    - simple
                    type: string
                required:
                - type
                - acls
                type: object
                x-kubernetes-preserve-unknown-fields: true
              quotas:
                properties:
                  consumerByteRate:
                    minimum: 0
                    type: integer
                  controllerMutationRate:
                    minimum: 0
                    type: number
                  producerByteRate:
                    minimum: 0
                    type: integer
                  requestPercentage:
                    minimum: 0
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
            type: object
            x-kubernetes-preserve-unknown-fields: true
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
