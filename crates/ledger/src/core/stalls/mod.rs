//! R28: finds the bookies that keep their connection but finish no writes, by comparing them with their peers.
//!
//! The driver takes a sample about once a second, so the path of an add pays nothing for this. `now` is as in [`super::health`].

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use tidemill_runtime::quarantine::{Policy, Quarantine};
use tidemill_types::{BookieId, EntryId, LedgerId};

use super::path::Path;

/// A bookie that confirms nothing for this long is stalled, if a peer has kept up for as long.
const SILENT_FOR: Duration = Duration::from_secs(15);
/// So is one that confirms some entries and leaves another waiting for this long, if most peers keep up.
const BEHIND_FOR: Duration = Duration::from_secs(30);
/// A write is overdue after this time. That is enough for a bookie that the quorum does not count as working.
const OVERDUE_AFTER: Duration = Duration::from_secs(10);
/// A bookie keeps up while nothing waits longer for it.
pub(super) const KEEPS_UP_WITHIN: Duration = Duration::from_secs(3);
/// A longer time between two samples was a pause of this process, and is not held against the bookies.
pub(super) const MAX_STEP: Duration = Duration::from_secs(3);
/// How long a bookie is avoided after a stall has ended.
const QUARANTINE: Policy =
    Policy { wait: Duration::from_secs(30), max_doublings: 4, forget_after: Duration::from_mins(5) };
/// The time between two probes of a bookie that is avoided.
const PROBE_EVERY: Duration = Duration::from_secs(10);

/// A sample of the link to one bookie.
#[derive(Clone, Copy, Debug)]
pub struct LinkSample {
    /// The bookie.
    pub bookie: BookieId,
    /// Changes whenever it confirms an add.
    pub confirmations: u64,
    /// Whether it owes a response, even if no writer waits for that any more.
    pub owes_response: bool,
    /// Whether there is another known reason why it confirms nothing, such as a restart or a full disk.
    pub is_excused: bool,
    /// Whether the quorum counts it as working.
    pub is_live: bool,
}

/// A sample of one member of a ledger whose writer waits for at least one member.
#[derive(Clone, Copy, Debug)]
pub struct MemberSample {
    /// The ledger.
    pub ledger: LedgerId,
    /// The member.
    pub bookie: BookieId,
    /// The oldest entry that it has not confirmed.
    pub first_awaited: Option<EntryId>,
    /// The ID of the ledger's next entry.
    pub next_entry: EntryId,
}

/// The entries before `end` were all sent by the time `since`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    end: EntryId,
    since: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    confirmations: u64,
    confirmed_at: Option<Duration>,
    /// Since when it has had work and has confirmed none.
    silent_since: Option<Duration>,
    /// Since when the oldest entry has waited for it, at least.
    waiting_since: Option<Duration>,
    /// Whether it has confirmed all of a ledger that waits for another bookie.
    is_ahead: bool,
    excused_at: Duration,
    /// When it last did not keep up, or was excused.
    lagged_at: Option<Duration>,
    /// It is failing while it is stalled, and waiting while it is avoided afterwards.
    quarantine: Quarantine,
    probe_at: Duration,
    loses_large_packets: bool,
}

impl Record {
    fn observe(&mut self, link: &LinkSample, now: Duration) {
        if std::mem::replace(&mut self.confirmations, link.confirmations) != link.confirmations {
            (self.confirmed_at, self.silent_since) = (Some(now), None);
        }
        let has_work = link.owes_response || self.waiting_since.is_some();
        self.silent_since = has_work.then(|| self.silent_since.unwrap_or(now));
        if link.is_excused {
            self.excused_at = now;
        }
        if link.is_excused || self.lag(now) > KEEPS_UP_WITHIN {
            self.lagged_at = Some(now);
        }
    }

    /// The time from `since` until now in which it had no excuse.
    fn unexcused(&self, since: Option<Duration>, now: Duration) -> Duration {
        since.map_or(Duration::ZERO, |since| now.saturating_sub(since.max(self.excused_at)))
    }

    fn lag(&self, now: Duration) -> Duration {
        self.unexcused(self.silent_since, now).max(self.unexcused(self.waiting_since, now))
    }

    /// Whether it shows that writes could finish after `since`. It must have kept up for a while, because bookies that were all
    /// stuck do not recover at the same moment.
    fn is_witness(&self, since: Duration, now: Duration) -> bool {
        self.lagged_at.is_none_or(|at| now >= at + SILENT_FOR)
            && (self.is_ahead || self.confirmed_at.is_some_and(|at| at > since))
    }
}

/// What one process knows about the progress of its writes.
#[derive(Debug, Default)]
pub struct Stalls {
    /// The time of the last sample without the pauses of this process. All other times here are on this clock.
    clock: Duration,
    sampled_at: Duration,
    marks: BTreeMap<(LedgerId, BookieId), Mark>,
    records: BTreeMap<BookieId, Record>,
}

