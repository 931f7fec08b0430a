//! Figures of one member.

use std::sync::{Arc, Weak};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::Counter, gauge::ConstGauge},
    registry::Registry,
};

use openraft::async_runtime::WatchReceiver;
use tidemill_placement::Domain;
use tidemill_types::{BookieState, MemberRole};

use crate::node::Node;

/// Counters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    pub(crate) proposals: Counter,
    pub(crate) reads: Counter,
    pub(crate) renewals: Counter,
    pub(crate) expiries: Counter,
    pub(crate) brokers_gone: Counter,
    pub(crate) not_leader: Counter,
    pub(crate) overloaded: Counter,
    pub(crate) audits: Counter,
    pub(crate) audit_looks: Counter,
    pub(crate) audit_recoveries: Counter,
    pub(crate) audit_compared: Counter,
    pub(crate) audit_copies: Counter,
    pub(crate) audit_divergent: Counter,
}

impl Counters {
    pub(crate) fn register(&self, r: &mut Registry) {
        for (name, help, counter) in [
            ("proposals", "Client commands applied", &self.proposals),
            ("reads", "Linearizable reads served", &self.reads),
            ("renewals", "Session renewals served", &self.renewals),
            ("expiries", "Session expiries proposed", &self.expiries),
            (
                "brokers_gone",
                "Brokers whose partitions moved before their session ended, because their process was gone",
                &self.brokers_gone,
            ),
            ("not_leader", "Requests redirected to the leader", &self.not_leader),
            (
                "overloaded",
                "Proposals and watches rejected because too many were in progress",
                &self.overloaded,
            ),
            (
                "audit_compared",
                "Closed ledgers whose replicas were compared and are identical",
                &self.audit_compared,
            ),
            ("audit_copies", "Entry replicas compared", &self.audit_copies),
            ("audit_divergent", "Ledgers found to have replicas that differ", &self.audit_divergent),
            ("audits", "Auditor passes", &self.audits),
            ("audit_looks", "Ledgers whose bookies were asked which entries they store", &self.audit_looks),
            (
                "audit_recoveries",
                "Ledgers recovered because their owner did not roll them in time",
                &self.audit_recoveries,
            ),
        ] {
            r.register(name, help, counter.clone());
        }
    }
}

/// Gauges, read when they are asked for.
#[derive(Debug)]
pub(crate) struct Gauges(pub(crate) Weak<Node>);

impl Collector for Gauges {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let Some(node) = self.0.upgrade() else { return Ok(()) };
        for (name, help, value) in gauges(&node).into_iter().chain(node.watchdog.gauges()) {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(out.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        crate::drain_gauges::encode(&node.duties.placement.status().unwrap_or_default().drains, &mut out)?;
        let help =
            "How far a member's clock is ahead of the cluster's time, negative if it is behind (leader only)";
        let mut family = out.encode_descriptor("clock_offset_seconds", help, None, MetricType::Gauge)?;
        for offset in node.duties.time.offsets(&node) {
            let labels = [("peer_role", offset.role), ("peer", &offset.name)];
            ConstGauge::new(offset.ahead_ms / 1_000).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

fn gauges(node: &Arc<Node>) -> Vec<(&'static str, &'static str, u64)> {
    let m = node.raft.metrics().borrow_watched().clone();
    let state = node.machine.state();
    let audit = node.duties.audited().unwrap_or_default();
    let oldest = audit.waiting_ms.unwrap_or(0) / 1_000;
    let bookies = |wanted| {
        let all = state.members().filter(|m| m.role == MemberRole::Bookie);
        all.filter(|m| m.state == wanted).count() as u64
    };
    let index = |id: Option<crate::types::LogId>| id.map_or(0, |i| i.index);
    let [nodes, zones] = Domain::ALL.map(|domain| node.duties.warnings.lock().counts(domain));
    vec![
        ("term", "Raft term", m.current_term),
        (
            "leads",
            "1 while this member is the leader",
            u64::from(m.state.is_leader() && !node.has_lost_the_lead()),
        ),
        ("last_log", "Index of the last log entry", m.last_log_index.unwrap_or(0)),
        ("applied", "Index of the last applied entry", index(m.last_applied)),
        ("snapshot_index", "Index of the last snapshot", index(m.snapshot)),
        ("voters", "Voting members of the quorum", m.membership_config.voter_ids().count() as u64),
        ("sessions", "Live sessions", state.sessions().count() as u64),
        ("sessions_kept", "Sessions that this member tracks as the leader", node.duties.sessions() as u64),
        (
            "brokers_attending",
            "Brokers with an open liveness stream to this member as the leader",
            node.duties.attending() as u64,
        ),
        ("partitions", "Partitions", state.partitions().count() as u64),
        ("repair_ledgers", "Ledgers that are under-replicated or need checking (leader only)", audit.ledgers),
        ("repair_bytes", "Upper bound of the payload bytes to re-replicate (leader only)", audit.bytes),
        (
            "repair_oldest_seconds",
            "How long the oldest under-replicated ledger has waited (leader only)",
            oldest,
        ),
        ("repairs_in_progress", "Repairs in progress (leader only)", audit.in_progress.into()),
        (
            "repair_eta_seconds",
            "Estimated time until re-replication ends at the recent rate, 0 if unknown (leader only)",
            u64::try_from(audit.eta_ms).unwrap_or(0).div_ceil(1_000),
        ),
        (
            "balance_moves",
            "Replicas that are moving to balance the bookies (leader only)",
            node.duties.placement.status().map_or(0, |status| status.moves.len() as u64),
        ),
        ("repair_stuck", "Ledgers that cannot be repaired at present (leader only)", audit.stuck),
        ("ledgers_unlinked", "Orphaned ledgers that are being removed (leader only)", audit.unlinked),
        (
            "ledgers_divergent",
            "Ledgers with replicas that differ (leader only); alert on any",
            audit.divergent,
        ),
        ("nodes_holding_ack_quorum", "Nodes that hold an ack quorum of bookies (leader only)", nodes[0]),
        ("zones_holding_ack_quorum", "Zones that hold an ack quorum of bookies (leader only)", zones[0]),
        (
            "nodes_holding_metadata_quorum",
            "Nodes that hold most of the metadata quorum (leader only)",
            nodes[1],
        ),
        (
            "zones_holding_metadata_quorum",
            "Zones that hold most of the metadata quorum (leader only)",
            zones[1],
        ),
        ("bookies_read_only", "Read-only bookies", bookies(BookieState::Ro)),
        ("bookies_limbo", "Bookies that may have lost data (limbo)", bookies(BookieState::Limbo)),
        ("bookies_draining", "Bookies that are draining", bookies(BookieState::Draining)),
        ("bookies_lost", "Bookies that are declared lost and not retired yet", bookies(BookieState::Lost)),
        (
            "bookies_stalled",
            "Bookies that get no new ledgers because a disk hangs",
            state.members().filter(|m| m.stalled).count() as u64,
        ),
        ("log_cache_bytes", "Payload bytes of the Raft log held in memory", node.log.cached_bytes() as u64),
        ("snapshot_bytes", "Bytes of the last snapshot", node.store.snapshot_bytes()),
    ]
}
