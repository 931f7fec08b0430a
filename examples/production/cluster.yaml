# A Cluster over three zones, with room to lose one of them, backups, growing storage, and updates at night.
# It needs a node for each bookie, labelled disk=nvme.
apiVersion: tidemill.dev/v1alpha1
kind: Cluster
metadata:
  name: orders
spec:
  # Upgrading the operator does not upgrade the cluster; changing this line does.
  version: 0.7.0
  placement:
    nodeSpread: Required
    zoneSpread: Required
    # New pods wait for a zone that has no nodes yet, because their volumes would keep them in the other zones.
    minZones: 3
  # Drain the bookie of a cordoned node, and replace members whose local volume has gone with its node.
  # A drain has to fit the platform's deadline: see docs/ops/upgrade.md.
  nodeReplacement: {}
  meta:
    replicas: 3
    storage:
      size: 20Gi
    resources:
      requests:
        cpu: "1"
        memory: 2Gi
      limits:
        memory: 2Gi
  bookiePools:
    - name: hot
      # Two per zone, so that every zone still gets a replica while one bookie is drained or lost.
      replicas: 6
      storage:
        size: 500Gi
      autoGrow:
        maxSize: 2Ti
        maxReplicas: 12
      resources:
        requests:
          cpu: "2"
          memory: 4Gi
        limits:
          memory: 4Gi
      template:
        nodeSelector:
          disk: nvme
        tolerations:
          - key: dedicated
            operator: Equal
            value: tidemill
            effect: NoSchedule
  # replicas is left out: the autoscaler below owns it.
  brokers:
    resources:
      requests:
        cpu: "2"
        memory: 2Gi
      limits:
        memory: 2Gi
  # Clients need TLS and a User. examples/users shows how to declare one.
  security: {}
  backups:
    schedule: "*/15 * * * *"
    claimName: orders-backups
    keep: 96
  # Whoever reads a backup or the bucket gets no user's SQS secret key.
  omitKeysFromBackups: true
  updates:
    strategy: Auto
    maxConcurrent: 1
    windows:
      - days: [Mon, Tue, Wed, Thu]
        start: "02:00"
        duration: 3h
  # No client or manifest can delete a Topic's records by mistake, unless that Topic sets deletionProtection: false.
  topicDefaults:
    deletionProtection: true
  # A week after their deletion, the bytes of records are on no bookie and in no object.
  erasureTime: 7d
  storagePolicy:
    whenDeleted: Retain
  access:
    topicNamespaces: ["*"]
  config:
    broker.memory-bytes: "1073741824"
---
# Choose a StorageClass whose volumes survive the loss of a node and of a zone.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: orders-backups
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 20Gi
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: orders-brokers
spec:
  scaleTargetRef:
    apiVersion: tidemill.dev/v1alpha1
    kind: Cluster
    name: orders
  minReplicas: 3
  maxReplicas: 12
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: 60
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
