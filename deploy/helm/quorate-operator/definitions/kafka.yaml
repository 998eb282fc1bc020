# Made from crates/operator/src/fields.rs with `UPDATE=1 cargo test -p quorate-operator`.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: kafkas.kafka.strimzi.io
spec:
  group: kafka.strimzi.io
  names:
    categories:
    - strimzi
    kind: Kafka
    listKind: KafkaList
    plural: kafkas
    shortNames:
    - k
    singular: kafka
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Warning")].status
      name: Warnings
      type: string
    - jsonPath: .status.kafkaVersion
      name: Kafka version
      type: string
    - jsonPath: .status.kafkaMetadataVersion
      name: Metadata version
      type: string
    name: v1
    schema:
      openAPIV3Schema:
        description: The fields that quorate-operator supports. Its guide explains them.
        properties:
          spec:
            properties:
              clientsCa:
                properties:
                  generateCertificateAuthority:
                    type: boolean
                  generateSecretOwnerReference:
                    type: boolean
                  renewalDays:
                    minimum: 1
                    type: integer
                  validityDays:
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
              clusterCa:
                properties:
                  generateCertificateAuthority:
                    type: boolean
                  generateSecretOwnerReference:
                    type: boolean
                  renewalDays:
                    minimum: 1
                    type: integer
                  validityDays:
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
              cruiseControl:
                properties:
                  autoRebalance:
                    items:
                      properties:
                        mode:
                          enum:
                          - add-brokers
                          - remove-brokers
                          type: string
                        template:
                          properties:
                            name:
                              type: string
                          type: object
                      required:
                      - mode
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    minItems: 1
                    type: array
                  brokerCapacity:
                    properties:
                      cpu:
                        pattern: ^[0-9]+([.][0-9]{0,3}|[m]?)$
                        type: string
                      inboundNetwork:
                        pattern: ^[0-9]+([KMG]i?)?B/s$
                        type: string
                      outboundNetwork:
                        pattern: ^[0-9]+([KMG]i?)?B/s$
                        type: string
                      overrides:
                        items:
                          properties:
                            brokers:
                              items:
                                type: integer
                              type: array
                            cpu:
                              pattern: ^[0-9]+([.][0-9]{0,3}|[m]?)$
                              type: string
                            inboundNetwork:
                              pattern: ^[0-9]+([KMG]i?)?B/s$
                              type: string
                            outboundNetwork:
                              pattern: ^[0-9]+([KMG]i?)?B/s$
                              type: string
                          required:
                          - brokers
                          type: object
                        type: array
                    type: object
                  config:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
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
                  template:
                    properties:
                      cruiseControlContainer:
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
                type: object
                x-kubernetes-preserve-unknown-fields: true
              entityOperator:
                properties:
                  topicOperator:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  userOperator:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              kafka:
                properties:
                  authorization:
                    properties:
                      superUsers:
                        items:
                          type: string
                        type: array
                      type:
                        enum:
                        - simple
                        - custom
                        type: string
                    required:
                    - type
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  config:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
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
                  listeners:
                    items:
                      properties:
                        authentication:
                          properties:
                            type:
                              enum:
                              - scram-sha-512
                              - tls
                              - custom
                              type: string
                          required:
                          - type
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        configuration:
                          properties:
                            advertisedHostTemplate:
                              type: string
                            advertisedPortTemplate:
                              type: string
                            allocateLoadBalancerNodePorts:
                              type: boolean
                            bootstrap:
                              properties:
                                alternativeNames:
                                  items:
                                    type: string
                                  type: array
                                annotations:
                                  additionalProperties:
                                    type: string
                                  type: object
                                externalIPs:
                                  items:
                                    type: string
                                  type: array
                                labels:
                                  additionalProperties:
                                    type: string
                                  type: object
                                loadBalancerIP:
                                  type: string
                                nodePort:
                                  type: integer
                              type: object
                              x-kubernetes-preserve-unknown-fields: true
                            brokerCertChainAndKey:
                              properties:
                                certificate:
                                  type: string
                                key:
                                  type: string
                                secretName:
                                  type: string
                              required:
                              - secretName
                              - certificate
                              - key
                              type: object
                            brokers:
                              items:
                                properties:
                                  advertisedHost:
                                    type: string
                                  advertisedPort:
                                    type: integer
                                  annotations:
                                    additionalProperties:
                                      type: string
                                    type: object
                                  broker:
                                    type: integer
                                  externalIPs:
                                    items:
                                      type: string
                                    type: array
                                  labels:
                                    additionalProperties:
                                      type: string
                                    type: object
                                  loadBalancerIP:
                                    type: string
                                  nodePort:
                                    type: integer
                                required:
                                - broker
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              type: array
                            class:
                              type: string
                            createBootstrapService:
                              type: boolean
                            externalTrafficPolicy:
                              enum:
                              - Cluster
                              - Local
                              type: string
                            finalizers:
                              items:
                                type: string
                              type: array
                            ipFamilies:
                              items:
                                enum:
                                - IPv4
                                - IPv6
                                type: string
                              type: array
                            ipFamilyPolicy:
                              enum:
                              - SingleStack
                              - PreferDualStack
                              - RequireDualStack
                              type: string
                            loadBalancerSourceRanges:
                              items:
                                type: string
                              type: array
                            maxConnectionCreationRate:
                              type: integer
                            maxConnections:
                              type: integer
                            perBrokerAnnotationsTemplate:
                              additionalProperties:
                                type: string
                              type: object
                            perBrokerLabelsTemplate:
                              additionalProperties:
                                type: string
                              type: object
                            preferredNodePortAddressType:
                              enum:
                              - ExternalDNS
                              - ExternalIP
                              - InternalDNS
                              - InternalIP
                              - Hostname
                              type: string
                            publishNotReadyAddresses:
                              type: boolean
                            useServiceDnsDomain:
                              type: boolean
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        name:
                          pattern: ^[a-z0-9]{1,11}$
                          type: string
                        networkPolicyPeers:
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          type: array
                        port:
                          minimum: 9092
                          type: integer
                        tls:
                          type: boolean
                        type:
                          enum:
                          - internal
                          - cluster-ip
                          - nodeport
                          - loadbalancer
                          - ingress
                          - route
                          - tlsroute
                          type: string
                      required:
                      - name
                      - port
                      - type
                      - tls
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    minItems: 1
                    type: array
                  metadataVersion:
                    type: string
                  rack:
                    properties:
                      topologyKey:
                        type: string
                      type:
                        enum:
                        - topology-label
                        - environment-variable
                        type: string
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  template:
                    properties:
                      bootstrapService:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      brokersService:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      externalBootstrapService:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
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
                      podDisruptionBudget:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  version:
                    type: string
                required:
                - listeners
                type: object
                x-kubernetes-preserve-unknown-fields: true
            required:
            - kafka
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
