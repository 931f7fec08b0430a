---
# Source: tidemill-operator/templates/networkpolicy.yaml
# Only its HTTP port is there, for probes and scrapers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tidemill-operator
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: tidemill-operator
      app.kubernetes.io/instance: tidemill-operator
  policyTypes: ["Ingress"]
  ingress:
    - ports:
        - port: http
          protocol: TCP

---
# Source: tidemill-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tidemill-operator
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0

---
# Source: tidemill-operator/templates/rbac.yaml
# What the operator does and nothing else: no reading of Secrets, no escalation, no verbs on what it does not make.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tidemill-operator
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
rules:
  - apiGroups: ["tidemill.dev"]
    resources: ["clusters", "topics", "consumergroups", "exchanges", "mirrors", "schemas", "users"]
    # patch sets and takes away finalizers, never the spec.
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["tidemill.dev"]
    # For the default User of a Cluster without spec.security.
    resources: ["users"]
    verbs: ["create", "delete"]
  - apiGroups: ["tidemill.dev"]
    resources: ["clusters/status", "topics/status", "consumergroups/status", "exchanges/status", "mirrors/status", "schemas/status", "users/status"]
    verbs: ["patch"]
  - apiGroups: ["tidemill.dev"]
    # Children carry blockOwnerDeletion.
    resources: ["clusters/finalizers"]
    verbs: ["update"]
  - apiGroups: [""]
    resources: ["services", "configmaps", "serviceaccounts"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["apps"]
    resources: ["statefulsets"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["batch"]
    resources: ["cronjobs", "jobs"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: ["tlsroutes"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["pods"]
    # patch sets an annotation that makes the kubelet load new certificates.
    verbs: ["get", "list", "watch", "patch", "delete"]
  - apiGroups: [""]
    resources: ["secrets"]
    # Not patch, whose response would reveal the contents.
    verbs: ["create", "update"]
  - apiGroups: ["cert-manager.io"]
    resources: ["certificates"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["get", "list", "watch", "patch", "delete"]
  - apiGroups: [""]
    resources: ["events"]
    # Only the Events of a StatefulSet or a Job say why its pod is refused.
    verbs: ["list"]
  - apiGroups: ["events.k8s.io"]
    resources: ["events"]
    verbs: ["create", "patch"]
---
# Source: tidemill-operator/templates/rbac.yaml
# The operator compares the installed definitions with its own and warns when they are older.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tidemill-operator-definitions
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
rules:
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    resourceNames: ["clusters.tidemill.dev", "topics.tidemill.dev", "consumergroups.tidemill.dev", "exchanges.tidemill.dev", "mirrors.tidemill.dev", "schemas.tidemill.dev", "users.tidemill.dev"]
    verbs: ["get"]
---
# Source: tidemill-operator/templates/rbac.yaml
# For Clusters with nodeReplacement: which volumes are tied to a node, and whether that node is cordoned or gone.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tidemill-operator-nodes
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
rules:
  - apiGroups: [""]
    resources: ["nodes"]
    verbs: ["get", "list", "watch"]
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get"]
---
# Source: tidemill-operator/templates/rbac.yaml
# For people: what may be done with the kinds, added to the built-in roles of namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tidemill-operator-edit
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: ["tidemill.dev"]
    resources: ["clusters", "clusters/scale", "topics", "consumergroups", "exchanges", "mirrors", "schemas", "users"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
---
# Source: tidemill-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tidemill-operator-view
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: ["tidemill.dev"]
    resources: ["clusters", "topics", "consumergroups", "exchanges", "mirrors", "schemas", "users"]
    verbs: ["get", "list", "watch"]

---
# Source: tidemill-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tidemill-operator
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: tidemill-operator
subjects:
  - kind: ServiceAccount
    name: tidemill-operator
    namespace: tidemill-system
---
# Source: tidemill-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tidemill-operator-definitions
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: tidemill-operator-definitions
subjects:
  - kind: ServiceAccount
    name: tidemill-operator
    namespace: tidemill-system
---
# Source: tidemill-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tidemill-operator-nodes
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: tidemill-operator-nodes
subjects:
  - kind: ServiceAccount
    name: tidemill-operator
    namespace: tidemill-system
---
# Source: tidemill-operator/templates/rbac.yaml
# The Lease of the election, in the operator's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tidemill-operator-lease
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
rules:
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["create"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    resourceNames: ["tidemill-operator"]
    verbs: ["get", "update"]
---
# Source: tidemill-operator/templates/rbac.yaml
# The keys of the Clusters' CAs, in the operator's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tidemill-operator-ca
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
rules:
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get", "list", "create", "update", "delete"]
  - apiGroups: ["cert-manager.io"]
    resources: ["certificates"]
    verbs: ["get", "create", "patch", "delete"]
---
# Source: tidemill-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tidemill-operator-lease
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: tidemill-operator-lease
subjects:
  - kind: ServiceAccount
    name: tidemill-operator
    namespace: tidemill-system
---
# Source: tidemill-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tidemill-operator-ca
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: tidemill-operator-ca
subjects:
  - kind: ServiceAccount
    name: tidemill-operator
    namespace: tidemill-system
---
# Source: tidemill-operator/templates/metrics.yaml
apiVersion: v1
kind: Service
metadata:
  name: tidemill-operator-metrics
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
  ports:
    - name: http
      port: 7451
      targetPort: http
      protocol: TCP

---
# Source: tidemill-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tidemill-operator
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: tidemill-operator
      app.kubernetes.io/instance: tidemill-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tidemill-operator
        app.kubernetes.io/instance: tidemill-operator
        app.kubernetes.io/version: "0.7.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: tidemill-operator-0.7.0
    spec:
      serviceAccountName: tidemill-operator
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tidemill-operator
              app.kubernetes.io/instance: tidemill-operator
      containers:
        - name: operator
          image: tidemill:0.7.0
          imagePullPolicy: IfNotPresent
          command: ["/usr/bin/tidemill-operator"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: LEASE_NAME
              value: tidemill-operator
            - name: IMAGE_REPOSITORY
              value: "tidemill"
            - name: DEFAULT_VERSION
              value: "0.7.0"
            - name: CLUSTER_DOMAIN
              value: "cluster.local"
            - name: LOG
              value: "info,kube_runtime=warn,kube_client=warn"
            - name: LOG_FORMAT
              value: "json"
          ports:
            - name: http
              containerPort: 7451
              protocol: TCP
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
          # One that waits for the lead is well: only the leader is asked for anything, and nobody asks by Service.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 2
            failureThreshold: 30
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          terminationMessagePolicy: FallbackToLogsOnError

---
# Source: tidemill-operator/templates/crd-policy.yaml
# Deleting a CRD deletes all its objects, and the operator would then delete their topics and users.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: tidemill-operator-keep-crds
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["apiextensions.k8s.io"]
        apiVersions: ["v1"]
        operations: ["DELETE"]
        resources: ["customresourcedefinitions"]
  matchConditions:
    - name: tidemill
      expression: oldObject.metadata.name.endsWith('.tidemill.dev')
  validations:
    - expression: oldObject.metadata.?annotations[?'tidemill.dev/allow-deletion'].orValue('') == 'true'
      reason: Forbidden
      messageExpression: >-
        'this deletes every object of the kind in all namespaces. To do that, uninstall the Tidemill operator or first run: kubectl annotate crd ' +
        oldObject.metadata.name + ' tidemill.dev/allow-deletion=true'
---
# Source: tidemill-operator/templates/namespace-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: tidemill-operator-keep-claims
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
  annotations:
    argocd.argoproj.io/sync-options: Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  failurePolicy: Fail
  paramKind:
    apiVersion: v1
    kind: PersistentVolumeClaim
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["DELETE"]
        resources: ["namespaces"]
  matchConditions:
    - name: not-terminating
      expression: "!has(oldObject.metadata.deletionTimestamp)"
    - name: not-permitted
      expression: oldObject.metadata.?annotations[?'tidemill.dev/allow-deletion'].orValue('') != 'true'
  validations:
    - expression: "has(params.metadata.deletionTimestamp)"
      reason: Forbidden
      messageExpression: >-
        'the namespace holds the volumes of the Tidemill Cluster "' + params.metadata.labels[?'tidemill.dev/cluster'].orValue('') +
        '", which has backups. To delete the volumes and the backups with it, first run: kubectl annotate namespace ' +
        oldObject.metadata.name + ' tidemill.dev/allow-deletion=true'
---
# Source: tidemill-operator/templates/namespace-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: tidemill-operator-keep-clusters
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: tidemill.dev/v1alpha1
    kind: Cluster
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["DELETE"]
        resources: ["namespaces"]
  matchConditions:
    - name: not-terminating
      expression: "!has(oldObject.metadata.deletionTimestamp)"
    - name: not-permitted
      expression: oldObject.metadata.?annotations[?'tidemill.dev/allow-deletion'].orValue('') != 'true'
  validations:
    - expression: "!has(params.spec.backups)"
      reason: Forbidden
      messageExpression: >-
        'the namespace holds the volumes of the Tidemill Cluster "' + params.metadata.name +
        '", which has backups. To delete the volumes and the backups with it, first run: kubectl annotate namespace ' +
        oldObject.metadata.name + ' tidemill.dev/allow-deletion=true'
---
# Source: tidemill-operator/templates/secret-policy.yaml
# RBAC cannot limit writes by type. Without this policy, the operator could create a ServiceAccount's token Secret.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: tidemill-operator-secrets
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["CREATE", "UPDATE", "DELETE"]
        resources: ["secrets"]
  matchConditions:
    - name: operator
      expression: request.userInfo.username == 'system:serviceaccount:tidemill-system:tidemill-operator'
  validations:
    - expression: object == null || object.type.startsWith('tidemill.dev/')
      message: the Tidemill operator may write only Secrets whose type starts with tidemill.dev/
    - expression: oldObject == null || oldObject.type.startsWith('tidemill.dev/')
      message: the Tidemill operator may change only Secrets whose type starts with tidemill.dev/
---
# Source: tidemill-operator/templates/crd-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: tidemill-operator-keep-crds
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  policyName: tidemill-operator-keep-crds
  validationActions: ["Deny"]

---
# Source: tidemill-operator/templates/namespace-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: tidemill-operator-keep-claims
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
  annotations:
    argocd.argoproj.io/sync-options: Delete=false
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: tidemill-operator-keep-claims
  validationActions: ["Deny"]
  paramRef:
    selector: {"matchLabels":{"tidemill.dev/backups":"true"}}
    parameterNotFoundAction: Allow
---
# Source: tidemill-operator/templates/namespace-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: tidemill-operator-keep-clusters
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  policyName: tidemill-operator-keep-clusters
  validationActions: ["Deny"]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow

---
# Source: tidemill-operator/templates/secret-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: tidemill-operator-secrets
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  policyName: tidemill-operator-secrets
  validationActions: ["Deny"]
