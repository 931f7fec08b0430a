//! The table of every reason that a health check reports. The tables in `docs/ops/health.md` are generated from it.

use std::{fmt, time::Duration};

/// Whether a reason fails the check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Replicas are missing, or may be. It fails the check, although no request has to fail yet.
    Redundancy,
    /// Requests keep failing, or the bucket falls behind. It fails the check.
    Failure,
    /// A risk that does not fail the check.
    Warning,
}

impl Severity {
    /// `problem` or `warning`, as users see it.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Redundancy | Self::Failure => "problem",
            Self::Warning => "warning",
        }
    }
}

/// What is fixed for a reason.
#[derive(Clone, Copy, Debug)]
pub struct ReasonRow {
    /// One word for machines. A released name never changes.
    pub name: &'static str,
    /// Whether it fails the check.
    pub severity: Severity,
    /// How long a finding that may heal by itself must last. Any other counts at once.
    pub delay: Duration,
    /// The page that says what to do, from the top of the repository.
    pub runbook: &'static str,
    /// What it means, for the manual.
    pub meaning: &'static str,
}

macro_rules! reasons {
    ($($name:ident: $severity:ident, $seconds:literal, $runbook:literal, $meaning:literal;)+) => {
        /// Why a cluster is unhealthy or at risk.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum HealthReason {
            $(#[doc = $meaning] $name,)+
        }

        impl HealthReason {
            /// In the order of the table.
            pub const ALL: &'static [Self] = &[$(Self::$name),+];

            /// Its row of the table.
            #[must_use]
            pub const fn row(self) -> ReasonRow {
                match self {
                    $(Self::$name => ReasonRow {
                        name: stringify!($name),
                        severity: Severity::$severity,
                        delay: Duration::from_secs($seconds),
                        runbook: $runbook,
                        meaning: $meaning,
                    },)+
                }
            }
        }
    };
}

