//! `tidemill meta`.

use tidemill_cli_common::error::{CliError, start_failed};
use tidemill_meta::{MetaConfig, MetaHandle, MetaStartError};
use tidemill_runtime::{Metrics, Supervisor};

use super::{predecessor, role::Role};

/// A member of the metadata quorum.
pub(crate) struct Meta;

impl Role for Meta {
    type Config = MetaConfig;
    type Handle = MetaHandle;
    const NAME: &'static str = "meta";
    const KEYS: &'static [(&'static str, &'static str)] = &[
        ("data-dir", "Directory for the Raft log and snapshots"),
        ("listen", "Listen address of the gRPC server"),
        ("advertise", "Address that other members connect to [default: the listen address]"),
        ("name", "Display name, such as meta-0"),
        ("node", "Machine that it runs on, used for warnings [default: $NODE_NAME]"),
        ("zone", "Failure zone, used for warnings [default: $ZONE if NODE_NAME is set]"),
        ("session-ttl-ms", "How long a broker's or bookie's session lasts without renewal"),
        ("raft-heartbeat-ms", "Interval between Raft heartbeats"),
        ("raft-election-min-ms", "Minimum Raft election timeout"),
        ("raft-election-max-ms", "Maximum Raft election timeout"),
        ("tick-ms", "Interval at which the quorum's clock advances"),
        ("snapshot-every", "Number of log entries between snapshots"),
        ("rebalance-after-ms", "How long a returning broker must be live before partitions move back"),
        (
            "lost-after-ms",
            "How long a bookie can be down or stalled before it is declared lost; applies to one bookie, node or zone at a time",
        ),
        (
            "repair-grace-ms",
            "How long a broker has to roll an open ledger that is under-replicated or on a departing bookie before it is fenced and recovered",
        ),
        ("compare-every-ms", "Interval between comparisons of each closed ledger's replicas"),
        ("repairs-per-bookie", "Maximum number of concurrent repairs per bookie"),
        ("balance", "Move stored data from the fullest to the emptiest bookies of each zone and pool"),
        ("balance-min-bytes", "Smallest difference between two bookies that starts balancing"),
        (
            "omit-keys-from-backups",
            "Omit SQS secret keys and the keys that sign receipts from backups and the bucket; give all members the same value",
        ),
        (
            "purge-wait-ms",
            "How long the quorum's clock must be past a deleted topic's deadline before the topic is purged",
        ),
    ];

    fn locate(defaults: &mut MetaConfig, node: String, zone: String) {
        (defaults.node, defaults.zone) = (node, zone);
    }

    fn check(config: &MetaConfig) -> Result<(), CliError> {
        config.check().map_err(|e| start_failed(Self::NAME, &e.to_string(), e.code()))
    }

    async fn start(config: MetaConfig, sup: &Supervisor, metrics: &Metrics) -> Result<MetaHandle, CliError> {
        let start = || tidemill_meta::start(config.clone(), sup, metrics);
        predecessor::after(sup, Self::NAME, start, |e| matches!(e, MetaStartError::Locked { .. }))
            .await
            .map_err(|e| start_failed(Self::NAME, &e.to_string(), e.code()))
    }

    async fn stop(handle: MetaHandle) {
        handle.stop().await;
    }

    fn describe(handle: &MetaHandle) -> String {
        format!("meta on {}", handle.addr())
    }
}
