//! Probes this broker's paths to the bookies, and compares them with those of other brokers.

use std::{sync::atomic::Ordering, time::Duration};

use futures::future::join_all;
use tidemill_ledger::core::path::{FULL_PROBE, PROBE_TIMEOUT, PROMPT, Path, SHORT_PROBE};
use tidemill_runtime::background::Next;
use tidemill_types::{BookieId, BookieState};
use tokio::time::Instant;

use super::{
    Availability,
    blame::{Blame, Evidence, Round},
};
use crate::error::RequestError;

/// The time from the start of one round to the start of the next.
pub(super) const PATH_INTERVAL: Duration = Duration::from_secs(5);
/// A round probes at most this many bookies, which is more than any ack quorum.
const MAX_BOOKIES: usize = 8;
/// How many other brokers are asked to probe the same bookies.
const MAX_PEERS: usize = 3;

/// What one round leaves to the next.
#[derive(Debug, Default)]
pub(super) struct Paths {
    blame: Blame,
    /// The bookies whose last probe was not prompt.
    suspects: Vec<BookieId>,
    /// Counts the rounds, so that the other bookies take turns.
    turn: usize,
}

impl Availability {
    pub(super) async fn check_paths(&self, paths: &mut Paths) -> Next {
        let began = Instant::now();
        let peers = self.metadata.next_brokers(MAX_PEERS);
        if peers.is_empty() {
            *paths = Paths::default();
        } else {
            let round = self.compare_paths(paths, &peers).await;
            paths.blame.step(round);
        }
        let is_stalled = paths.blame.is_stalled();
        match (self.is_stalled.swap(is_stalled, Ordering::Relaxed), is_stalled) {
            (false, true) => tracing::warn!("writes to the bookies do not finish; giving the partitions up"),
            (true, false) => tracing::info!("writes to the bookies can finish again"),
            _ => {}
        }
        Next::After(PATH_INTERVAL.saturating_sub(began.elapsed()))
    }

    async fn compare_paths(&self, paths: &mut Paths, peers: &[String]) -> Round {
        let ledgers = &self.ownership.logs().ledgers;
        let mut bookies = self.working_bookies();
        let Some(first) = paths.turn.checked_rem(bookies.len()) else { return Round::Cleared };
        bookies.rotate_left(first);
        paths.turn = paths.turn.wrapping_add(1);
        let overdue = ledgers.overdue_bookies();
        // The short probe finds a loss that no write shows, because the same loss keeps large requests from reaching this broker.
        if !paths.blame.has_suspicion()
            && !self.cannot_write_without(&overdue)
            && ledgers.probe(bookies[0], SHORT_PROBE, PROBE_TIMEOUT).await != Path::LosesLargePackets
        {
            return Round::Cleared;
        }
        bookies.sort_by_key(|bookie| !overdue.contains(bookie) && !paths.suspects.contains(bookie));
        bookies.truncate(MAX_BOOKIES);
        let mut own = self.probe_all(&bookies, PROBE_TIMEOUT).await;
        own.retain(|(_, path)| *path != Path::Prompt);
        paths.suspects = own.iter().map(|(bookie, _)| *bookie).collect();
        if !self.cannot_write_without(&paths.suspects) {
            return Round::Cleared;
        }
        let working = self.ask_working_bookies(peers, &paths.suspects).await;
        let mut at_fault = Vec::new();
        for (bookie, path) in own {
            let works_for_peer = working.as_ref().map(|working| working.contains(&bookie));
            if paths.blame.is_at_fault(Evidence {
                path,
                is_overdue: overdue.contains(&bookie),
                works_for_peer,
            }) {
                at_fault.push(bookie);
            }
        }
        if self.cannot_write_without(&at_fault) {
            Round::AtFault
        } else if working.is_none() && self.cannot_write_without(&overdue) {
            Round::Unclear
        } else {
            Round::Cleared
        }
    }

    /// Those of `bookies` that this broker reaches promptly and that finish its writes, for another broker to compare with.
    pub(super) async fn prompt_bookies(&self, bookies: &[BookieId]) -> Result<Vec<BookieId>, RequestError> {
        RequestError::check_count("bookies", bookies.len(), 1, MAX_BOOKIES)?;
        // A stalled broker is prompt because it has no load. As a witness, it would make the next overloaded one give up too.
        if self.is_stalled() {
            return Ok(Vec::new());
        }
        let overdue = self.ownership.logs().ledgers.overdue_bookies();
        let mut own = self.probe_all(bookies, PROMPT).await;
        own.retain(|(bookie, path)| *path == Path::Prompt && !overdue.contains(bookie));
        Ok(own.into_iter().map(|(bookie, _)| bookie).collect())
    }

    async fn probe_all(&self, bookies: &[BookieId], timeout: Duration) -> Vec<(BookieId, Path)> {
        let mut probes = Vec::new();
        for bookie in bookies {
            probes.push(self.ownership.logs().ledgers.probe(*bookie, FULL_PROBE, timeout));
        }
        let paths = join_all(probes).await;
        bookies.iter().copied().zip(paths).collect()
    }

    fn working_bookies(&self) -> Vec<BookieId> {
        let table = self.ownership.logs().meta.bookies().borrow().clone();
        let members = table.iter().filter(|b| !matches!(b.state, BookieState::Lost | BookieState::Retired));
        members.filter(|b| b.live).map(|b| b.id).collect()
    }

    /// Whether a topic could not be served here without these bookies.
    fn cannot_write_without(&self, bookies: &[BookieId]) -> bool {
        if bookies.is_empty() {
            return false;
        }
        let reach = self.ownership.logs().ledgers.reach_without(bookies);
        let table = self.metadata.mirror().table();
        reach.prevents_writes(table.topics().map(|topic| topic.config.replication.ack_quorum))
    }
}
