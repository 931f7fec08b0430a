# Alerting rules for Tidemill clusters. Prometheus can load this file as it is.
groups:
  - name: tidemill-cluster
    rules:
      # A process that is down exports nothing, so the rules below cannot notice it.
      - alert: TidemillMemberDown
        expr: >-
          up{tidemill_dev_cluster!=""} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: docs/ops/kubernetes/replace-a-disk.md
      - alert: TidemillPartitionsUnavailable
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_meta_partitions)
          > sum by (namespace, tidemill_dev_cluster) (tidemill_broker_partitions_owned or 0 * tidemill_meta_partitions)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Some partitions have no owner, so they cannot be written or read."
          runbook_url: docs/ops/slow-writes.md
      - alert: TidemillWritesFail
        expr: >-
          sum by (namespace, tidemill_dev_cluster) (rate(tidemill_broker_produce_failed_total[5m]))
          > 0.05 * sum by (namespace, tidemill_dev_cluster) (rate(tidemill_broker_produce_calls_total[5m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5 % of the write requests fail."
          runbook_url: docs/ops/slow-writes.md
      - alert: TidemillWritesAreSlow
        expr: >-
          histogram_quantile(0.9, sum by (namespace, tidemill_dev_cluster, le) (rate(tidemill_broker_produce_latency_seconds_bucket[5m]))) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 10 % of the writes take longer than a second."
          runbook_url: docs/ops/slow-writes.md
      - alert: TidemillBookieIsSlow
        expr: >-
          max by (namespace, tidemill_dev_cluster) (max_over_time(tidemill_broker_health{reason="SlowBookie"}[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A bookie is much slower than the others of its pool."
          runbook_url: docs/ops/slow-writes.md#a-bookie-is-slow
      - alert: TidemillUnderReplicated
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_meta_repair_ledgers)
          + sum by (namespace, tidemill_dev_cluster) (tidemill_broker_degraded_ledgers) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Some ledgers have fewer replicas than their topic asks for."
          runbook_url: docs/ops/kubernetes/replace-a-disk.md
      - alert: TidemillDrainTakesTooLong
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_meta_drain_remaining_seconds) > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Draining a bookie takes more than an hour."
          runbook_url: docs/ops/upgrade.md#if-a-drain-takes-too-long
      - alert: TidemillRepairIsStuck
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_meta_repair_stuck) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Missing replicas cannot be rebuilt, because no bookie can take them."
          runbook_url: docs/ops/kubernetes/replace-a-disk.md#watch-the-repair
      - alert: TidemillNodeHoldsQuorum
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_meta_nodes_holding_ack_quorum + tidemill_meta_nodes_holding_metadata_quorum) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "One node holds an ack quorum or most of the metadata quorum."
          runbook_url: docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum
      - alert: TidemillZoneHoldsQuorum
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_meta_zones_holding_ack_quorum + tidemill_meta_zones_holding_metadata_quorum) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "One zone holds an ack quorum or most of the metadata quorum."
          runbook_url: docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum
      - alert: TidemillClockSkew
        expr: >-
          abs(tidemill_meta_clock_offset_seconds) > 5
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A member's clock is more than 5 seconds off."
          runbook_url: docs/ops/clocks-and-certificates.md#a-clock-is-wrong
      - alert: TidemillCertificateExpiresSoon
        # The last tenth of the lifetime, so that a short-lived certificate is renewed before, and at most 14 days. The operator
        # backdates its certificates by 300 seconds. There is no `for`, because the shortest tenth is one minute.
        expr: >-
          min by (namespace, tidemill_dev_cluster, file, subject) (tidemill_certificate_expiry_timestamp_seconds - time()
          < clamp((tidemill_certificate_expiry_timestamp_seconds - tidemill_certificate_start_timestamp_seconds - 300) / 10, 0, 14 * 86400))
        labels:
          severity: warning
        annotations:
          summary: "The certificate {{ $labels.subject }} in {{ $labels.file }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}."
          runbook_url: docs/ops/clocks-and-certificates.md#a-certificate-expires-soon
      - alert: TidemillStoredTimeAhead
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_stored_time_ahead_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Retention is paused, because the clocks were ahead."
          runbook_url: docs/ops/clocks-and-certificates.md#the-stored-time-is-ahead
      - alert: TidemillReplicasDiffer
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_meta_ledgers_divergent) > 0
        labels:
          severity: critical
        annotations:
          summary: "Two replicas of a closed ledger have different contents."
          runbook_url: docs/ops/kubernetes/replace-a-disk.md#replicas-differ
      - alert: TidemillDiskFilling
        expr: >-
          tidemill_bookie_writable_bytes / tidemill_bookie_total_bytes < 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disks of {{ $labels.member }} will soon refuse records."
          runbook_url: docs/ops/full-disks.md
      - alert: TidemillDiskFullSoon
        # The value is the number of seconds that are left at the rate of the last half hour.
        expr: >-
          (tidemill_bookie_writable_bytes > 0) / (-deriv(tidemill_bookie_writable_bytes[30m]) > 0) < 4 * 3600
          and tidemill_bookie_writable_bytes < tidemill_bookie_total_bytes / 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disks of {{ $labels.member }} will be full in about {{ $value | humanizeDuration }}."
          runbook_url: docs/ops/full-disks.md
      - alert: TidemillDiskFull
        expr: >-
          tidemill_bookie_read_only == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.member }} is read-only, usually because a disk is full."
          runbook_url: docs/ops/full-disks.md
      - alert: TidemillDiskHasNoHeadroom
        expr: >-
          tidemill_bookie_has_headroom == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.member }} refuses even commits and acknowledgements."
          runbook_url: docs/ops/full-disks.md#without-headroom
      - alert: TidemillTenantFilling
        expr: >-
          max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_usage{resource="stored_bytes"})
          > 0.85 * max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_limit{resource="stored_bytes"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Tenant {{ $labels.tenant }} uses more than 85 % of its storage limit."
          runbook_url: docs/ops/full-disks.md#a-tenant-is-at-its-limit
      - alert: TidemillTenantFull
        expr: >-
          max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_usage{resource="stored_bytes"})
          >= max by (namespace, tidemill_dev_cluster, tenant) (tidemill_broker_tenant_limit{resource="stored_bytes"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Tenant {{ $labels.tenant }} is at its storage limit, so its topics refuse new records."
          runbook_url: docs/ops/full-disks.md#a-tenant-is-at-its-limit
      - alert: TidemillDataDamaged
        expr: >-
          tidemill_bookie_damaged_entries > 0 or tidemill_bookie_damaged_segments > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.member }} holds data that fails its checksum."
          runbook_url: docs/ops/kubernetes/replace-a-disk.md#data-is-damaged
      - alert: TidemillDiskStalled
        expr: >-
          tidemill_bookie_disk_stalled > 0 or tidemill_meta_disk_stalled > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A disk of {{ $labels.member }} has stalled."
          runbook_url: docs/ops/slow-writes.md#a-disk-hangs
      - alert: TidemillQuorumHasNoLeader
        expr: >-
          sum by (namespace, tidemill_dev_cluster) (tidemill_meta_leads) < 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The metadata quorum has no leader. No ledger can be created and no partition can move."
          runbook_url: docs/ops/kubernetes/replace-a-disk.md
      - alert: TidemillBackgroundTaskFailing
        # Most tasks need the quorum, whose failure has its own alerts.
        expr: >-
          max by (namespace, tidemill_dev_cluster, task) (tidemill_broker_background_task_failing_seconds) > 60
          and on (namespace, tidemill_dev_cluster) tidemill_meta_leads == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The background task {{ $labels.task }} keeps failing on a broker."
          runbook_url: docs/ops/clocks-and-certificates.md#a-background-task-fails
      - alert: TidemillLogIsBehind
        expr: >-
          max by (namespace, tidemill_dev_cluster, instance) (
          tidemill_log_delay_seconds > 60 or tidemill_audit_file_delay_seconds > 60
          or increase(tidemill_log_dropped_lines_total[15m]) > 0 or increase(tidemill_audit_file_dropped_lines_total[15m]) > 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The process at {{ $labels.instance }} cannot write its log or its audit file, or has dropped lines."
          runbook_url: docs/ops/clocks-and-certificates.md#a-log-is-behind
      - alert: TidemillGroupLagHigh
        expr: >-
          sum by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_lag) > 100000
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is more than 100,000 records behind."
          runbook_url: docs/guides/stuck-applications.md
      - alert: TidemillConsumptionPaused
        expr: >-
          max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_paused) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The group or queue {{ $labels.group }} has been paused for an hour."
          runbook_url: docs/guides/stuck-applications.md#pause-a-group-or-queue
      - alert: TidemillGroupNearRetention
        expr: >-
          max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_expiring_records) > 0
        labels:
          severity: warning
        annotations:
          summary: "Retention soon deletes records that group {{ $labels.group }} has not read."
          runbook_url: docs/guides/stuck-applications.md#retention-overtakes-a-group
      # A group's series begins with its first loss, which `increase` does not see.
      - alert: TidemillGroupLostRecords
        expr: >-
          sum by (namespace, tidemill_dev_cluster, group) (increase(tidemill_broker_group_lost_records_total[1h]) > 0
          or (tidemill_broker_group_lost_records_total unless tidemill_broker_group_lost_records_total offset 1h))
        labels:
          severity: warning
        annotations:
          summary: "Records were deleted before group {{ $labels.group }} read them."
          runbook_url: docs/guides/stuck-applications.md#retention-overtakes-a-group
      - alert: TidemillApplicationIsStuck
        expr: >-
          max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_stalled_seconds) > 600
          or max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_stalled_seconds) > 600
          or max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_worst_message_failures) >= 5
          or max by (namespace, tidemill_dev_cluster, group) (tidemill_broker_group_worst_record_failures) >= 5
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The application that reads {{ $labels.group }}{{ $labels.queue }} makes no progress, or keeps failing on a message."
          runbook_url: docs/guides/stuck-applications.md
      - alert: TidemillQueueIsStale
        expr: >-
          max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_oldest_message_seconds) > 3600
          and sum by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_messages{state="available"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} has a backlog, and its oldest message is over an hour old."
          runbook_url: docs/guides/stuck-applications.md
      - alert: TidemillQueueLostMessages
        expr: >-
          max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_dropped_total{reason="deleted"})
          > min by (namespace, tidemill_dev_cluster, queue) (min_over_time(tidemill_broker_queue_dropped_total{reason="deleted"}[15m]))
        labels:
          severity: warning
        annotations:
          summary: "Retention or a truncation deleted messages that queue {{ $labels.queue }} had not settled."
          runbook_url: docs/guides/stuck-applications.md#consumers-are-too-slow
      # A group's series begins with its first dead letter, which `increase` does not see.
      - alert: TidemillDeadLetters
        expr: >-
          sum by (namespace, tidemill_dev_cluster, queue) (increase(tidemill_broker_queue_settled_total{outcome="dead_lettered"}[15m])) > 0
          or sum by (namespace, tidemill_dev_cluster, group, topic) (increase(tidemill_broker_group_dead_letters_total[15m]) > 0
          or (tidemill_broker_group_dead_letters_total unless tidemill_broker_group_dead_letters_total offset 15m))
        labels:
          severity: info
        annotations:
          summary: "{{ if $labels.group }}Group {{ $labels.group }} wrote dead letters to topic {{ $labels.topic }}.{{ else }}Queue {{ $labels.queue }} has new dead letters.{{ end }}"
          runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
      - alert: TidemillQueueKeepsDeadLetters
        expr: >-
          max by (namespace, tidemill_dev_cluster, queue) (tidemill_broker_queue_own_dead_letters) > 0
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} keeps dead letters that had no destination. Redrive or purge them."
          runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
      - alert: TidemillTransactionStaysOpen
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_transaction_oldest_open_seconds) > 300
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A transaction has been open for more than five minutes. Consumers cannot read past it."
          runbook_url: docs/guides/stuck-applications.md#a-transaction-stays-open
      - alert: TidemillStableOffsetLags
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_last_stable_offset_lag) > 1000000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than a million records wait behind an open transaction."
          runbook_url: docs/guides/stuck-applications.md#a-transaction-stays-open
      - alert: TidemillBucketUnavailable
        expr: >-
          min by (namespace, tidemill_dev_cluster) (tidemill_broker_store_up) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Requests to the bucket fail. Offloaded records cannot be read, and the bookies fill up."
          runbook_url: docs/ops/bucket-fails.md
      - alert: TidemillOffloadIsBehind
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_offload_backlog_age_seconds) > 3 * 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Ledgers have waited for upload for more than three hours."
          runbook_url: docs/ops/bucket-fails.md
      - alert: TidemillRecoveryPointStalled
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_store_recovery_point_stalled) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The recovery point is not advancing, so a restore would lose more and more."
          runbook_url: docs/ops/bucket-fails.md
      - alert: TidemillRestoreHoldRemains
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_restore_hold_age_seconds) > 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Some topics or queues are still held a day after a restore, so their limits delete nothing."
          runbook_url: docs/ops/restore.md#confirm-the-settings
      - alert: TidemillClusterIsOpenByDefault
        expr: >-
          max by (cluster_namespace, cluster_name) (tidemill_operator_open_by_default) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Everybody who can reach Cluster {{ $labels.cluster_name }} has full access, and its manifest never chose that."
          runbook_url: docs/ops/kubernetes/conditions.md#a-cluster-is-open-by-default
      - alert: TidemillErasureIsOverdue
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_dead_bytes_age_seconds > tidemill_broker_erasure_time_seconds / 2 or tidemill_bookie_dead_bytes_age_seconds > tidemill_bookie_erasure_time_seconds / 2)
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Deleted records may not be erased within the erasure time."
          runbook_url: docs/ops/clocks-and-certificates.md#erasure-is-overdue
      - alert: TidemillMirrorIsBehind
        expr: >-
          max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_lag_seconds)
          > max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_max_lag_seconds)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source."
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
      - alert: TidemillRoutesStopped
        expr: >-
          max by (namespace, tidemill_dev_cluster) (tidemill_broker_routes_stopped) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A revocation has stopped some bindings, alternates or dead-letter routes."
          runbook_url: docs/guides/stuck-applications.md#dead-letters-and-routes
      - alert: TidemillMirrorSourceUnreachable
        # After every topic is promoted, the source may be gone for good.
        expr: >-
          min by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_source_reachable) == 0
          unless (sum by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_topics{state!="Promoted"}) == 0
          and sum by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_topics{state="Promoted"}) > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} cannot reach its source."
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
      - alert: TidemillMirrorTopicStopped
        expr: >-
          max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_topics{state="Stopped"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Some topics of mirror {{ $labels.mirror }} no longer follow the source."
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
      - alert: TidemillMirrorLostRecords
        expr: >-
          max by (namespace, tidemill_dev_cluster, mirror) (tidemill_broker_mirror_lost_offsets)
          > min by (namespace, tidemill_dev_cluster, mirror) (min_over_time(tidemill_broker_mirror_lost_offsets[15m]))
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} could not copy some records."
          runbook_url: docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped
