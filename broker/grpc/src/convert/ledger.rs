//! Ledgers for people.

use tidemill_broker_core::api::{BookieUsage, LedgerInfo};
use tidemill_ledger::Holds;
use tidemill_proto::v1;
use tidemill_types::{BookieId, LedgerRecord, LedgerState};

use super::member;

/// Ranges of missing entries that are told of one copy.
const MAX_RANGES: usize = 1_000;

pub(crate) fn to_proto(info: &LedgerInfo) -> v1::Ledger {
    let r = &info.record;
    let name = |b: &BookieId| info.bookie_names.get(b).cloned().unwrap_or_default();
    v1::Ledger {
        id: r.id.0,
        topic: info.topic.clone(),
        partition: r.partition.index,
        epoch: r.epoch.0,
        state: state(r.state).to_owned(),
        ack_quorum: r.ack_quorum.into(),
        last_entry: r.last_entry.map(|e| e.0),
        length: r.length,
        records: r.records,
        fragments: r
            .fragments
            .iter()
            .map(|f| v1::LedgerFragment {
                first_entry: f.first_entry.0,
                ensemble: f.ensemble.iter().map(ToString::to_string).collect(),
                names: f.ensemble.iter().map(name).collect(),
                under: f.under.iter().flat_map(|u| [u.first.0, u.last.0]).collect(),
            })
            .collect(),
        unchecked: r.unchecked,
        created_ms: r.created_ms,
        version: r.version.0,
        base_offset: info.base_offset.map_or(-1, |b| b.0),
        repair: r.repair.as_ref().map(|p| v1::Repair {
            target: p.target.to_string(),
            worker: p.worker.to_string(),
            since_ms: p.since_ms,
        }),
        copies: info.replicas.iter().map(|(b, holds)| copy(*b, name(b), holds)).collect(),
    }
}

/// What a member holds of a ledger.
fn copy(bookie: BookieId, name: String, holds: &Holds) -> v1::LedgerCopy {
    let (state, missing) = match holds {
        Holds::Whole => ("whole", &[][..]),
        Holds::Lacks(missing) => ("lacks", &missing[..]),
        Holds::Damaged(missing) => ("damaged", &missing[..]),
        Holds::Unknown => ("unknown", &[][..]),
    };
    // Every other entry may be missing: who needs the whole list asks the bookie.
    let missing = missing.iter().take(MAX_RANGES).flat_map(|r| [r.first.0, r.last.0]).collect();
    v1::LedgerCopy { bookie: bookie.to_string(), name, state: state.to_owned(), missing }
}

pub(crate) fn bookie_usage(u: BookieUsage) -> v1::BookieNeeds {
    let need = |(r, topic): (LedgerRecord, String)| {
        let why = if r.repair.is_some() { "repairing" } else { state(r.state) };
        v1::BookieNeed { ledger: r.id.0, topic, partition: r.partition.index, why: why.to_owned() }
    };
    v1::BookieNeeds {
        member: Some(member::to_proto(&u.bookie, u.ledgers)),
        named: u.references,
        ledgers: u.ledgers,
        bytes: u.bytes,
        drain: u.drain.map(member::drain),
        needs: u.examples.into_iter().map(need).collect(),
    }
}

fn state(s: LedgerState) -> &'static str {
    match s {
        LedgerState::Open => "open",
        LedgerState::InRecovery => "in_recovery",
        LedgerState::Closed => "closed",
    }
}
