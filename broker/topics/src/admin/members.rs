//! Members, their drains and the repairs, as administrators see them.

use tidemill_broker_base::names::address;
use tidemill_proto::{meta, v1};
use tidemill_types::{BookieState, Member, MemberRole};

/// `load` counts the partitions of a broker, or the ledgers of a bookie.
pub fn member(m: &Member, load: u64) -> v1::Member {
    v1::Member {
        id: m.id.to_string(),
        role: role(m.role).to_owned(),
        name: m.name.clone(),
        address: address(&m.endpoint),
        zone: m.zone.clone(),
        node: m.node.clone(),
        state: state(m.state).to_owned(),
        live: m.session.is_some(),
        stalled: m.stalled,
        free_bytes: m.free_bytes,
        load,
    }
}

pub(super) fn repair(r: meta::RepairStatus) -> v1::RepairStatus {
    v1::RepairStatus {
        ledgers: r.ledgers,
        oldest_ms: r.oldest_ms,
        waiting_ms: r.waiting_ms,
        bytes: r.bytes,
        in_progress: r.in_progress,
        eta_ms: r.eta_ms,
        stuck: r.stuck,
        unlinked: r.unlinked,
        divergent: r.divergent,
    }
}

pub(super) fn drain(d: meta::DrainStatus) -> v1::DrainStatus {
    v1::DrainStatus {
        bookie: uuid::Uuid::from_slice(&d.bookie).map(|id| id.to_string()).unwrap_or_default(),
        name: d.name,
        draining: d.draining,
        ledgers: d.ledgers,
        remaining_bytes: d.remaining_bytes,
        offloaded_bytes: d.offloaded_bytes,
        moved_bytes: d.moved_bytes,
        remaining_ms: d.remaining_ms,
        bytes_per_second: d.bytes_per_second,
        measured: d.measured,
        stalled: d.stalled,
        stored_bytes: d.stored_bytes,
        missing_bytes: d.missing_bytes,
        paused: d.paused,
    }
}

fn role(r: MemberRole) -> &'static str {
    match r {
        MemberRole::Meta => "meta",
        MemberRole::Bookie => "bookie",
        MemberRole::Broker => "broker",
    }
}

fn state(s: BookieState) -> &'static str {
    match s {
        BookieState::Rw => "rw",
        BookieState::Ro => "ro",
        BookieState::Limbo => "limbo",
        BookieState::Draining => "draining",
        BookieState::Lost => "lost",
        BookieState::Retired => "retired",
    }
}
