//! What a member of the quorum is told.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use tidemill_runtime::defaults;

use crate::MetaStartError;

/// Configuration of one member. Keys are flat and kebab-case; an unknown key is an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct MetaConfig {
    /// Directory for the Raft log and snapshots. Default: `tidemill-data/meta`.
    pub data_dir: PathBuf,
    /// Address of the gRPC server. Port 0 picks a free port. Default: `127.0.0.1:7450`.
    pub listen: SocketAddr,
    /// The `host:port` that other processes connect to. Default: the bound address.
    pub advertise: Option<String>,
    /// Name in logs, metrics and status output. It does not identify the member's data. Default: `meta-0`.
    pub name: String,
    /// The machine that it runs on. It is used only for warnings. Default: the variable `NODE_NAME`.
    pub node: String,
    /// Failure zone. It is used only for warnings. Default: the variable `ZONE`, if `NODE_NAME` is set.
    pub zone: String,
    /// Time after which the session of a silent broker or bookie expires, in milliseconds. Default: 3000.
    pub session_ttl_ms: u64,
    /// Time between Raft heartbeats, in milliseconds. Default: 150.
    pub raft_heartbeat_ms: u64,
    /// Lower bound of the Raft election timeout, in milliseconds. Default: 500.
    pub raft_election_min_ms: u64,
    /// Upper bound of the Raft election timeout, in milliseconds. Default: 1000.
    pub raft_election_max_ms: u64,
    /// Time between updates of the quorum's clock, which retention uses, in milliseconds. Default: 10 seconds.
    pub tick_ms: u64,
    /// Raft log entries between two snapshots. Default: 20000.
    pub snapshot_every: u64,
    /// How long a returning broker must be live before it gets partitions, in milliseconds. Default: 2000.
    pub rebalance_after_ms: u64,
    /// A deleted topic is purged only after two clock updates past its deadline that are at least this far apart,
    /// in milliseconds. This guards against clock jumps. Default: 10 minutes.
    pub purge_wait_ms: u64,
    /// How long a bookie may be unreachable before it is declared lost and re-replicated, in milliseconds. It
    /// applies only if no other bookie is unreachable, or all of them share a node or zone. Default: 1 hour.
    pub lost_after_ms: u64,
    /// How long a partition's owner has to roll a ledger that is under-replicated or on a departing bookie before the
    /// auditor recovers it, and how long bookies must be up before replicas are moved to spread them, in milliseconds.
    /// Default: 1 minute.
    pub repair_grace_ms: u64,
    /// Concurrent repairs that copy to one bookie. Default: 16.
    pub repairs_per_bookie: usize,
    /// Time between comparisons of all replicas of each closed ledger, in milliseconds. Default: 7 days.
    pub compare_every_ms: u64,
    /// Whether closed ledgers move from the fullest to the emptiest bookies of a zone and pool. Default: true.
    pub balance: bool,
    /// The smallest difference between two bookies that starts such moves, in bytes. Default: 8 MiB.
    pub balance_min_bytes: u64,
    /// Whether backups and the bucket's catalogs omit the users' SQS secret keys and signing keys. Default: false.
    pub omit_keys_from_backups: bool,
}

fn ms(d: Duration) -> u64 {
    u64::try_from(d.as_millis()).unwrap_or(u64::MAX)
}

impl Default for MetaConfig {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::from("tidemill-data/meta"),
            listen: SocketAddr::from(([127, 0, 0, 1], defaults::PORT_GRPC)),
            advertise: None,
            name: "meta-0".to_owned(),
            node: String::new(),
            zone: String::new(),
            session_ttl_ms: ms(defaults::SESSION_TTL),
            raft_heartbeat_ms: ms(defaults::RAFT_HEARTBEAT),
            raft_election_min_ms: ms(defaults::RAFT_ELECTION_MIN),
            raft_election_max_ms: ms(defaults::RAFT_ELECTION_MAX),
            tick_ms: ms(defaults::QUORUM_TICK),
            snapshot_every: defaults::SNAPSHOT_EVERY,
            rebalance_after_ms: 2_000,
            purge_wait_ms: ms(defaults::PURGE_WAIT),
            lost_after_ms: ms(defaults::LOST_AFTER),
            repair_grace_ms: ms(defaults::REPAIR_GRACE),
            repairs_per_bookie: defaults::REPAIRS_PER_BOOKIE,
            compare_every_ms: ms(defaults::COMPARE_EVERY),
            balance: true,
            balance_min_bytes: defaults::BALANCE_MIN_BYTES,
            omit_keys_from_backups: false,
        }
    }
}

