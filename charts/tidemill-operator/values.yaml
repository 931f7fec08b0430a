image:
  # Repository of the Tidemill image, which contains the operator and the servers.
  repository: tidemill
  # Image tag. Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
  # CPU architectures of the image, such as [amd64, arm64]. The operator and new Clusters run only on such nodes.
  # If it is empty, new Clusters use the architecture on which the operator runs.
  architectures: []

# Number of operator pods. One is elected leader, and the others stand by.
replicas: 1

# Watch only this namespace, with a Role instead of a ClusterRole. Empty watches all namespaces.
watchNamespace: ""

# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

log:
  filter: info,kube_runtime=warn,kube_client=warn
  # json or text.
  format: json

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

# Run as user and group 65532. Set this to false if the platform assigns them, as OpenShift does.
fixedUser: true

# Name of an existing PriorityClass, such as system-cluster-critical.
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
podLabels: {}
podAnnotations: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}

rbac:
  create: true
  # Create a ValidatingAdmissionPolicy that lets the operator write only Secrets of its own types.
  secretPolicy: true
  # With watchNamespace, also allow reading nodes and PersistentVolumes, which a Cluster's nodeReplacement needs.
  # An operator that watches all namespaces always may.
  readNodes: false

# Create ValidatingAdmissionPolicies that refuse to delete Tidemill's CRDs, or a namespace with the volumes of a Cluster that has spec.backups.
# The one that protects the volumes of deleted Clusters is never uninstalled.
protectNamespaces: true

# Allow incoming traffic only to the operator's HTTP port (probes and metrics).
networkPolicy:
  enabled: true

metrics:
  # Create ServiceMonitors for the operator and all Clusters. Requires the Prometheus Operator.
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 30s
  # Create PodMonitors for the operator and all Clusters. Do not combine it with serviceMonitor, which scrapes them too.
  podMonitor:
    enabled: false
    labels: {}
    interval: 30s
  # A Secret in the release's namespace with the token that the monitors send to the members of Clusters, for those that
  # have spec.security.metricsToken. Other Clusters ignore it.
  token:
    secretName: ""
    key: token
  # Create alerting rules for the operator and all Clusters. Requires the Prometheus Operator.
  prometheusRule:
    enabled: false
    labels: {}
    # The address of the repository's files, ending in a slash. Runbook links start with it.
    docsUrl: ""
  # Create a ConfigMap with dashboards for Grafana's sidecar to load.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"
