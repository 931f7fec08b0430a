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
  annotations:
    example: x

---
# Source: tidemill-operator/templates/metrics.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: tidemill-operator-dashboard
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
    grafana_dashboard: "1"
data:
  tidemill-operator.json: |-
    {
      "title": "Tidemill operator",
      "uid": "tidemill-operator",
      "schemaVersion": 39,
      "version": 1,
      "editable": true,
      "tags": [
        "tidemill"
      ],
      "time": {
        "from": "now-6h",
        "to": "now"
      },
      "refresh": "30s",
      "templating": {
        "list": [
          {
            "name": "datasource",
            "type": "datasource",
            "query": "prometheus",
            "label": "Data source"
          }
        ]
      },
      "panels": [
        {
          "id": 1,
          "title": "Reconciles",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 0,
            "y": 0
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops"
            },
            "overrides": []
          },
          "targets": [
            {
              "expr": "sum by (kind) (rate(tidemill_operator_reconciles_total[5m]))",
              "legendFormat": "{{kind}}",
              "refId": "A"
            },
            {
              "expr": "sum by (kind) (rate(tidemill_operator_reconcile_errors_total[5m]))",
              "legendFormat": "{{kind}} failed",
              "refId": "B"
            }
          ]
        },
        {
          "id": 2,
          "title": "Reconcile duration, p99",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 12,
            "y": 0
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "targets": [
            {
              "expr": "histogram_quantile(0.99, sum by (le, kind) (rate(tidemill_operator_reconcile_seconds_bucket[5m])))",
              "legendFormat": "{{kind}}",
              "refId": "A"
            }
          ]
        },
        {
          "id": 3,
          "title": "Writes",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 0,
            "y": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops"
            },
            "overrides": []
          },
          "targets": [
            {
              "expr": "sum by (action) (rate(tidemill_operator_writes_total[5m]))",
              "legendFormat": "{{action}}",
              "refId": "A"
            },
            {
              "expr": "sum by (kind) (rate(tidemill_operator_status_writes_total[5m]))",
              "legendFormat": "status of {{kind}}",
              "refId": "B"
            }
          ]
        },
        {
          "id": 4,
          "title": "Objects waiting to be reconciled",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 12,
            "y": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short"
            },
            "overrides": []
          },
          "targets": [
            {
              "expr": "sum by (kind) (tidemill_operator_queue_depth)",
              "legendFormat": "{{kind}}",
              "refId": "A"
            }
          ]
        },
        {
          "id": 5,
          "title": "Time to ready, p50",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 0,
            "y": 16
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "targets": [
            {
              "expr": "histogram_quantile(0.5, sum by (le, kind) (rate(tidemill_operator_time_to_ready_seconds_bucket[1h])))",
              "legendFormat": "{{kind}}",
              "refId": "A"
            }
          ]
        },
        {
          "id": 6,
          "title": "Leaders and denied requests",
          "type": "timeseries",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 8,
            "w": 12,
            "x": 12,
            "y": 16
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short"
            },
            "overrides": []
          },
          "targets": [
            {
              "expr": "sum(tidemill_operator_leader)",
              "legendFormat": "leaders",
              "refId": "A"
            },
            {
              "expr": "sum(increase(tidemill_operator_forbidden_total[5m]))",
              "legendFormat": "denied",
              "refId": "B"
            }
          ]
        }
      ]
    }
    
  tidemill-cluster.json: |-
    {
      "title": "Tidemill cluster",
      "uid": "tidemill-cluster",
      "schemaVersion": 39,
      "version": 1,
      "editable": true,
      "tags": ["tidemill"],
      "time": {"from": "now-6h", "to": "now"},
      "refresh": "30s",
      "templating": {"list": [
        {"name": "datasource", "type": "datasource", "query": "prometheus", "label": "Data source"},
        {"name": "namespace", "type": "query", "label": "Namespace", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "query": "label_values(tidemill_meta_term, namespace)", "includeAll": true, "allValue": ".*", "refresh": 2},
        {"name": "cluster", "type": "query", "label": "Cluster", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "query": "label_values(tidemill_meta_term, tidemill_dev_cluster)", "includeAll": true, "allValue": ".*", "refresh": 2}
      ]},
      "panels": [
        {"id": 1, "type": "row", "title": "Brokers", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 0}},
        {"id": 2, "type": "timeseries", "title": "Records written", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 1}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_broker_produce_records_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 3, "type": "timeseries", "title": "Throughput", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 1}, "fieldConfig": {"defaults": {"unit": "Bps"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_broker_produce_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}} in", "refId": "A"}, {"expr": "sum by (member) (rate(tidemill_broker_fetch_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}} out", "refId": "B"}]},
        {"id": 4, "type": "timeseries", "title": "Write latency", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 1}, "fieldConfig": {"defaults": {"unit": "s"}, "overrides": []}, "targets": [{"expr": "histogram_quantile(0.5, sum by (le) (rate(tidemill_broker_produce_latency_seconds_bucket{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "p50", "refId": "A"}, {"expr": "histogram_quantile(0.99, sum by (le) (rate(tidemill_broker_produce_latency_seconds_bucket{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "p99", "refId": "B"}]},
        {"id": 5, "type": "timeseries", "title": "Failed writes", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 9}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_broker_produce_failed_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 6, "type": "timeseries", "title": "Partitions owned", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 9}, "fieldConfig": {"defaults": {"unit": "short"}, "overrides": []}, "targets": [{"expr": "tidemill_broker_partitions_owned{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 7, "type": "timeseries", "title": "Oldest open transaction", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 9}, "fieldConfig": {"defaults": {"unit": "s"}, "overrides": []}, "targets": [{"expr": "tidemill_broker_transaction_oldest_open_seconds{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 8, "type": "row", "title": "Bookies", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 17}},
        {"id": 9, "type": "timeseries", "title": "Disk use", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 18}, "fieldConfig": {"defaults": {"unit": "percentunit"}, "overrides": []}, "targets": [{"expr": "1 - tidemill_bookie_free_bytes{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"} / tidemill_bookie_total_bytes{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 10, "type": "timeseries", "title": "Sync latency", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 18}, "fieldConfig": {"defaults": {"unit": "s"}, "overrides": []}, "targets": [{"expr": "histogram_quantile(0.5, sum by (le) (rate(tidemill_bookie_fsync_seconds_bucket{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "p50", "refId": "A"}, {"expr": "histogram_quantile(0.99, sum by (le) (rate(tidemill_bookie_fsync_seconds_bucket{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "p99", "refId": "B"}]},
        {"id": 11, "type": "timeseries", "title": "Disk traffic", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 18}, "fieldConfig": {"defaults": {"unit": "Bps"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_bookie_written_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}} written", "refId": "A"}, {"expr": "sum by (member) (rate(tidemill_bookie_read_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}} read", "refId": "B"}]},
        {"id": 12, "type": "row", "title": "Metadata quorum", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 26}},
        {"id": 13, "type": "timeseries", "title": "Raft term", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 27}, "fieldConfig": {"defaults": {"unit": "short"}, "overrides": []}, "targets": [{"expr": "tidemill_meta_term{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 14, "type": "timeseries", "title": "Commands", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 27}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_meta_proposals_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 15, "type": "timeseries", "title": "Under-replicated ledgers", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 27}, "fieldConfig": {"defaults": {"unit": "short"}, "overrides": []}, "targets": [{"expr": "max(tidemill_meta_repair_ledgers{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"})", "legendFormat": "to repair", "refId": "A"}, {"expr": "sum(tidemill_broker_degraded_ledgers{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"})", "legendFormat": "open with too few bookies", "refId": "B"}]},
        {"id": 16, "type": "row", "title": "Consumer groups", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 35}},
        {"id": 17, "type": "timeseries", "title": "Lag", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 36}, "fieldConfig": {"defaults": {"unit": "short"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (group) (tidemill_broker_group_lag{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}))", "legendFormat": "{{group}}", "refId": "A"}]},
        {"id": 18, "type": "timeseries", "title": "Commits", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 36}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_broker_group_commits_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 19, "type": "timeseries", "title": "Rebalances", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 36}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_broker_group_rebalances_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 20, "type": "row", "title": "Queues", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 44}},
        {"id": 21, "type": "timeseries", "title": "Messages", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 45}, "fieldConfig": {"defaults": {"unit": "short"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (queue, state) (tidemill_broker_queue_messages{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}))", "legendFormat": "{{queue}} {{state}}", "refId": "A"}]},
        {"id": 22, "type": "timeseries", "title": "Oldest message", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 45}, "fieldConfig": {"defaults": {"unit": "s"}, "overrides": []}, "targets": [{"expr": "topk(20, max by (queue) (tidemill_broker_queue_oldest_message_seconds{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}))", "legendFormat": "{{queue}}", "refId": "A"}]},
        {"id": 23, "type": "timeseries", "title": "Settled messages", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 45}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "sum by (outcome) (rate(tidemill_broker_queue_settled_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{outcome}}", "refId": "A"}]},
        {"id": 24, "type": "row", "title": "Offload", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 53}},
        {"id": 25, "type": "timeseries", "title": "Bytes", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 54}, "fieldConfig": {"defaults": {"unit": "bytes"}, "overrides": []}, "targets": [{"expr": "sum(tidemill_broker_offload_backlog_bytes{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"})", "legendFormat": "waiting for upload", "refId": "A"}, {"expr": "sum(tidemill_broker_offload_stored_bytes{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"})", "legendFormat": "in the bucket", "refId": "B"}, {"expr": "max(tidemill_broker_offload_leftover_bytes{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"})", "legendFormat": "waiting for deletion", "refId": "C"}]},
        {"id": 26, "type": "timeseries", "title": "Age of the backlog", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 54}, "fieldConfig": {"defaults": {"unit": "s"}, "overrides": []}, "targets": [{"expr": "tidemill_broker_offload_backlog_age_seconds{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 27, "type": "timeseries", "title": "Requests to the bucket", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 54}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "sum by (operation) (rate(tidemill_broker_store_requests_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{operation}}", "refId": "A"}, {"expr": "sum by (operation) (rate(tidemill_broker_store_errors_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{operation}} failed", "refId": "B"}]},
        {"id": 28, "type": "row", "title": "Mirrors", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 62}},
        {"id": 29, "type": "timeseries", "title": "Lag", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 6, "x": 0, "y": 63}, "fieldConfig": {"defaults": {"unit": "s"}, "overrides": []}, "targets": [{"expr": "topk(20, max by (mirror, topic) (tidemill_broker_mirror_lag_seconds{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}))", "legendFormat": "{{mirror}} {{topic}}", "refId": "A"}, {"expr": "max by (mirror) (tidemill_broker_mirror_max_lag_seconds{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"})", "legendFormat": "{{mirror}} limit", "refId": "B"}]},
        {"id": 30, "type": "timeseries", "title": "Offsets behind", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 6, "x": 6, "y": 63}, "fieldConfig": {"defaults": {"unit": "short"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (mirror, topic) (tidemill_broker_mirror_lag_offsets{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}))", "legendFormat": "{{mirror}} {{topic}}", "refId": "A"}]},
        {"id": 31, "type": "timeseries", "title": "Copied", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 6, "x": 12, "y": 63}, "fieldConfig": {"defaults": {"unit": "Bps"}, "overrides": []}, "targets": [{"expr": "sum by (member) (rate(tidemill_broker_mirror_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{member}}", "refId": "A"}]},
        {"id": 32, "type": "timeseries", "title": "Topics", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 6, "x": 18, "y": 63}, "fieldConfig": {"defaults": {"unit": "short"}, "overrides": []}, "targets": [{"expr": "max by (mirror, state) (tidemill_broker_mirror_topics{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"})", "legendFormat": "{{mirror}} {{state}}", "refId": "A"}]},
        {"id": 33, "type": "row", "title": "Usage", "gridPos": {"h": 1, "w": 24, "x": 0, "y": 71}},
        {"id": 34, "type": "timeseries", "title": "Traffic by tenant", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 72}, "fieldConfig": {"defaults": {"unit": "Bps"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (tenant) (rate(tidemill_broker_tenant_written_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{tenant}} written", "refId": "A"}, {"expr": "topk(20, sum by (tenant) (rate(tidemill_broker_tenant_read_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{tenant}} read", "refId": "B"}]},
        {"id": 35, "type": "timeseries", "title": "Traffic by topic", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 72}, "fieldConfig": {"defaults": {"unit": "Bps"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (topic) (rate(tidemill_broker_topic_written_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{topic}} written", "refId": "A"}, {"expr": "topk(20, sum by (topic) (rate(tidemill_broker_topic_read_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{topic}} read", "refId": "B"}]},
        {"id": 36, "type": "timeseries", "title": "Traffic by user", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 72}, "fieldConfig": {"defaults": {"unit": "Bps"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (user) (rate(tidemill_broker_user_written_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{user}} written", "refId": "A"}, {"expr": "topk(20, sum by (user) (rate(tidemill_broker_user_read_bytes_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{user}} read", "refId": "B"}]},
        {"id": 37, "type": "timeseries", "title": "Records by tenant", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 80}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (tenant) (rate(tidemill_broker_tenant_written_records_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{tenant}} written", "refId": "A"}, {"expr": "topk(20, sum by (tenant) (rate(tidemill_broker_tenant_read_records_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{tenant}} read", "refId": "B"}]},
        {"id": 38, "type": "timeseries", "title": "Records by topic", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 80}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (topic) (rate(tidemill_broker_topic_written_records_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{topic}} written", "refId": "A"}, {"expr": "topk(20, sum by (topic) (rate(tidemill_broker_topic_read_records_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{topic}} read", "refId": "B"}]},
        {"id": 39, "type": "timeseries", "title": "Records by user", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 80}, "fieldConfig": {"defaults": {"unit": "ops"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (user) (rate(tidemill_broker_user_written_records_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{user}} written", "refId": "A"}, {"expr": "topk(20, sum by (user) (rate(tidemill_broker_user_read_records_total{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])))", "legendFormat": "{{user}} read", "refId": "B"}]},
        {"id": 40, "type": "timeseries", "title": "Share across zones, where known", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 0, "y": 88}, "fieldConfig": {"defaults": {"unit": "percentunit"}, "overrides": []}, "targets": [{"expr": "sum by (tenant) (rate(tidemill_broker_tenant_written_bytes_total{locality=\"cross_zone\", namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])) / sum by (tenant) (rate(tidemill_broker_tenant_written_bytes_total{locality!=\"unknown\", namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{tenant}} written", "refId": "A"}, {"expr": "sum by (tenant) (rate(tidemill_broker_tenant_read_bytes_total{locality=\"cross_zone\", namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m])) / sum by (tenant) (rate(tidemill_broker_tenant_read_bytes_total{locality!=\"unknown\", namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}[5m]))", "legendFormat": "{{tenant}} read", "refId": "B"}]},
        {"id": 41, "type": "timeseries", "title": "Stored by tenant, one replica", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 8, "y": 88}, "fieldConfig": {"defaults": {"unit": "bytes"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (tenant, tier) (tidemill_broker_tenant_stored_bytes{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}))", "legendFormat": "{{tenant}} {{tier}}", "refId": "A"}]},
        {"id": 42, "type": "timeseries", "title": "Stored by topic, one replica", "datasource": {"type": "prometheus", "uid": "${datasource}"}, "gridPos": {"h": 8, "w": 8, "x": 16, "y": 88}, "fieldConfig": {"defaults": {"unit": "bytes"}, "overrides": []}, "targets": [{"expr": "topk(20, sum by (topic, tier) (tidemill_broker_topic_stored_bytes{namespace=~\"$namespace\", tidemill_dev_cluster=~\"$cluster\"}))", "legendFormat": "{{topic}} {{tier}}", "refId": "A"}]}
      ]
    }
    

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
# What the operator does and nothing else: no reading of Secrets, no escalation, no verbs on what it does not make.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tidemill-operator
  namespace: team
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
  name: tidemill-operator
  namespace: team
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: tidemill-operator
subjects:
  - kind: ServiceAccount
    name: tidemill-operator
    namespace: tidemill-system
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
  replicas: 2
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
        team: data
    spec:
      serviceAccountName: tidemill-operator
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      imagePullSecrets:
        - name: registry
      priorityClassName: system-cluster-critical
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
      nodeSelector:
        disk: ssd
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: kubernetes.io/arch
                operator: In
                values:
                - amd64
                - arm64
      containers:
        - name: operator
          image: tidemill:1.2.3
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
              value: "1.2.3"
            - name: CLUSTER_DOMAIN
              value: "cluster.local"
            - name: LOG
              value: "info,kube_runtime=warn,kube_client=warn"
            - name: LOG_FORMAT
              value: "text"
            - name: IMAGE_ARCHITECTURES
              value: "amd64,arm64"
            - name: WATCH_NAMESPACE
              value: "team"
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
# Source: tidemill-operator/templates/metrics.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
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
  groups:
    - name: tidemill-operator
      rules:
        - alert: TidemillOperatorHasNoLeader
          expr: sum(tidemill_operator_leader) < 1 or absent(tidemill_operator_leader)
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: No Tidemill operator is the leader. Clusters keep serving, but they are not repaired, updated or scaled.
            runbook_url: docs/ops/kubernetes/conditions.md#the-operator-does-not-work
        - alert: TidemillOperatorFails
          expr: sum by (kind) (rate(tidemill_operator_reconcile_errors_total[10m])) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: Reconciles keep failing. The Ready condition of the affected objects has the error.
            runbook_url: docs/ops/kubernetes/conditions.md#the-operator-does-not-work
        - alert: TidemillOperatorLacksRights
          expr: increase(tidemill_operator_forbidden_total[15m]) > 0
          labels:
            severity: warning
          annotations:
            summary: The API server denies requests of the operator. Compare its RBAC roles with those of the chart.
            runbook_url: docs/ops/kubernetes/conditions.md#the-operator-does-not-work
        - alert: TidemillBackupOverdue
          expr: max by (cluster_namespace, cluster_name) (tidemill_operator_backup_overdue) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: A scheduled backup of a Cluster's metadata has not succeeded. Its condition BackedUp has the cause.
            runbook_url: docs/ops/restore.md#scheduled-backups-on-kubernetes
        - alert: TidemillTopicWillBePurged
          expr: >-
            max by (cluster_namespace, cluster_name, topic)
            (last_over_time(tidemill_operator_topic_purge_timestamp_seconds[10m])) - time() < 36 * 3600
          labels:
            severity: warning
          annotations:
            summary: The records of a deleted Topic will be purged. If Git still declares it, fix the sync now.
            runbook_url: docs/ops/kubernetes/conditions.md#a-deleted-topic-will-be-purged
        - alert: TidemillDefinitionsAreOld
          expr: max(tidemill_operator_old_definitions) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: The installed CRDs lack fields that the operator needs. Upgrade the tidemill-crds chart.
            runbook_url: docs/ops/kubernetes/conditions.md#the-operator-does-not-work
    - name: tidemill-cluster
      rules:
      - alert: TidemillMemberDown
        annotations:
          runbook_url: docs/ops/kubernetes/replace-a-disk.md
          summary: Prometheus cannot scrape {{ $labels.instance }}.
        expr: up{tidemill_dev_cluster!=""} == 0
        for: 5m
        labels:
          severity: warning
      - alert: TidemillPartitionsUnavailable
        annotations:
          runbook_url: docs/ops/slow-writes.md
          summary: Some partitions have no owner, so they cannot be written or read.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_meta_partitions) > sum
          by (namespace, tidemill_dev_cluster) (tidemill_broker_partitions_owned or 0
          * tidemill_meta_partitions)
        for: 5m
        labels:
          severity: critical
      - alert: TidemillWritesFail
        annotations:
          runbook_url: docs/ops/slow-writes.md
          summary: More than 5 % of the write requests fail.
        expr: sum by (namespace, tidemill_dev_cluster) (rate(tidemill_broker_produce_failed_total[5m]))
          > 0.05 * sum by (namespace, tidemill_dev_cluster) (rate(tidemill_broker_produce_calls_total[5m]))
        for: 10m
        labels:
          severity: warning
      - alert: TidemillWritesAreSlow
        annotations:
          runbook_url: docs/ops/slow-writes.md
          summary: More than 10 % of the writes take longer than a second.
        expr: histogram_quantile(0.9, sum by (namespace, tidemill_dev_cluster, le) (rate(tidemill_broker_produce_latency_seconds_bucket[5m])))
          > 1
        for: 5m
        labels:
          severity: warning
      - alert: TidemillBookieIsSlow
        annotations:
          runbook_url: docs/ops/slow-writes.md#a-bookie-is-slow
          summary: A bookie is much slower than the others of its pool.
        expr: max by (namespace, tidemill_dev_cluster) (max_over_time(tidemill_broker_health{reason="SlowBookie"}[2m]))
          > 0
        for: 5m
        labels:
          severity: warning
      - alert: TidemillUnderReplicated
        annotations:
          runbook_url: docs/ops/kubernetes/replace-a-disk.md
          summary: Some ledgers have fewer replicas than their topic asks for.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_meta_repair_ledgers)
          + sum by (namespace, tidemill_dev_cluster) (tidemill_broker_degraded_ledgers)
          > 0
        for: 15m
        labels:
          severity: warning
      - alert: TidemillDrainTakesTooLong
        annotations:
          runbook_url: docs/ops/upgrade.md#if-a-drain-takes-too-long
          summary: Draining a bookie takes more than an hour.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_meta_drain_remaining_seconds)
          > 3600
        for: 5m
        labels:
          severity: warning
      - alert: TidemillRepairIsStuck
        annotations:
          runbook_url: docs/ops/kubernetes/replace-a-disk.md#watch-the-repair
          summary: Missing replicas cannot be rebuilt, because no bookie can take them.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_meta_repair_stuck) >
          0
        for: 15m
        labels:
          severity: warning
      - alert: TidemillNodeHoldsQuorum
        annotations:
          runbook_url: docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum
          summary: One node holds an ack quorum or most of the metadata quorum.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_meta_nodes_holding_ack_quorum
          + tidemill_meta_nodes_holding_metadata_quorum) > 0
        for: 30m
        labels:
          severity: warning
      - alert: TidemillZoneHoldsQuorum
        annotations:
          runbook_url: docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum
          summary: One zone holds an ack quorum or most of the metadata quorum.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_meta_zones_holding_ack_quorum
          + tidemill_meta_zones_holding_metadata_quorum) > 0
        for: 30m
        labels:
          severity: warning
      - alert: TidemillClockSkew
        annotations:
          runbook_url: docs/ops/clocks-and-certificates.md#a-clock-is-wrong
          summary: A member's clock is more than 5 seconds off.
        expr: abs(tidemill_meta_clock_offset_seconds) > 5
        for: 2m
        labels:
          severity: warning
      - alert: TidemillCertificateExpiresSoon
        annotations:
          runbook_url: docs/ops/clocks-and-certificates.md#a-certificate-expires-soon
          summary: The certificate {{ $labels.subject }} in {{ $labels.file }} {{ if gt
            $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{
            end }}.
        expr: min by (namespace, tidemill_dev_cluster, file, subject) (tidemill_certificate_expiry_timestamp_seconds
          - time() < clamp((tidemill_certificate_expiry_timestamp_seconds - tidemill_certificate_start_timestamp_seconds
          - 300) / 10, 0, 14 * 86400))
        labels:
          severity: warning
      - alert: TidemillStoredTimeAhead
        annotations:
          runbook_url: docs/ops/clocks-and-certificates.md#the-stored-time-is-ahead
          summary: Retention is paused, because the clocks were ahead.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_stored_time_ahead_seconds)
          > 60
        for: 5m
        labels:
          severity: warning
      - alert: TidemillReplicasDiffer
        annotations:
          runbook_url: docs/ops/kubernetes/replace-a-disk.md#replicas-differ
          summary: Two replicas of a closed ledger have different contents.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_meta_ledgers_divergent)
          > 0
        labels:
          severity: critical
      - alert: TidemillDiskFilling
        annotations:
          runbook_url: docs/ops/full-disks.md
          summary: The disks of {{ $labels.member }} will soon refuse records.
        expr: tidemill_bookie_writable_bytes / tidemill_bookie_total_bytes < 0.1
        for: 15m
        labels:
          severity: warning
      - alert: TidemillDiskFullSoon
        annotations:
          runbook_url: docs/ops/full-disks.md
          summary: The disks of {{ $labels.member }} will be full in about {{ $value |
            humanizeDuration }}.
        expr: (tidemill_bookie_writable_bytes > 0) / (-deriv(tidemill_bookie_writable_bytes[30m])
          > 0) < 4 * 3600 and tidemill_bookie_writable_bytes < tidemill_bookie_total_bytes
          / 2
        for: 5m
        labels:
          severity: warning
      - alert: TidemillDiskFull
        annotations:
          runbook_url: docs/ops/full-disks.md
          summary: '{{ $labels.member }} is read-only, usually because a disk is full.'
        expr: tidemill_bookie_read_only == 1
        for: 1m
        labels:
          severity: critical
      - alert: TidemillDiskHasNoHeadroom
        annotations:
          runbook_url: docs/ops/full-disks.md#without-headroom
          summary: '{{ $labels.member }} refuses even commits and acknowledgements.'
        expr: tidemill_bookie_has_headroom == 0
        for: 1m
        labels:
          severity: critical
      - alert: TidemillTenantFilling
        annotations:
          runbook_url: docs/ops/full-disks.md#a-tenant-is-at-its-limit
          summary: Tenant {{ $labels.tenant }} uses more than 85 % of its storage limit.
        expr: max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_usage{resource="stored_bytes"})
          > 0.85 * max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_limit{resource="stored_bytes"})
        for: 5m
        labels:
          severity: warning
      - alert: TidemillTenantFull
        annotations:
          runbook_url: docs/ops/full-disks.md#a-tenant-is-at-its-limit
          summary: Tenant {{ $labels.tenant }} is at its storage limit, so its topics
            refuse new records.
        expr: max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_usage{resource="stored_bytes"})
          >= max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_limit{resource="stored_bytes"})
        for: 1m
        labels:
          severity: critical
      - alert: TidemillDataDamaged
        annotations:
          runbook_url: docs/ops/kubernetes/replace-a-disk.md#data-is-damaged
          summary: '{{ $labels.member }} holds data that fails its checksum.'
        expr: tidemill_bookie_damaged_entries > 0 or tidemill_bookie_damaged_segments
          > 0
        for: 5m
        labels:
          severity: warning
      - alert: TidemillDiskStalled
        annotations:
          runbook_url: docs/ops/slow-writes.md#a-disk-hangs
          summary: A disk of {{ $labels.member }} has stalled.
        expr: tidemill_bookie_disk_stalled > 0 or tidemill_meta_disk_stalled > 0
        for: 1m
        labels:
          severity: critical
      - alert: TidemillQuorumHasNoLeader
        annotations:
          runbook_url: docs/ops/kubernetes/replace-a-disk.md
          summary: The metadata quorum has no leader. No ledger can be created and no
            partition can move.
        expr: sum by (namespace, tidemill_dev_cluster) (tidemill_meta_leads) < 1
        for: 1m
        labels:
          severity: critical
      - alert: TidemillBackgroundTaskFailing
        annotations:
          runbook_url: docs/ops/clocks-and-certificates.md#a-background-task-fails
          summary: The background task {{ $labels.task }} keeps failing on a broker.
        expr: max by (namespace, tidemill_dev_cluster, task) (tidemill_broker_background_task_failing_seconds)
          > 60 and on (namespace, tidemill_dev_cluster) tidemill_meta_leads == 1
        for: 5m
        labels:
          severity: warning
      - alert: TidemillLogIsBehind
        annotations:
          runbook_url: docs/ops/clocks-and-certificates.md#a-log-is-behind
          summary: The process at {{ $labels.instance }} cannot write its log or its audit
            file, or has dropped lines.
        expr: max by (namespace, tidemill_dev_cluster, instance) ( tidemill_log_delay_seconds
          > 60 or tidemill_audit_file_delay_seconds > 60 or increase(tidemill_log_dropped_lines_total[15m])
          > 0 or increase(tidemill_audit_file_dropped_lines_total[15m]) > 0)
        for: 1m
        labels:
          severity: warning
      - alert: TidemillGroupLagHigh
        annotations:
          runbook_url: docs/guides/stuck-applications.md
          summary: Group {{ $labels.group }} is more than 100,000 records behind.
        expr: sum by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_lag)
          > 100000
        for: 15m
        labels:
          severity: warning
      - alert: TidemillConsumptionPaused
        annotations:
          runbook_url: docs/guides/stuck-applications.md#pause-a-group-or-queue
          summary: The group or queue {{ $labels.group }} has been paused for an hour.
        expr: max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_paused)
          > 0
        for: 1h
        labels:
          severity: warning
      - alert: TidemillGroupNearRetention
        annotations:
          runbook_url: docs/guides/stuck-applications.md#retention-overtakes-a-group
          summary: Retention soon deletes records that group {{ $labels.group }} has not
            read.
        expr: max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_expiring_records)
          > 0
        labels:
          severity: warning
      - alert: TidemillGroupLostRecords
        annotations:
          runbook_url: docs/guides/stuck-applications.md#retention-overtakes-a-group
          summary: Records were deleted before group {{ $labels.group }} read them.
        expr: sum by (namespace, tidemill_dev_cluster, group) (increase(tidemill_broker_group_lost_records_total[1h])
          > 0 or (tidemill_broker_group_lost_records_total unless tidemill_broker_group_lost_records_total
          offset 1h))
        labels:
          severity: warning
      - alert: TidemillApplicationIsStuck
        annotations:
          runbook_url: docs/guides/stuck-applications.md
          summary: The application that reads {{ $labels.group }}{{ $labels.queue }} makes
            no progress, or keeps failing on a message.
        expr: max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_stalled_seconds)
          > 600 or max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_stalled_seconds)
          > 600 or max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_worst_message_failures)
          >= 5 or max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_worst_record_failures)
          >= 5
        for: 3m
        labels:
          severity: warning
      - alert: TidemillQueueIsStale
        annotations:
          runbook_url: docs/guides/stuck-applications.md
          summary: Queue {{ $labels.queue }} has a backlog, and its oldest message is
            over an hour old.
        expr: max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_oldest_message_seconds)
          > 3600 and sum by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_messages{state="available"})
          > 0
        for: 15m
        labels:
          severity: warning
      - alert: TidemillQueueLostMessages
        annotations:
          runbook_url: docs/guides/stuck-applications.md#consumers-are-too-slow
          summary: Retention or a truncation deleted messages that queue {{ $labels.queue
            }} had not settled.
        expr: max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_dropped_total{reason="deleted"})
          > min by (namespace, tidemill_dev_cluster, queue) (min_over_time(tidemill_broker_queue_dropped_total{reason="deleted"}[15m]))
        labels:
          severity: warning
      - alert: TidemillDeadLetters
        annotations:
          runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
          summary: '{{ if $labels.group }}Group {{ $labels.group }} wrote dead letters
            to topic {{ $labels.topic }}.{{ else }}Queue {{ $labels.queue }} has new dead
            letters.{{ end }}'
        expr: sum by (namespace, tidemill_dev_cluster, queue) (increase(tidemill_broker_queue_settled_total{outcome="dead_lettered"}[15m]))
          > 0 or sum by (namespace, tidemill_dev_cluster, group, topic) (increase(tidemill_broker_group_dead_letters_total[15m])
          > 0 or (tidemill_broker_group_dead_letters_total unless tidemill_broker_group_dead_letters_total
          offset 15m))
        labels:
          severity: info
      - alert: TidemillQueueKeepsDeadLetters
        annotations:
          runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
          summary: Queue {{ $labels.queue }} keeps dead letters that had no destination.
            Redrive or purge them.
        expr: max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_own_dead_letters)
          > 0
        labels:
          severity: warning
      - alert: TidemillTransactionStaysOpen
        annotations:
          runbook_url: docs/guides/stuck-applications.md#a-transaction-stays-open
          summary: A transaction has been open for more than five minutes. Consumers cannot
            read past it.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_transaction_oldest_open_seconds)
          > 300
        for: 1m
        labels:
          severity: warning
      - alert: TidemillStableOffsetLags
        annotations:
          runbook_url: docs/guides/stuck-applications.md#a-transaction-stays-open
          summary: More than a million records wait behind an open transaction.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_last_stable_offset_lag)
          > 1000000
        for: 5m
        labels:
          severity: warning
      - alert: TidemillBucketUnavailable
        annotations:
          runbook_url: docs/ops/bucket-fails.md
          summary: Requests to the bucket fail. Offloaded records cannot be read, and
            the bookies fill up.
        expr: min by (namespace, tidemill_dev_cluster) (tidemill_broker_store_up) == 0
        for: 10m
        labels:
          severity: warning
      - alert: TidemillOffloadIsBehind
        annotations:
          runbook_url: docs/ops/bucket-fails.md
          summary: Ledgers have waited for upload for more than three hours.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_offload_backlog_age_seconds)
          > 3 * 3600
        for: 15m
        labels:
          severity: warning
      - alert: TidemillRecoveryPointStalled
        annotations:
          runbook_url: docs/ops/bucket-fails.md
          summary: The recovery point is not advancing, so a restore would lose more and
            more.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_store_recovery_point_stalled)
          > 0
        for: 5m
        labels:
          severity: warning
      - alert: TidemillRestoreHoldRemains
        annotations:
          runbook_url: docs/ops/restore.md#confirm-the-settings
          summary: Some topics or queues are still held a day after a restore, so their
            limits delete nothing.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_restore_hold_age_seconds)
          > 86400
        for: 5m
        labels:
          severity: warning
      - alert: TidemillClusterIsOpenByDefault
        annotations:
          runbook_url: docs/ops/kubernetes/conditions.md#a-cluster-is-open-by-default
          summary: Everybody who can reach Cluster {{ $labels.cluster_name }} has full
            access, and its manifest never chose that.
        expr: max by (cluster_namespace, cluster_name) (tidemill_operator_open_by_default)
          > 0
        for: 15m
        labels:
          severity: warning
      - alert: TidemillErasureIsOverdue
        annotations:
          runbook_url: docs/ops/clocks-and-certificates.md#erasure-is-overdue
          summary: Deleted records may not be erased within the erasure time.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_dead_bytes_age_seconds
          > tidemill_broker_erasure_time_seconds / 2 or tidemill_bookie_dead_bytes_age_seconds
          > tidemill_bookie_erasure_time_seconds / 2)
        for: 30m
        labels:
          severity: warning
      - alert: TidemillMirrorIsBehind
        annotations:
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
          summary: Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind
            its source.
        expr: max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_lag_seconds)
          > max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_max_lag_seconds)
        for: 5m
        labels:
          severity: warning
      - alert: TidemillRoutesStopped
        annotations:
          runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
          summary: A revocation has stopped some bindings, alternates or dead-letter routes.
        expr: max by (namespace, tidemill_dev_cluster) (tidemill_broker_routes_stopped)
          > 0
        for: 1m
        labels:
          severity: warning
      - alert: TidemillMirrorSourceUnreachable
        annotations:
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
          summary: Mirror {{ $labels.mirror }} cannot reach its source.
        expr: min by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_source_reachable)
          == 0 unless (sum by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_topics{state!="Promoted"})
          == 0 and sum by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_topics{state="Promoted"})
          > 0)
        for: 5m
        labels:
          severity: warning
      - alert: TidemillMirrorTopicStopped
        annotations:
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
          summary: Some topics of mirror {{ $labels.mirror }} no longer follow the source.
        expr: max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_topics{state="Stopped"})
          > 0
        for: 1m
        labels:
          severity: warning
      - alert: TidemillMirrorLostRecords
        annotations:
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
          summary: Mirror {{ $labels.mirror }} could not copy some records.
        expr: max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_lost_offsets)
          > min by (namespace, tidemill_dev_cluster, mirror) (min_over_time(tidemill_broker_mirror_lost_offsets[15m]))
        labels:
          severity: warning
---
# Source: tidemill-operator/templates/metrics.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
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
  selector:
    matchLabels:
      app.kubernetes.io/name: tidemill-operator
      app.kubernetes.io/instance: tidemill-operator
  endpoints:
    - port: http
      path: /metrics
      interval: 30s
---
# Source: tidemill-operator/templates/metrics.yaml
# Members of all Clusters: their headless Services carry the label.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: tidemill-operator-members
  namespace: tidemill-system
  labels:
    app.kubernetes.io/name: tidemill-operator
    app.kubernetes.io/instance: tidemill-operator
    app.kubernetes.io/version: "0.7.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: tidemill-operator-0.7.0
spec:
  namespaceSelector:
    matchNames: ["team"]
  selector:
    matchLabels:
      app.kubernetes.io/managed-by: tidemill-operator
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: Exists
  targetLabels: ["tidemill.dev/cluster", "app.kubernetes.io/component"]
  endpoints:
    - port: http
      path: /metrics
      interval: 30s
      tlsConfig:
        insecureSkipVerify: true
      relabelings:
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_annotation_tidemill_dev_http_scheme]
          regex: (https)
          targetLabel: __scheme__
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
        resourceNames: ["team"]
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
        resourceNames: ["team"]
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