impl MetaConfig {
    /// Checks ranges and how the values fit together.
    ///
    /// # Errors
    /// [`MetaStartError::Config`] with the key and what is allowed.
    pub fn check(&self) -> Result<(), MetaStartError> {
        let refuse = |key, why: String| Err(MetaStartError::Config { key, why });
        if self.data_dir.as_os_str().is_empty() {
            return refuse("data-dir", "must not be empty".to_owned());
        }
        if !(1..=253).contains(&self.name.len()) {
            return refuse("name", "expected 1 to 253 bytes".to_owned());
        }
        for (key, value) in [("node", &self.node), ("zone", &self.zone)] {
            if value.len() > 253 {
                return refuse(key, "expected at most 253 bytes".to_owned());
            }
        }
        match &self.advertise {
            Some(a) if !is_address(a) => return refuse("advertise", format!("{a:?} is not host:port")),
            None if self.listen.ip().is_unspecified() => {
                return refuse(
                    "advertise",
                    format!(
                        "required, because other processes cannot connect to the listen address {}",
                        self.listen
                    ),
                );
            }
            _ => {}
        }
        if !(100..=600_000).contains(&self.session_ttl_ms) {
            return refuse("session-ttl-ms", "expected 100 to 600000".to_owned());
        }
        if self.raft_heartbeat_ms == 0
            || self.raft_heartbeat_ms.saturating_mul(2) > self.raft_election_min_ms
            || self.raft_election_min_ms >= self.raft_election_max_ms
        {
            return refuse(
                "raft-election-min-ms",
                "expected 0 < 2 * raft-heartbeat-ms <= raft-election-min-ms < raft-election-max-ms"
                    .to_owned(),
            );
        }
        for (key, value, min, max, note) in [
            ("tick-ms", self.tick_ms, 1, 600_000, ""),
            ("raft-election-max-ms", self.raft_election_max_ms, 1, 600_000, ""),
            ("rebalance-after-ms", self.rebalance_after_ms, 1, 600_000, ""),
            ("purge-wait-ms", self.purge_wait_ms, 1, 7 * 24 * 3_600_000, ""),
            ("lost-after-ms", self.lost_after_ms, 1_000, 30 * 24 * 3_600_000, " (30 days)"),
            ("repair-grace-ms", self.repair_grace_ms, 100, 3_600_000, ""),
            ("compare-every-ms", self.compare_every_ms, 1_000, 365 * 24 * 3_600_000, " (a year)"),
            ("repairs-per-bookie", self.repairs_per_bookie as u64, 1, 1_000, ""),
            ("snapshot-every", self.snapshot_every, 10, 10_000_000, ""),
        ] {
            if !(min..=max).contains(&value) {
                return refuse(key, format!("expected {min} to {max}{note}"));
            }
        }
        Ok(())
    }

    pub(crate) fn session_ttl(&self) -> Duration {
        Duration::from_millis(self.session_ttl_ms)
    }

    /// The longest election timeout, which is also the leader's lease.
    pub(crate) fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.raft_election_max_ms)
    }
}

/// Whether this looks like `host:port`.
pub(crate) fn is_address(text: &str) -> bool {
    text.len() <= 262
        && text.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty()
                && port.parse::<u16>().is_ok_and(|p| p != 0)
                && !host.contains(char::is_whitespace)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_bad_values_are_named() {
        MetaConfig::default().check().unwrap();
        let refused = |change: fn(&mut MetaConfig)| {
            let mut c = MetaConfig::default();
            change(&mut c);
            c.check().unwrap_err().to_string()
        };
        assert!(refused(|c| c.advertise = Some("meta-0".into())).contains("advertise"));
        assert!(refused(|c| c.listen = "0.0.0.0:0".parse().unwrap()).contains("advertise"));
        assert!(refused(|c| c.raft_heartbeat_ms = 400).contains("election"));
        assert!(refused(|c| c.zone = "z".repeat(254)).contains("zone"));
        assert!(refused(|c| c.session_ttl_ms = 1).contains("session-ttl-ms"));
    }
}
