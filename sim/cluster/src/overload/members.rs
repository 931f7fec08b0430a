//! What the overload scenario reads from the members' metrics.

use crate::hosts::{Host, Role};

/// The pools that hold work in progress. A full cache is normal.
const WORK_POOLS: [&str; 5] = ["publishing", "stream_credit", "writes", "requests", "catch_up"];

/// All hosts of the cluster.
pub(super) struct Members(pub(super) Vec<Host>);

impl Members {
    /// The member that leads the quorum.
    pub(super) fn leader(&self) -> Option<&str> {
        self.0.iter().find(|host| host.role == Role::Meta && host.leads()).map(|host| host.name.as_str())
    }

    /// The brokers and bookies whose running process has lost a session.
    pub(super) fn evicted(&self) -> Vec<&str> {
        let has_lost = |host: &&Host| match host.role {
            Role::Meta => false,
            Role::Bookie => sum(&host.metrics(), "tidemill_bookie_sessions_lost", "") > 0,
            Role::Broker => sum(&host.metrics(), "tidemill_broker_sessions_lost", "") > 0,
        };
        self.0.iter().filter(has_lost).map(|host| host.name.as_str()).collect()
    }

    /// The value of a metric of one host.
    pub(super) fn metric(&self, host: &str, name: &str) -> u64 {
        self.0.iter().filter(|h| h.name == host).map(|h| sum(&h.metrics(), name, "")).sum()
    }

    /// A broker and one of its pools that has less than a sixteenth left.
    pub(super) fn full_pool(&self) -> Option<(&str, &'static str)> {
        self.0.iter().filter(|host| host.role == Role::Broker).find_map(|host| {
            let text = host.metrics();
            let pool = WORK_POOLS.into_iter().find(|pool| {
                let label = format!("pool=\"{pool}\"");
                let capacity = sum(&text, "tidemill_broker_memory_capacity_bytes", &label);
                sum(&text, "tidemill_broker_memory_used_bytes", &label) > capacity - capacity / 16
            })?;
            Some((host.name.as_str(), pool))
        })
    }
}

/// The sum of the series that begin with `name` and contain `label`.
fn sum(metrics: &str, name: &str, label: &str) -> u64 {
    let series = metrics.lines().filter(|line| line.starts_with(name) && line.contains(label));
    series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}
