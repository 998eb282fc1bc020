# The same as: helm template deploy/helm/quorate-operator --set definitions=false. A test compares them.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-operator
rules:
  - apiGroups: [kafka.strimzi.io]
    resources: [kafkas]
    verbs: [get, list, watch]
  - apiGroups: [kafka.strimzi.io]
    resources: [kafkatopics]
    verbs: [get, list, watch, patch]
  - apiGroups: [kafka.strimzi.io]
    resources: [kafkanodepools, kafkausers]
    verbs: [list, watch, patch]
  - apiGroups: [kafka.strimzi.io]
    resources: [kafkarebalances]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [kafka.strimzi.io]
    resources: [kafkas/status, kafkanodepools/status, kafkarebalances/status, kafkatopics/status, kafkausers/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch]
  - apiGroups: [""]
    resources: [services, persistentvolumeclaims]
    verbs: [list, create, patch, delete]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, update, delete]
  # For an adoption from Strimzi, and for the hand-back.
  - apiGroups: [core.strimzi.io]
    resources: [strimzipodsets]
    verbs: [list, delete]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [list, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [list, create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, create, patch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorate-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-operator
subjects:
  - kind: ServiceAccount
    name: quorate-operator
---
# A broker with a node port advertises the address of its node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-operator-default
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-operator-default
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-operator-default
subjects:
  - kind: ServiceAccount
    name: quorate-operator
    namespace: default
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate-operator
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate-operator
        # Strimzi's network policies admit only pods with this label.
        strimzi.io/kind: cluster-operator
    spec:
      serviceAccountName: quorate-operator
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "quorate-operator"
          ports:
            - name: metrics
              containerPort: 8080
          env:
            - name: QUORATE_METRICS
              value: "0.0.0.0:8080"
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: QUORATE_IMAGE
              value: "quorate"
            - name: QUORATE_KAFKA_IMAGE
              value: "docker.io/apache/kafka"
          resources:
            limits:
              memory: 384Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