impl Stalls {
    /// Takes a sample of all links, and of the ledgers that wait. Returns the bookies that have just become stalled.
    pub fn step(&mut self, links: &[LinkSample], members: &[MemberSample], now: Duration) -> Vec<BookieId> {
        self.clock += now.saturating_sub(self.sampled_at).min(MAX_STEP);
        self.sampled_at = now;
        let now = self.clock;
        let known = std::mem::take(&mut self.records);
        for link in links {
            let record = known.get(&link.bookie).copied().unwrap_or_default();
            self.records.insert(link.bookie, Record { waiting_since: None, is_ahead: false, ..record });
        }
        self.follow(members);
        for link in links {
            self.records.entry(link.bookie).and_modify(|record| record.observe(link, now));
        }
        let mut stalled = Vec::new();
        for link in links {
            let is_outlier = self.is_outlier(link);
            let Some(record) = self.records.get_mut(&link.bookie) else { continue };
            if is_outlier && !record.quarantine.is_failing() {
                record.quarantine.fail(QUARANTINE, now);
                stalled.push(link.bookie);
            } else if record.quarantine.is_failing() && record.lag(now) <= KEEPS_UP_WITHIN {
                record.quarantine.start_wait(QUARANTINE, now);
                record.probe_at = now;
            }
        }
        stalled
    }

    /// Finds how long entries have waited. Resends and new connections do not restart that time.
    fn follow(&mut self, members: &[MemberSample]) {
        let known = std::mem::take(&mut self.marks);
        for member in members {
            let Some(record) = self.records.get_mut(&member.bookie) else { continue };
            let Some(first) = member.first_awaited else {
                record.is_ahead = true;
                continue;
            };
            let key = (member.ledger, member.bookie);
            let unconfirmed = known.get(&key).copied().filter(|mark| first < mark.end);
            let mark = unconfirmed.unwrap_or(Mark { end: member.next_entry, since: self.clock });
            record.waiting_since = Some(record.waiting_since.map_or(mark.since, |at| at.min(mark.since)));
            self.marks.insert(key, mark);
        }
    }

    fn is_outlier(&self, link: &LinkSample) -> bool {
        let now = self.clock;
        let Some(record) = self.records.get(&link.bookie) else { return false };
        let lag = record.lag(now);
        if lag < OVERDUE_AFTER {
            return false;
        }
        // The quorum has compared it with its peers, so this process needs no other writes to compare with.
        if !link.is_live {
            return true;
        }
        let witnesses = self.records.values().filter(|r| r.is_witness(now.saturating_sub(lag), now)).count();
        let laggards = self.records.values().filter(|r| r.lag(now) > KEEPS_UP_WITHIN).count();
        let is_silent = record.unexcused(record.silent_since, now) >= SILENT_FOR;
        // The load of many slow bookies would overwhelm the few others.
        (is_silent && witnesses > 0) || (lag >= BEHIND_FOR && witnesses + 1 >= 2 * laggards)
    }

    /// Whether the last sample found an entry that waits.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        !self.marks.is_empty()
    }

    /// The bookies that writers should replace.
    #[must_use]
    pub fn stalled(&self) -> Vec<BookieId> {
        self.select(&|record| record.quarantine.is_failing())
    }

    /// Those, and the bookies that were stalled recently. They are used only if there are too few others.
    #[must_use]
    pub fn avoided(&self) -> Vec<BookieId> {
        self.select(&|record| record.quarantine.is_out())
    }

    /// The bookies that are stalled, or would be again if they were used.
    #[must_use]
    pub fn failing(&self) -> Vec<BookieId> {
        self.select(&|record| record.quarantine.is_failing() || record.loses_large_packets)
    }

    /// The bookies for which an entry has waited for long, whatever the reason.
    #[must_use]
    pub fn overdue(&self) -> Vec<BookieId> {
        self.select(&|record| record.waiting_since.is_some_and(|since| self.clock >= since + OVERDUE_AFTER))
    }

    fn select(&self, is_wanted: &dyn Fn(&Record) -> bool) -> Vec<BookieId> {
        self.records.iter().filter(|(_, record)| is_wanted(record)).map(|(bookie, _)| *bookie).collect()
    }

    /// The avoided bookies that should be probed now. A stall also ends when a broken connection discards its adds, so only a probe
    /// shows that entries can reach the bookie again.
    pub fn take_due(&mut self) -> Vec<BookieId> {
        let now = self.clock;
        let due = self.select(&|record| record.quarantine.waits_until().is_some() && record.probe_at <= now);
        for bookie in &due {
            self.records.entry(*bookie).and_modify(|record| record.probe_at = now + PROBE_EVERY);
        }
        due
    }

    /// Takes the result of such a probe. Returns whether the bookie is now in use again.
    pub fn probed(&mut self, bookie: BookieId, path: Path) -> bool {
        let now = self.clock;
        let Some(record) = self.records.get_mut(&bookie) else { return false };
        record.loses_large_packets = path == Path::LosesLargePackets;
        matches!(path, Path::Prompt | Path::Slow) && record.quarantine.release(now)
    }
}
