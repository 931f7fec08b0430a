//! The declared effects of a Cluster's fields, and of the keys of its `spec.config`.

use tidemill_cli_admin::backup_folder::DEFAULT_KEEP;
use tidemill_runtime::defaults::OFFSETS_RETENTION;
use tidemill_types::Replication;

use super::{
    Declared::{self, Harmless, Immutable, Rule, When},
    Row,
    edit::{UNLIMITED, had_value, has_value, loses_addresses, loses_item},
};
use crate::finding::Effect::{
    AccessLost, Advice, BindingsRemoved, ClientsStop, ClusterExposed, ClusterOpened, Invalid, MirrorStopped,
    OffsetsReset, PodsRemoved, PodsRestart, RecordsDeleted, StorageRemoved, UnknownDeletion, Waits,
};

const TEMPLATE: &str = "affinity annotations env fixedUser labels nodeSelector priorityClassName sidecars tolerations volumeMounts volumes";
const POLICIES: &str = "spec.virtualHosts[].policies[] spec.virtualHosts[].operatorPolicies[]";
const ROLES: &str = "spec.config.meta spec.config.bookie spec.config.broker";
/// The default of `nodeReplacement.after`.
const REPLACE_AFTER_MS: u64 = 5 * 60_000;
const NO_BUCKET: &str = "offloaded records cannot be read unless brokers still reach the bucket";
const FEWER_REPLICAS: &str = "new records of the Topics without their own replication survive fewer failures";
const NO_SOURCE: &str = "the mirrors of this source stop unless brokers still reach it";
const CHANGED_LOGIN: Declared = When(|_| true, MirrorStopped, NO_SOURCE);

