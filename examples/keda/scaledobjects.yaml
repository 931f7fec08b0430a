# KEDA scales two Deployments with the metrics that Prometheus scrapes from the Cluster "demo" in the namespace "default".
# Change serverAddress to your Prometheus.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: resize-workers
spec:
  scaleTargetRef:
    name: resize-workers
  minReplicaCount: 0
  maxReplicaCount: 50
  triggers:
    # One worker for every 20 unfinished messages. Leased ones count, so that a busy worker is not stopped.
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring:9090
        query: sum(tidemill_broker_queue_messages{namespace="default", tidemill_dev_cluster="demo", queue="jobs", state=~"available|unread|in_flight"})
        threshold: "20"
        # By default KEDA reads a missing series as zero, and would stop all workers when scrapes fail.
        ignoreNullValues: "false"
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: billing
spec:
  scaleTargetRef:
    name: billing
  minReplicaCount: 1
  # A group cannot use more consumers than its topics have partitions.
  maxReplicaCount: 8
  triggers:
    # One consumer for every 10,000 records of lag.
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring:9090
        query: sum(tidemill_broker_group_lag{namespace="default", tidemill_dev_cluster="demo", group="billing"})
        threshold: "10000"
        ignoreNullValues: "false"
