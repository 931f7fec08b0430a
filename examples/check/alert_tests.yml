# Tests of the alerts that take too long to provoke in a real cluster, for `promtool test rules`.
rule_files:
  - ../../charts/tidemill-operator/alerts/cluster.yaml
tests:
  - name: Slow writes alert by their share, and a slow bookie alerts once for all brokers.
    interval: 1m
    input_series:
      - series: tidemill_broker_produce_latency_seconds_bucket{tidemill_dev_cluster="a", le="0.512"}
        values: 0+80x15
      - series: tidemill_broker_produce_latency_seconds_bucket{tidemill_dev_cluster="a", le="1.024"}
        values: 0+80x15
      - series: tidemill_broker_produce_latency_seconds_bucket{tidemill_dev_cluster="a", le="+Inf"}
        values: 0+100x15
      - series: tidemill_broker_produce_latency_seconds_bucket{tidemill_dev_cluster="b", le="0.512"}
        values: 0+95x15
      - series: tidemill_broker_produce_latency_seconds_bucket{tidemill_dev_cluster="b", le="1.024"}
        values: 0+95x15
      - series: tidemill_broker_produce_latency_seconds_bucket{tidemill_dev_cluster="b", le="+Inf"}
        values: 0+100x15
      - series: tidemill_broker_health{tidemill_dev_cluster="a", member="broker-0", reason="SlowBookie"}
        values: 1x10 0x5
      - series: tidemill_broker_health{tidemill_dev_cluster="a", member="broker-1", reason="SlowBookie"}
        values: 1x10 0x5
    alert_rule_test:
      - alertname: TidemillWritesAreSlow
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a}
            exp_annotations:
              summary: More than 10 % of the writes take longer than a second.
              runbook_url: docs/ops/slow-writes.md
      - alertname: TidemillBookieIsSlow
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a}
            exp_annotations:
              summary: A bookie is much slower than the others of its pool.
              runbook_url: docs/ops/slow-writes.md#a-bookie-is-slow
      - {alertname: TidemillBookieIsSlow, eval_time: 15m, exp_alerts: []}
  - name: A failing task alerts once for all brokers until it recovers, but not while the quorum is down.
    interval: 1m
    input_series:
      - series: tidemill_broker_background_task_failing_seconds{tidemill_dev_cluster="a", member="broker-0", task="policies"}
        values: 0+60x10 0x5
      - series: tidemill_broker_background_task_failing_seconds{tidemill_dev_cluster="a", member="broker-1", task="policies"}
        values: 0+60x10 0x5
      - series: tidemill_broker_background_task_failing_seconds{tidemill_dev_cluster="a", member="broker-0", task="health"}
        values: 0x15
      - series: tidemill_meta_leads{tidemill_dev_cluster="a", member="meta-0"}
        values: 1x15
      - series: tidemill_broker_background_task_failing_seconds{tidemill_dev_cluster="b", member="broker-0", task="policies"}
        values: 0+60x15
      - series: tidemill_meta_leads{tidemill_dev_cluster="b", member="meta-0"}
        values: 0x15
    alert_rule_test:
      - {alertname: TidemillBackgroundTaskFailing, eval_time: 5m, exp_alerts: []}
      - alertname: TidemillBackgroundTaskFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, task: policies}
            exp_annotations:
              summary: The background task policies keeps failing on a broker.
              runbook_url: docs/ops/clocks-and-certificates.md#a-background-task-fails
      - {alertname: TidemillBackgroundTaskFailing, eval_time: 12m, exp_alerts: []}
  - name: A log alerts while it is stuck, and after it has dropped lines.
    interval: 1m
    input_series:
      - series: tidemill_audit_file_delay_seconds{tidemill_dev_cluster="a", instance="one"}
        values: 0+60x5 0x30
      - series: tidemill_log_dropped_lines_total{tidemill_dev_cluster="a", instance="two"}
        values: 0x10 7x25
    alert_rule_test:
      - alertname: TidemillLogIsBehind
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, instance: one}
            exp_annotations:
              summary: The process at one cannot write its log or its audit file, or has dropped lines.
              runbook_url: docs/ops/clocks-and-certificates.md#a-log-is-behind
      - alertname: TidemillLogIsBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, instance: two}
            exp_annotations:
              summary: The process at two cannot write its log or its audit file, or has dropped lines.
              runbook_url: docs/ops/clocks-and-certificates.md#a-log-is-behind
      - {alertname: TidemillLogIsBehind, eval_time: 30m, exp_alerts: []}
  - name: The longest drain of a cluster alerts while it needs more than an hour.
    interval: 1m
    input_series:
      - series: tidemill_meta_drain_remaining_seconds{tidemill_dev_cluster="a", member="meta-0", bookie="bookie-0"}
        values: 3601x7 3000x3
      - series: tidemill_meta_drain_remaining_seconds{tidemill_dev_cluster="a", member="meta-0", bookie="bookie-1"}
        values: 3600x11
    alert_rule_test:
      - alertname: TidemillDrainTakesTooLong
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a}
            exp_annotations:
              summary: Draining a bookie takes more than an hour.
              runbook_url: docs/ops/upgrade.md#if-a-drain-takes-too-long
      - {alertname: TidemillDrainTakesTooLong, eval_time: 10m, exp_alerts: []}
  - name: A stalled disk of a bookie or quorum member alerts until it has recovered.
    interval: 1m
    input_series:
      - series: tidemill_bookie_disk_stalled{tidemill_dev_cluster="a", member="bookie-0"}
        values: 0 1x3 0x6
      - series: tidemill_meta_disk_stalled{tidemill_dev_cluster="a", member="meta-0"}
        values: 0x4 1x3 0x2
    alert_rule_test:
      - alertname: TidemillDiskStalled
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, tidemill_dev_cluster: a, member: bookie-0}
            exp_annotations:
              summary: A disk of bookie-0 has stalled.
              runbook_url: docs/ops/slow-writes.md#a-disk-hangs
      - alertname: TidemillDiskStalled
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, tidemill_dev_cluster: a, member: meta-0}
            exp_annotations:
              summary: A disk of meta-0 has stalled.
              runbook_url: docs/ops/slow-writes.md#a-disk-hangs
      - {alertname: TidemillDiskStalled, eval_time: 10m, exp_alerts: []}
  - name: A hold alerts once it is a day old, until it is released.
    interval: 1m
    input_series:
      - series: tidemill_broker_restore_hold_age_seconds{tidemill_dev_cluster="a", member="broker-0"}
        values: 86100+60x15 0x5
      - series: tidemill_broker_restore_hold_age_seconds{tidemill_dev_cluster="b", member="broker-0"}
        values: 0+60x20
    alert_rule_test:
      - {alertname: TidemillRestoreHoldRemains, eval_time: 5m, exp_alerts: []}
      - alertname: TidemillRestoreHoldRemains
        eval_time: 14m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a}
            exp_annotations:
              summary: Some topics or queues are still held a day after a restore, so their limits delete nothing.
              runbook_url: docs/ops/restore.md#confirm-the-settings
      - {alertname: TidemillRestoreHoldRemains, eval_time: 18m, exp_alerts: []}
  - name: Erasure is overdue once a member has used its half of the time.
    interval: 1m
    input_series:
      - series: tidemill_bookie_dead_bytes_age_seconds{tidemill_dev_cluster="a", member="bookie-0"}
        values: 3000+60x50 0x5
      - series: tidemill_bookie_erasure_time_seconds{tidemill_dev_cluster="a", member="bookie-0"}
        values: 7200x56
      - series: tidemill_broker_dead_bytes_age_seconds{tidemill_dev_cluster="b", member="broker-0"}
        values: 0x56
      - series: tidemill_broker_erasure_time_seconds{tidemill_dev_cluster="b", member="broker-0"}
        values: 0x56
    alert_rule_test:
      - {alertname: TidemillErasureIsOverdue, eval_time: 35m, exp_alerts: []}
      - alertname: TidemillErasureIsOverdue
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a}
            exp_annotations:
              summary: Deleted records may not be erased within the erasure time.
              runbook_url: docs/ops/clocks-and-certificates.md#erasure-is-overdue
      - {alertname: TidemillErasureIsOverdue, eval_time: 54m, exp_alerts: []}
  - name: A stalled group and a queue with a failing message each alert once, until they make progress.
    interval: 1m
    input_series:
      - series: tidemill_broker_group_stalled_seconds{tidemill_dev_cluster="a", member="broker-0", group="billing"}
        values: 0+60x20 0x5
      - series: tidemill_broker_group_stalled_seconds{tidemill_dev_cluster="a", member="broker-0", group="slow"}
        values: 540x25
      - series: tidemill_broker_queue_stalled_seconds{tidemill_dev_cluster="a", member="broker-1", queue="jobs"}
        values: 0x15 900x4 0x5
      - series: tidemill_broker_queue_worst_message_failures{tidemill_dev_cluster="a", member="broker-1", queue="jobs"}
        values: 0x10 5+2x9 0x5
    alert_rule_test:
      - {alertname: TidemillApplicationIsStuck, eval_time: 13m, exp_alerts: []}
      - {alertname: TidemillApplicationIsStuck, eval_time: 23m, exp_alerts: []}
      - alertname: TidemillApplicationIsStuck
        eval_time: 19m
        exp_alerts: &stuck
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, group: billing}
            exp_annotations:
              summary: The application that reads billing makes no progress, or keeps failing on a message.
              runbook_url: docs/guides/stuck-applications.md
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, queue: jobs}
            exp_annotations:
              summary: The application that reads jobs makes no progress, or keeps failing on a message.
              runbook_url: docs/guides/stuck-applications.md
  - name: Five failures of one record or message alert after three minutes. Four failures and a shorter outage do not.
    interval: 1m
    input_series:
      - series: tidemill_broker_group_worst_record_failures{tidemill_dev_cluster="a", group="billing"}
        values: 0 5x4 0x2
      - series: tidemill_broker_queue_worst_message_failures{tidemill_dev_cluster="a", queue="jobs"}
        values: 0 5x4 0x2
      - series: tidemill_broker_group_worst_record_failures{tidemill_dev_cluster="a", group="flaky"}
        values: 4x8
      - series: tidemill_broker_queue_worst_message_failures{tidemill_dev_cluster="a", queue="flaky"}
        values: 4x8
      - series: tidemill_broker_group_worst_record_failures{tidemill_dev_cluster="a", group="recovered"}
        values: 0 30 60 90 0x4
    alert_rule_test:
      - {alertname: TidemillApplicationIsStuck, eval_time: 3m, exp_alerts: []}
      - {alertname: TidemillApplicationIsStuck, eval_time: 4m, exp_alerts: *stuck}
      - {alertname: TidemillApplicationIsStuck, eval_time: 6m, exp_alerts: []}
  - name: A queue alerts for as long as it keeps dead letters.
    interval: 1m
    input_series:
      - series: tidemill_broker_queue_own_dead_letters{tidemill_dev_cluster="a", member="broker-0", queue="jobs"}
        values: _x2 1x60 0x2
    alert_rule_test:
      - {alertname: TidemillQueueKeepsDeadLetters, eval_time: 1m, exp_alerts: []}
      - alertname: TidemillQueueKeepsDeadLetters
        eval_time: 2m
        exp_alerts: &kept
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, queue: jobs}
            exp_annotations:
              summary: Queue jobs keeps dead letters that had no destination. Redrive or purge them.
              runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
      - {alertname: TidemillQueueKeepsDeadLetters, eval_time: 62m, exp_alerts: *kept}
      - {alertname: TidemillQueueKeepsDeadLetters, eval_time: 63m, exp_alerts: []}
  - name: The first dead letter of a group alerts for 15 minutes, and so does a later one.
    interval: 1m
    input_series:
      - series: tidemill_broker_group_dead_letters_total{tidemill_dev_cluster="a", group="billing", topic="orders-dead"}
        values: _x5 1x25 2x25
    alert_rule_test:
      - {alertname: TidemillDeadLetters, eval_time: 3m, exp_alerts: []}
      - alertname: TidemillDeadLetters
        eval_time: 6m
        exp_alerts: &dead-letters
          - exp_labels: {severity: info, tidemill_dev_cluster: a, group: billing, topic: orders-dead}
            exp_annotations:
              summary: Group billing wrote dead letters to topic orders-dead.
              runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
      - {alertname: TidemillDeadLetters, eval_time: 25m, exp_alerts: []}
      - {alertname: TidemillDeadLetters, eval_time: 35m, exp_alerts: *dead-letters}
      - {alertname: TidemillDeadLetters, eval_time: 50m, exp_alerts: []}
  - name: A pause alerts after an hour.
    interval: 1m
    input_series:
      - series: tidemill_broker_group_paused{tidemill_dev_cluster="a", group="billing"}
        values: 1x90
    alert_rule_test:
      - {alertname: TidemillConsumptionPaused, eval_time: 50m, exp_alerts: []}
      - alertname: TidemillConsumptionPaused
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, group: billing}
            exp_annotations:
              summary: The group or queue billing has been paused for an hour.
              runbook_url: docs/guides/stuck-applications.md#pause-a-group-or-queue

  - name: A group alerts before retention overtakes it, and for an hour after its first loss.
    interval: 1m
    input_series:
      - series: tidemill_broker_group_expiring_records{tidemill_dev_cluster="a", group="billing"}
        values: 100x10 0x90
      - series: tidemill_broker_group_lost_records_total{tidemill_dev_cluster="a", group="billing"}
        values: _x10 100x90
    alert_rule_test:
      - alertname: TidemillGroupNearRetention
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, group: billing}
            exp_annotations:
              summary: Retention soon deletes records that group billing has not read.
              runbook_url: docs/guides/stuck-applications.md#retention-overtakes-a-group
      - {alertname: TidemillGroupLostRecords, eval_time: 5m, exp_alerts: []}
      - alertname: TidemillGroupLostRecords
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, group: billing}
            exp_annotations:
              summary: Records were deleted before group billing read them.
              runbook_url: docs/guides/stuck-applications.md#retention-overtakes-a-group
      - {alertname: TidemillGroupNearRetention, eval_time: 15m, exp_alerts: []}
      - {alertname: TidemillGroupLostRecords, eval_time: 80m, exp_alerts: []}
  - name: A certificate of ten minutes is quiet while it is renewed, even two minutes late, and alerts once for all members when it is not.
    interval: 20s
    input_series:
      # It is issued at 0 s, 400 s and 800 s. The second member loads each two minutes later.
      - series: tidemill_certificate_start_timestamp_seconds{tidemill_dev_cluster="a", instance="0", file="tls.crt", subject="CN=broker"}
        values: -300x19 100x19 500x50
      - series: tidemill_certificate_expiry_timestamp_seconds{tidemill_dev_cluster="a", instance="0", file="tls.crt", subject="CN=broker"}
        values: 600x19 1000x19 1400x50
      - series: tidemill_certificate_start_timestamp_seconds{tidemill_dev_cluster="a", instance="1", file="tls.crt", subject="CN=broker"}
        values: -300x25 100x19 500x44
      - series: tidemill_certificate_expiry_timestamp_seconds{tidemill_dev_cluster="a", instance="1", file="tls.crt", subject="CN=broker"}
        values: 600x25 1000x19 1400x44
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="TidemillCertificateExpiresSoon"}[22m])', eval_time: 22m, exp_samples: []}
    alert_rule_test:
      - alertname: TidemillCertificateExpiresSoon
        eval_time: 23m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, file: tls.crt, subject: CN=broker}
            exp_annotations:
              summary: The certificate CN=broker in tls.crt expires in 20s.
              runbook_url: docs/ops/clocks-and-certificates.md#a-certificate-expires-soon
      - alertname: TidemillCertificateExpiresSoon
        eval_time: 29m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, file: tls.crt, subject: CN=broker}
            exp_annotations:
              summary: The certificate CN=broker in tls.crt has expired.
              runbook_url: docs/ops/clocks-and-certificates.md#a-certificate-expires-soon
  - name: A certificate of 90 days alerts 9 days before its end and a CA of five years 14 days before, until they are replaced.
    interval: 1m
    input_series:
      - series: tidemill_certificate_start_timestamp_seconds{tidemill_dev_cluster="a", file="tls.crt", subject="CN=shop"}
        values: -6998400x10 0x5
      - series: tidemill_certificate_expiry_timestamp_seconds{tidemill_dev_cluster="a", file="tls.crt", subject="CN=shop"}
        values: 777900x10 7776000x5
      - series: tidemill_certificate_start_timestamp_seconds{tidemill_dev_cluster="a", file="ca.crt", subject="CN=ca"}
        values: -156470400x10 0x5
      - series: tidemill_certificate_expiry_timestamp_seconds{tidemill_dev_cluster="a", file="ca.crt", subject="CN=ca"}
        values: 1209900x10 157680000x5
    alert_rule_test:
      - {alertname: TidemillCertificateExpiresSoon, eval_time: 4m, exp_alerts: []}
      - alertname: TidemillCertificateExpiresSoon
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, file: tls.crt, subject: CN=shop}
            exp_annotations:
              summary: The certificate CN=shop in tls.crt expires in 8d 23h 55m 0s.
              runbook_url: docs/ops/clocks-and-certificates.md#a-certificate-expires-soon
          - exp_labels: {severity: warning, tidemill_dev_cluster: a, file: ca.crt, subject: CN=ca}
            exp_annotations:
              summary: The certificate CN=ca in ca.crt expires in 13d 23h 55m 0s.
              runbook_url: docs/ops/clocks-and-certificates.md#a-certificate-expires-soon
      - {alertname: TidemillCertificateExpiresSoon, eval_time: 11m, exp_alerts: []}
  - name: A Cluster that is open by default alerts until its manifest chooses.
    interval: 1m
    input_series:
      - series: tidemill_operator_open_by_default{cluster_namespace="shop", cluster_name="old"}
        values: 1x20 0x5
      - series: tidemill_operator_open_by_default{cluster_namespace="shop", cluster_name="new"}
        values: 0x25
    alert_rule_test:
      - alertname: TidemillClusterIsOpenByDefault
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, cluster_namespace: shop, cluster_name: old}
            exp_annotations:
              summary: Everybody who can reach Cluster old has full access, and its manifest never chose that.
              runbook_url: docs/ops/kubernetes/conditions.md#a-cluster-is-open-by-default
      - {alertname: TidemillClusterIsOpenByDefault, eval_time: 22m, exp_alerts: []}