// Name: severity, delay in seconds, runbook, meaning. Failovers and restarts cause failures of less than 10 seconds, and
// repairs of less than 15.
reasons! {
    ReducedRedundancy: Redundancy, 15, "docs/ops/kubernetes/replace-a-disk.md",
        "A bookie or quorum member is down, a bookie is not writable, or replicas are missing or differ.";
    RedundancyUnknown: Redundancy, 0, "docs/ops/kubernetes/replace-a-disk.md",
        "A bookie or the quorum's leader does not respond to the check, so replicas may be missing.";
    DiskStalled: Failure, 0, "docs/ops/slow-writes.md#a-disk-hangs",
        "A disk of a bookie or quorum member hangs, or has hung recently. It takes up to 30 seconds to notice.";
    DataDamaged: Failure, 0, "docs/ops/kubernetes/replace-a-disk.md#data-is-damaged",
        "A bookie has damaged entries that await repair, or a segment with damaged metadata that it cannot rebuild.";
    NotEnoughBookies: Failure, 0, "docs/ops/kubernetes/replace-a-disk.md",
        "Fewer bookies are writable than a topic's ack quorum, or a restored cluster has fewer than a topic has replicas.";
    DiskFull: Failure, 0, "docs/ops/full-disks.md", "Full disks stop producers.";
    NoHeadroom: Failure, 0, "docs/ops/full-disks.md#without-headroom",
        "The disks are so full that commits and acknowledgements fail too.";
    NoOwner: Failure, 10, "docs/ops/kubernetes/replace-a-disk.md", "No broker serves a partition.";
    QuorumUnavailable: Failure, 0, "docs/ops/kubernetes/replace-a-disk.md",
        "A broker gets no response from the metadata quorum.";
    BrokerUnreachable: Failure, 10, "docs/ops/slow-writes.md#a-broken-link",
        "A broker gets no response from another broker, or reaches it only through a third.";
    BookiesUnreachable: Failure, 10, "docs/ops/slow-writes.md#a-broken-link",
        "A broker cannot connect to enough running bookies. Its partitions move if another broker can.";
    BrokerStalled: Failure, 10, "docs/ops/slow-writes.md#lost-packets",
        "A broker is connected to the bookies, but cannot finish writes that other brokers can. Its partitions move.";
    BookieStalled: Failure, 10, "docs/ops/slow-writes.md#lost-packets",
        "A bookie confirms none of a broker's writes while other bookies do, and has not reported a hung disk.";
    BrokerIsolated: Failure, 0, "docs/ops/slow-writes.md#a-broken-link",
        "A broker is cut off from the quorum, and refuses its clients. If nobody reaches it, it looks stopped and is not reported.";
    TakeoverStalled: Failure, 10, "docs/ops/kubernetes/replace-a-disk.md#more-copies-are-lost-than-allowed",
        "A partition's new owner cannot open it.";
    WritesStalled: Failure, 10, "docs/ops/slow-writes.md", "Records are waiting, and the bookies confirm none.";
    SlowWrites: Failure, 20, "docs/ops/slow-writes.md#all-writes-are-slow",
        "The bookies need more than two seconds for every write of a broker, or to a partition.";
    ReadsFailing: Failure, 10, "docs/ops/kubernetes/replace-a-disk.md#records-cannot-be-read",
        "Records cannot be read from the bookies or the bucket.";
    DeadLettersStuck: Failure, 0, "docs/guides/stuck-applications.md#dead-letters-and-routes",
        "A queue's dead-letter destination is missing or keeps refusing messages.";
    RoutesStopped: Failure, 0, "docs/guides/stuck-applications.md#dead-letters-and-routes", "A revoked grant has stopped a route.";
    CompactionFailing: Failure, 10, "docs/ops/clocks-and-certificates.md#a-background-task-fails", "A partition cannot be compacted.";
    CoordinatorUnavailable: Failure, 10, "docs/guides/stuck-applications.md#a-consumer-gets-nothing",
        "A coordinator of groups, transactions or queues is not serving.";
    ListenersNotAdvertised: Failure, 10, "docs/ops/clocks-and-certificates.md#a-background-task-fails",
        "A broker cannot register its address, so Kafka clients cannot find it.";
    MirrorSourceUnreachable: Failure, 10, "docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped",
        "A mirror cannot reach its source. A source that hangs takes a minute to notice.";
    MirrorSourceTooOld: Failure, 10, "docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped",
        "A mirror's source runs a version that it cannot copy from.";
    MirrorCopyFailing: Failure, 10, "docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped",
        "A mirror cannot copy a partition or a schema.";
    MirrorTopicStopped: Failure, 10, "docs/guides/stuck-applications.md#a-mirror-is-behind-or-has-stopped",
        "A mirror does not copy one of its topics.";
    BackgroundTaskFailing: Failure, 10, "docs/ops/clocks-and-certificates.md#a-background-task-fails",
        "Every round of a broker's background task has failed for about half a minute.";
    Rebuilding: Failure, 0, "docs/ops/restore.md#2-wait-for-the-rebuild",
        "A restore of the quorum is unfinished.";
    RebuildWaiting: Failure, 0, "docs/ops/restore.md#2-wait-for-the-rebuild",
        "A restore of the quorum lacks bookies.";
    OrphanedLedgers: Failure, 0, "docs/ops/restore.md#3-adopt-or-discard-orphaned-ledgers",
        "A restore of the quorum has left ledgers without a partition.";
    RestorePending: Failure, 10, "docs/ops/restore.md#what-comes-back",
        "After a restore, groups are still waiting for their offsets.";
    StoredTimeAhead: Failure, 10, "docs/ops/clocks-and-certificates.md#the-stored-time-is-ahead",
        "The time that the cluster has stored is more than a minute ahead of its clocks, so retention is paused.";
    IssuerUnavailable: Failure, 10, "docs/ops/clocks-and-certificates.md#a-certificate-or-token-is-rejected",
        "A broker has no keys of a token issuer, so it cannot verify its tokens.";
    AccessDenied: Failure, 0, "docs/ops/bucket-fails.md", "The bucket refuses a broker's credentials.";
    BucketNotFound: Failure, 0, "docs/ops/bucket-fails.md", "The bucket or its prefix does not exist.";
    Unreachable: Failure, 0, "docs/ops/bucket-fails.md",
        "A broker's last check of the bucket failed for another reason. It takes up to 75 seconds to notice.";
    PrefixInUse: Failure, 0, "docs/ops/bucket-fails.md",
        "Another cluster, or a copy of this one, writes to the bucket's prefix.";
    UploadsFailing: Failure, 10, "docs/ops/bucket-fails.md", "A partition's uploads fail.";
    RecoveryPointStalled: Failure, 0, "docs/ops/bucket-fails.md",
        "The recovery point is 15 minutes overdue, so a restore would lose more records.";
    BucketNotConfigured: Failure, 0, "docs/ops/bucket-fails.md", "A broker runs without the cluster's bucket.";
    BucketMismatch: Failure, 0, "docs/ops/bucket-fails.md", "Two brokers run with different buckets.";

    SlowBookie: Warning, 0, "docs/ops/slow-writes.md#a-bookie-is-slow",
        "A bookie has confirmed writes far more slowly than the others of its pool for half a minute.";
    DiskFilling: Warning, 0, "docs/ops/full-disks.md",
        "A member uses 80% of its disk, or a bookie can fill only 15% more of it before it refuses records.";
    NearLimit: Warning, 0, "docs/ops/health.md#limits", "80% of a limit is in use.";
    GroupNearRetention: Warning, 0, "docs/guides/stuck-applications.md#retention-overtakes-a-group",
        "Records that a consumer group has not read have used 80% of their retention time or size.";
    GroupLostRecords: Warning, 0, "docs/guides/stuck-applications.md#retention-overtakes-a-group",
        "Records were deleted before a consumer group read them, and the group has not continued since.";
    GroupWaitsAtMarks: Warning, 60, "docs/guides/stuck-applications.md#a-group-waits-after-partitions-were-added",
        "A topic has grown, and a consumer group gets no newer records until it has finished the older ones of every partition.";
    NodeHoldsAckQuorum: Warning, 0, "docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum",
        "One node holds an ack quorum of bookies, so losing it can lose records.";
    ZoneHoldsAckQuorum: Warning, 0, "docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum",
        "One zone holds an ack quorum of bookies, so losing it can lose records.";
    NodeHoldsMetadataQuorum: Warning, 0, "docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum",
        "One node holds most of the metadata quorum, so losing it stops the cluster.";
    ZoneHoldsMetadataQuorum: Warning, 0, "docs/ops/kubernetes/conditions.md#one-node-or-zone-holds-a-quorum",
        "One zone holds most of the metadata quorum, so losing it stops the cluster.";
    ClockSkew: Warning, 0, "docs/ops/clocks-and-certificates.md#a-clock-is-wrong",
        "A member's clock differs from the cluster's time.";
    LogBehind: Warning, 0, "docs/ops/clocks-and-certificates.md#a-log-is-behind",
        "A member cannot write its log or its audit file fast enough.";
    ErasureOverdue: Warning, 10, "docs/ops/clocks-and-certificates.md#erasure-is-overdue",
        "A broker or bookie has kept deleted records for more than its half of the erasure time.";
    OpenByDefault: Warning, 0, "docs/guides/security.md#a-cluster-that-is-open-by-default",
        "Anybody who can connect has full access, and nobody has asked for that.";
    RestoreHold: Warning, 0, "docs/ops/restore.md#confirm-the-settings",
        "After a restore, the settings of some topics, queues or groups delete nothing yet.";
    WaitingForBucket: Warning, 0, "docs/ops/bucket-fails.md",
        "A restored cluster only reads the bucket until its former writer has stopped, by default for 35 seconds.";
    Drill: Warning, 0, "docs/ops/restore.md#rehearse",
        "The cluster was restored as a drill, and writes nothing outside its own disks.";
    HealthUnknown: Warning, 0, "docs/ops/slow-writes.md#a-broken-link",
        "A part of the check got no response, so other warnings may be missing.";
}

