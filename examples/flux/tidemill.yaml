# The CRDs, the operator, and a team's resources, which are retried until the CRDs exist.
# Replace the Git URLs and the image repository with your own.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: tidemill
  namespace: flux-system
spec:
  interval: 5m
  url: https://git.example.com/platform/tidemill.git
  ref:
    branch: main
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: tidemill-crds
  namespace: flux-system
spec:
  interval: 10m
  targetNamespace: tidemill-system
  install:
    createNamespace: true
  chart:
    spec:
      chart: ./charts/tidemill-crds
      sourceRef:
        kind: GitRepository
        name: tidemill
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: tidemill-operator
  namespace: flux-system
spec:
  interval: 10m
  targetNamespace: tidemill-system
  dependsOn:
    - name: tidemill-crds
  chart:
    spec:
      chart: ./charts/tidemill-operator
      sourceRef:
        kind: GitRepository
        name: tidemill
  values:
    image:
      repository: registry.example.com/platform/tidemill
---
apiVersion: v1
kind: Namespace
metadata:
  name: messaging
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: messaging
  namespace: flux-system
spec:
  interval: 5m
  retryInterval: 30s
  path: ./examples/kustomize/overlays/production
  targetNamespace: messaging
  # A pruned Topic keeps its records for purgeAfter; a pruned Cluster keeps its volumes.
  prune: true
  # Ready when every Cluster, Topic, ConsumerGroup and User is.
  wait: true
  # A Cluster stays Ready while its nodes are replaced. Removing bookies takes as long as their drains, so raise this for such a commit.
  timeout: 10m
  sourceRef:
    kind: GitRepository
    name: tidemill
