# Three Applications in order: the CRDs, the operator, and a team's resources. Replace the Git URLs and the image repository with your own.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: tidemill-crds
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "0"
spec:
  project: default
  source:
    repoURL: https://git.example.com/platform/tidemill.git
    targetRevision: main
    path: charts/tidemill-crds
  destination:
    server: https://kubernetes.default.svc
    namespace: tidemill-system
  syncPolicy:
    automated:
      # Never prune: deleting a CRD deletes every object of its kind.
      prune: false
      selfHeal: true
    syncOptions: ["ServerSideApply=true", "CreateNamespace=true"]
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: tidemill-operator
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "1"
spec:
  project: default
  source:
    repoURL: https://git.example.com/platform/tidemill.git
    targetRevision: main
    path: charts/tidemill-operator
    helm:
      valuesObject:
        image:
          repository: registry.example.com/platform/tidemill
  destination:
    server: https://kubernetes.default.svc
    namespace: tidemill-system
  syncPolicy:
    automated:
      prune: true
      selfHeal: true
    syncOptions: ["ServerSideApply=true", "CreateNamespace=true"]
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: messaging
  namespace: argocd
  annotations:
    argocd.argoproj.io/sync-wave: "2"
spec:
  project: default
  source:
    repoURL: https://git.example.com/team/messaging.git
    targetRevision: main
    path: examples/kustomize/overlays/production
  destination:
    server: https://kubernetes.default.svc
    namespace: messaging
  # An autoscaler owns the number of brokers. A manifest that leaves it out needs no entry here; this one is for those that
  # do not.
  ignoreDifferences:
    - group: tidemill.dev
      kind: Cluster
      jsonPointers: ["/spec/brokers/replicas"]
  syncPolicy:
    automated:
      # A pruned Topic keeps its records for purgeAfter; a pruned Cluster keeps its volumes.
      prune: true
      selfHeal: true
    syncOptions: ["ServerSideApply=true", "CreateNamespace=true", "RespectIgnoreDifferences=true"]