#[rustfmt::skip]
pub(super) static ROWS: &[Row] = &[
    // Pods
    ("spec", "architectures image imagePullPolicy imagePullSecrets[].name logLevel version", Rule(PodsRestart)),
    ("spec", "featureLevel",
     When(has_value, Advice, "raising the feature level cannot be undone, and prevents a rollback")),
    ("spec.meta spec.brokers spec.bookiePools[]", "resources.limits resources.requests", Rule(PodsRestart)),
    ("spec.meta.template spec.brokers.template spec.bookiePools[].template", TEMPLATE, Rule(PodsRestart)),
    ("spec", "meta.replicas bookiePools[].zones commonMetadata.annotations commonMetadata.labels",
     Rule(PodsRestart)),
    ("spec.placement", "minZones nodeSpread topologyKey zoneSpread", Rule(PodsRestart)),
    ("spec", "brokers.replicas bookiePools[].name bookiePools[].replicas", Rule(PodsRemoved)),
    ("spec", "placement.preferClientZone", Harmless),
    ("spec", "paused", Rule(Waits)),
    // These only decide when a restart happens. The change that causes it reports it.
    ("spec.updates", "maxConcurrent windows[].days windows[].duration windows[].start", Harmless),
    ("spec.updates", "approvedPlan", When(has_value, PodsRestart, "the approved rolling update starts")),
    ("spec.updates", "strategy",
     When(|e| e.new == "Auto", PodsRestart, "a rolling update that waits for approval starts")),
    // Volumes
    ("spec.meta spec.bookiePools[]", "storage.class", Immutable),
    ("spec.meta spec.bookiePools[]", "storage.size", Rule(Invalid)),
    ("spec.bookiePools[].autoGrow", "maxReplicas maxSize thresholdPercent", Harmless),
    ("spec.storagePolicy", "whenDeleted",
     When(|e| e.new == "Delete", Advice, "deleting the Cluster will also delete its volumes and all records on them")),
    ("spec.nodeReplacement", "after",
     When(|e| e.is_shorter(REPLACE_AFTER_MS), Advice, "the volume of a pod without a node is given up sooner")),
    ("spec.nodeReplacement", "drainFirst",
     When(|e| e.new == false, Advice, "a bookie on a cordoned node is no longer drained before its volume is given up")),
    ("spec.nodeReplacement", "removalMarks",
     When(|e| has_value(e) && (!had_value(e) || loses_item(e)), Advice,
          "a bookie on a cordoned node without one of the marks is evicted without a drain")),
    ("spec.balance", "bytesPerSecond enabled", Rule(PodsRestart)),
    // It erases only what is already deleted, replaced or expired.
    ("spec", "erasureTime", Rule(PodsRestart)),
    // Backups and restores
    ("spec", "omitKeysFromBackups", Rule(PodsRestart)),
    ("spec.backups", "keep",
     When(|e| e.has_section && e.is_lower(DEFAULT_KEEP.into()), StorageRemoved,
          "the next backup permanently deletes the oldest backup files")),
    ("spec.backups", "schedule",
     When(|e| e.has_section, Advice, "backups run at other times, which changes how far back the kept files reach")),
    ("spec.backups", "claimName",
     When(|e| e.has_section && had_value(e), Advice,
          "the backup files stay on the old claim, where a restore does not look")),
    ("spec.backups", "resources.limits resources.requests", Harmless),
    ("spec.backups.template", TEMPLATE, Harmless),
    ("spec", "restoreDrill restoreFrom", Immutable),
    ("spec.restoreMetadata", "id",
     When(has_value, UnknownDeletion,
          "if the quorum has lost its data, it is rebuilt, and what the restored metadata lacks is lost")),
    // They take effect only with a new ID.
    ("spec.restoreMetadata", "backup drill member", Harmless),
    // The bucket
    ("spec.offload", "bucket prefix provider", Immutable),
    ("spec.offload", "endpoint storageAccount",
     When(|e| e.has_section, UnknownDeletion, "offloaded records are lost unless the new location has the same objects")),
    ("spec.offload", "region ca.key ca.name credentials.instanceMetadata credentials.secretRef.name \
      credentials.workloadIdentity.annotations egress.ports", When(|e| e.has_section, ClientsStop, NO_BUCKET)),
    ("spec.offload", "egress.cidrs", When(|e| e.has_section && loses_addresses(e), ClientsStop, NO_BUCKET)),
    ("spec.offload", "checksums kmsKey", Rule(PodsRestart)),
    // Topics
    ("spec.topicDefaults", "retentionBytes retentionTime", Rule(RecordsDeleted)),
    ("spec.topicDefaults", "ackQuorum",
     When(|e| e.is_lower(Replication::default().ack_quorum.into()), Advice, FEWER_REPLICAS)),
    ("spec.topicDefaults", "copies",
     When(|e| e.is_lower(Replication::default().copies.into()), Advice, FEWER_REPLICAS)),
    // It deletes nothing itself. The change that it then allows is reported.
    ("spec.topicDefaults", "deletionProtection", Harmless),
    ("spec.access", "topicNamespaces", Rule(Advice)),
    // Listeners
    ("spec.listeners[]", "name port protocol managementPort", Rule(AccessLost)),
    ("spec.listeners[].external",
     "type perBroker nodePort sourceRanges advertisedHost advertisedPort gateway.name gateway.namespace \
      gateway.sectionName", Rule(AccessLost)),
    ("spec.listeners[].external", "annotations loadBalancerClass", Rule(ClusterExposed)),
    ("spec.listeners[]", "autoCreateTopics",
     When(|e| e.old == true, ClientsStop, "Kafka clients can no longer create a topic by using it")),
    ("spec.listeners[].tls", "issuerRef.name secretName", Rule(Invalid)),
    // Security
    ("spec.security", "openListeners", Rule(ClusterOpened)),
    ("spec.security", "audience passwordsWithoutTls clientCa.key clientCa.name oidc.issuers \
      oidc.audiences[].audience oidc.audiences[].issuer oidc.groupClaims[].claim oidc.groupClaims[].issuer \
      oidc.subjectClaims[].claim oidc.subjectClaims[].issuer", Rule(AccessLost)),
    ("spec.security.delegations[]", "namespace grants usernames", Rule(AccessLost)),
    ("spec.security.delegations[]",
     "limits.partitions limits.queues limits.storedBytes quotas.bytesInPerSecond quotas.bytesOutPerSecond \
      quotas.connections quotas.requestsPerSecond",
     When(|e| e.is_lower(UNLIMITED), ClientsStop, "clients are slowed down or refused at the lower limit")),
    ("spec.security", "oidc.ca.key oidc.ca.name",
     When(|e| e.has_section, ClientsStop, "logins with OIDC fail unless brokers still trust the issuer's certificate")),
    ("spec.security", "egressCidrs",
     When(|e| e.has_section && loses_addresses(e), ClientsStop,
          "logins with tokens fail unless brokers still reach the API server and the issuers")),
    ("spec.security.metricsToken", "key secretName",
     When(has_value, ClientsStop, "metrics can be read only with the new token")),
    ("spec.tls", "secretName issuerRef.group issuerRef.kind issuerRef.name ca.secretName ca.issuerRef.group \
      ca.issuerRef.kind ca.issuerRef.name",
     When(|_| true, ClientsStop, "clients cannot connect unless they trust the issuer of the new certificate")),
    ("spec.tls", "hosts",
     When(loses_item, AccessLost, "clients that connect to a removed host reject the certificate")),
    ("spec.tls", "certificateLifetime internal rotationDelay", Harmless),
    // Mirror sources
    ("spec.mirrorSources[]", "name", Rule(MirrorStopped)),
    ("spec.mirrorSources[]", "bootstrapServers egress.ports", When(loses_item, MirrorStopped, NO_SOURCE)),
    ("spec.mirrorSources[].egress", "cidrs loginCidrs", When(loses_addresses, MirrorStopped, NO_SOURCE)),
    ("spec.mirrorSources[].sasl",
     "allowPlaintext aws.region aws.roleArn extensions mechanism oauth.audience oauth.ca.key oauth.ca.name \
      oauth.clientId oauth.scope oauth.tokenUrl secretRef.name username",
     CHANGED_LOGIN),
    ("spec.mirrorSources[].tls spec.mirrorSources[].schemaRegistry.tls",
     "ca.key ca.name caSecretRef.key caSecretRef.name certificateSecretRef.name",
     CHANGED_LOGIN),
    ("spec.mirrorSources[]",
     "tls.pinned.key tls.pinned.name tls.serverName schemaRegistry.allowPlaintext schemaRegistry.url \
      schemaRegistry.basic.secretRef.name schemaRegistry.basic.username schemaRegistry.bearer.secretRef.name",
     CHANGED_LOGIN),
    // Virtual hosts
    ("spec.virtualHosts[]", "description tags", Harmless),
    ("spec.virtualHosts[]", "name", Rule(RecordsDeleted)),
    ("spec.virtualHosts[]", "defaultQueueType",
     When(|_| true, Advice, "queues that are declared without a type get another one")),
    (POLICIES, "name pattern applyTo priority definition.dead-letter-exchange definition.dead-letter-strategy \
      definition.delivery-limit definition.expires definition.max-age definition.max-length \
      definition.max-length-bytes definition.message-ttl definition.overflow", Rule(RecordsDeleted)),
    (POLICIES, "definition.alternate-exchange", Rule(BindingsRemoved)),
    (POLICIES, "definition.consumer-timeout definition.dead-letter-routing-key definition.initial-cluster-size \
      definition.target-group-size", Harmless),
    // Every key of `spec.config` restarts the pods of its role. These do more.
    ("spec.config.broker", "retention-ms", Rule(RecordsDeleted)),
    ("spec.config.broker", "offsets-retention-ms",
     When(|e| e.is_shorter_key(OFFSETS_RETENTION), OffsetsReset,
          "Kafka's groups that no manifest declares lose their offsets sooner while they have no members")),
    ("spec.config.broker", "auth-admin-token-file",
     When(had_value, AccessLost, "the administrator's token in the old file stops working")),
    ("spec.config.broker",
     "cors-origins kafka-auto-create-topics max-message-bytes sqs-public-url transaction-max-timeout-ms",
     When(|_| true, Advice, "clients that rely on the old value may be refused")),
    ("spec.config.broker", "offload-site",
     When(|_| true, Advice, "brokers only read a bucket that was written under another site")),
    ("spec.config.broker", "restore-accept-gaps",
     When(has_value, Advice, "with true, a restore gives up the records of missing or damaged objects")),
    (ROLES, "config",
     When(|_| true, UnknownDeletion, "the plan cannot read a configuration file, whose keys may delete records")),
    (ROLES,
     "log-format color metrics-token-file audit-log-file server context connect-to timeout ca-file token-file \
      cert-file key-file tls-server-name", Rule(PodsRestart)),
    ("spec.config.meta",
     "session-ttl-ms raft-heartbeat-ms raft-election-min-ms raft-election-max-ms tick-ms snapshot-every \
      rebalance-after-ms lost-after-ms repair-grace-ms compare-every-ms repairs-per-bookie purge-wait-ms \
      balance balance-min-bytes omit-keys-from-backups", Rule(PodsRestart)),
    ("spec.config.bookie", "segment-bytes first-segment-bytes group-bytes max-entry-bytes \
      add-queue-bytes connection-add-bytes read-in-flight-bytes \
      control-queue index-cache-bytes first-touch-reads disk-read-only-percent disk-read-write-percent \
      disk-reserve-bytes disk-recovery-stop-percent recent-bytes scrub-interval-ms scrub-bytes-per-second \
      rewrite-live-percent rewrite-bytes-per-second sort-segments pack-entries reuse-segments \
      repair-bytes-per-second balance-bytes-per-second gc-pass-ms", Rule(PodsRestart)),
    ("spec.config.broker",
     "sqs-optional kafka-optional amqp-optional amqp-management-optional schema-registry-optional memory-bytes \
      produce-wait-ms stream-credit-bytes partition-credit-bytes max-copies ensemble-change-delay-ms \
      ensemble-change-delay-restart-ms roll-bytes roll-ms idle-close-ms time-settle-ms internal-partitions \
      group-lag-series group-zone-settle-ms compacted-ledger-bytes compaction-keys-bytes compaction-bytes-per-second \
      offload-bytes-per-second offload-cache-bytes offload-catalog-ms offload-deletion-lag-ms offload-max-wait-ms \
      offload-min-free-bytes takeover-concurrency console drain-deadline-ms connection-renewal-ms",
     Rule(PodsRestart)),
];
