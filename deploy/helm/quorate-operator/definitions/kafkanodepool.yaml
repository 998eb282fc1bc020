# Made from crates/operator/src/fields.rs with `UPDATE=1 cargo test -p quorate-operator`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: kafkanodepools.kafka.strimzi.io
spec:
  group: kafka.strimzi.io
  names:
    categories:
    - strimzi
    kind: KafkaNodePool
    listKind: KafkaNodePoolList
    plural: kafkanodepools
    shortNames:
    - knp
    singular: kafkanodepool
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.replicas
      name: Desired replicas
      type: integer
    - jsonPath: .status.roles
      name: Roles
      type: string
    - jsonPath: .status.nodeIds
      name: NodeIds
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        description: The fields that quorate-operator supports. Its guide explains them.
        properties:
          spec:
            properties:
              jvmOptions:
                properties:
                  -XX:
                    additionalProperties:
                      type: string
                    type: object
                  -Xms:
                    pattern: ^[0-9]+[mMgG]?$
                    type: string
                  -Xmx:
                    pattern: ^[0-9]+[mMgG]?$
                    type: string
                  gcLoggingEnabled:
                    type: boolean
                  javaSystemProperties:
                    items:
                      properties:
                        name:
                          type: string
                        value:
                          type: string
                      type: object
                    type: array
                type: object
                x-kubernetes-preserve-unknown-fields: true
              replicas:
                minimum: 0
                type: integer
              resources:
                properties:
                  claims:
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                  limits:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    type: object
                  requests:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    type: object
                type: object
              roles:
                items:
                  enum:
                  - broker
                  - controller
                  type: string
                type: array
              storage:
                properties:
                  class:
                    type: string
                  deleteClaim:
                    type: boolean
                  id:
                    minimum: 0
                    type: integer
                  kraftMetadata:
                    enum:
                    - shared
                    type: string
                  size:
                    type: string
                  type:
                    enum:
                    - ephemeral
                    - persistent-claim
                    - jbod
                    type: string
                  volumeAttributesClass:
                    type: string
                  volumes:
                    items:
                      properties:
                        class:
                          type: string
                        deleteClaim:
                          type: boolean
                        id:
                          minimum: 0
                          type: integer
                        kraftMetadata:
                          enum:
                          - shared
                          type: string
                        size:
                          type: string
                        type:
                          enum:
                          - ephemeral
                          - persistent-claim
                          type: string
                        volumeAttributesClass:
                          type: string
                      required:
                      - type
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                required:
                - type
                type: object
                x-kubernetes-preserve-unknown-fields: true
              template:
                properties:
                  kafkaContainer:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  perPodService:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  persistentVolumeClaim:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  pod:
                    properties:
                      affinity:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      dnsConfig:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      dnsPolicy:
                        enum:
                        - ClusterFirst
                        - ClusterFirstWithHostNet
                        - Default
                        - None
                        type: string
                      enableServiceLinks:
                        type: boolean
                      hostAliases:
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      hostUsers:
                        type: boolean
                      imagePullSecrets:
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      metadata:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      priorityClassName:
                        type: string
                      schedulerName:
                        type: string
                      securityContext:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      terminationGracePeriodSeconds:
                        minimum: 0
                        type: integer
                      tolerations:
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      topologySpreadConstraints:
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                      volumes:
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
            required:
            - replicas
            - roles
            - storage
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
      scale:
        labelSelectorPath: .status.labelSelector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
