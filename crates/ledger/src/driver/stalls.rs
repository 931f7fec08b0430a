//! Samples the progress of writes for `core::stalls`, and keeps new ledgers off the bookies that are stalled.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_types::{BookieId, BookieState, Replication};

use super::{link::Link, probe, shared::Shared, slow};
use crate::{
    BookieInfo, BookieTable,
    core::{
        health::{self, Reach, Reason, Verdict},
        path::{PROBE_TIMEOUT, SHORT_PROBE},
        stalls::{LinkSample, MemberSample},
    },
};

const INTERVAL: Duration = Duration::from_secs(1);

/// What the health task remembers between samples.
#[derive(Default)]
pub(super) struct Sampler {
    due: Duration,
    /// The number of adds that all links had taken at the last sample.
    adds: u64,
}

impl Sampler {
    /// Takes a sample if one is due, and passes the result to the links.
    pub(super) fn sample(&mut self, shared: &Arc<Shared>) {
        let now = shared.now();
        if now < self.due {
            return;
        }
        self.due = now + INTERVAL;
        let (table, links) = (shared.table(), shared.links());
        let samples: Vec<_> = links.iter().map(|link| sample_link(link, &table, now)).collect();
        let adds: u64 = links.iter().map(|link| link.adds()).sum();
        // An idle process visits none of its writers.
        let may_wait = std::mem::replace(&mut self.adds, adds) != adds || shared.stalls.lock().is_waiting();
        let members = if may_wait { sample_members(shared) } else { Vec::new() };
        let (found, stalled, due) = {
            let mut stalls = shared.stalls.lock();
            (stalls.step(&samples, &members, now), stalls.stalled(), stalls.take_due())
        };
        for bookie in found {
            tracing::warn!(%bookie, "a bookie does not confirm writes while others do; replacing it");
        }
        for link in &links {
            link.hear(health::Input::Stalled(stalled.contains(&link.bookie)), now);
        }
        for bookie in due {
            tokio::spawn(probe_avoided(shared.clone(), bookie));
        }
        let mut writes = Vec::new();
        for (link, sample) in links.iter().zip(&samples) {
            writes.push((link.bookie, (!sample.is_excused).then_some(link.take_writes(now))));
        }
        slow::sample(shared, &table, &writes, &stalled);
    }
}

fn sample_link(link: &Link, table: &BookieTable, now: Duration) -> LinkSample {
    let info = table.get(link.bookie);
    let refuses_adds =
        matches!(link.verdict(now), Verdict::Change(Reason::ReadOnly | Reason::Lost | Reason::Retired));
    LinkSample {
        bookie: link.bookie,
        confirmations: link.confirmations.load(Ordering::Relaxed),
        owes_response: !link.is_idle(),
        // A connection that loses large packets breaks again and again, so a short absence is no excuse.
        is_excused: refuses_adds
            || link.away_for(now) >= Reach::UNREACHABLE_AFTER
            || info.is_none_or(|b| b.restarting),
        is_live: info.is_some_and(|b| b.live),
    }
}

fn sample_members(shared: &Shared) -> Vec<MemberSample> {
    let mut samples = Vec::new();
    for writer in shared.writers() {
        let inner = writer.inner.lock();
        let core = &inner.core;
        // A member that is leaving is sent nothing, so it cannot confirm.
        if core.is_stopped() || core.is_changing() || core.unacknowledged().all(|(_, bytes)| bytes == 0) {
            continue;
        }
        samples.extend(core.unacknowledged().map(|(bookie, bytes)| MemberSample {
            ledger: writer.ledger,
            bookie,
            first_awaited: if bytes == 0 { None } else { core.first_awaited(bookie) },
            next_entry: core.next_entry(),
        }));
    }
    samples
}

async fn probe_avoided(shared: Arc<Shared>, bookie: BookieId) {
    let path = probe::run(&shared, bookie, SHORT_PROBE, PROBE_TIMEOUT).await;
    if shared.stalls.lock().probed(bookie, path) {
        tracing::info!(%bookie, "a bookie that was stalled is in use again");
    }
}

impl Shared {
    /// See [`super::LedgerClient::without_stalled`].
    pub(super) fn without_stalled(&self, table: Arc<BookieTable>, wanted: Replication) -> Arc<BookieTable> {
        let (avoided, stalled) = {
            let stalls = self.stalls.lock();
            (stalls.avoided(), stalls.stalled())
        };
        for (unwanted, needed) in [(avoided, wanted.copies), (stalled, wanted.ack_quorum)] {
            let is_left = |b: &&BookieInfo| b.live && b.state == BookieState::Rw && !unwanted.contains(&b.id);
            if !unwanted.is_empty() && table.iter().filter(is_left).count() >= usize::from(needed) {
                return Arc::new(BookieTable::clone(&table).with_down(&unwanted));
            }
        }
        table
    }

    /// Whether `bookie` is known not to work, and an ack quorum of others does.
    pub(super) fn is_dispensable(&self, bookie: BookieId, ack_quorum: u8) -> bool {
        let (table, stalled) = (self.table(), self.stalls.lock().stalled());
        let works = |b: &BookieInfo| b.live && !stalled.contains(&b.id);
        !table.get(bookie).is_some_and(works)
            && table.iter().filter(|b| works(b) && b.state == BookieState::Rw).count()
                >= usize::from(ack_quorum)
    }
}
