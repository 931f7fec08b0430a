# A Cluster over three zones, with room to lose one of them, and updates at night.
apiVersion: tidemill.dev/v1alpha1
kind: Cluster
metadata:
  name: orders
spec:
  # Upgrading the operator does not upgrade the cluster; changing this line does.
  version: 0.3.0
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
  updates:
    strategy: Auto
    maxConcurrent: 1
    windows:
      - days: [Mon, Tue, Wed, Thu]
        start: "02:00"
        duration: 3h
  storagePolicy:
    whenDeleted: Retain
  access:
    topicNamespaces: ["*"]
  config:
    broker.memory-bytes: "1073741824"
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