impl HealthReason {
    /// `None` for a reason of a later version.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.name() == name)
    }

    /// Its name on the wire, in JSON and in conditions.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.row().name
    }
}

impl fmt::Display for HealthReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A reason that another process has reported. That process may run another release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReportedReason {
    /// A reason of this release.
    Known(HealthReason),
    /// The name of any other reason, which is shown and passed on unchanged.
    Unknown(String),
}

impl ReportedReason {
    /// The name that was reported.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Known(reason) => reason.name(),
            Self::Unknown(name) => name,
        }
    }

    /// Whether it is one of `reasons`.
    #[must_use]
    pub fn is_any_of(&self, reasons: &[HealthReason]) -> bool {
        matches!(self, Self::Known(reason) if reasons.contains(reason))
    }
}

impl From<HealthReason> for ReportedReason {
    fn from(reason: HealthReason) -> Self {
        Self::Known(reason)
    }
}

impl From<&str> for ReportedReason {
    fn from(name: &str) -> Self {
        HealthReason::named(name).map_or_else(|| Self::Unknown(name.to_owned()), Self::Known)
    }
}

impl PartialEq<HealthReason> for ReportedReason {
    fn eq(&self, other: &HealthReason) -> bool {
        matches!(self, Self::Known(reason) if reason == other)
    }
}

impl fmt::Display for ReportedReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_survives_whether_it_is_known_or_not() {
        for &reason in HealthReason::ALL {
            assert_eq!(ReportedReason::from(reason.name()), reason);
        }
        let later = ReportedReason::from("NodeHoldsEverything");
        assert_eq!(later.to_string(), "NodeHoldsEverything");
        assert!(!later.is_any_of(HealthReason::ALL));
    }
}
