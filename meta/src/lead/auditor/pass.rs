//! One look at the whole state: what is to be done now. Pure.

use std::{
    cell::Cell,
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use tidemill_ledger::{
    BookieTable,
    core::repair::{Copies, Job, Needs, job, needs, needs_among},
};
use tidemill_metadata::State;
use tidemill_proto::meta::{PlacementStatus, RepairStatus};
use tidemill_types::{
    BookieId, BookieState, EntryId, FragmentSeq, LedgerId, LedgerRecord, LedgerState, Offset, Repair,
    Version,
    meta::{Command, FinishRepair, RepairOutcome, StartRepair},
};

use super::{
    balance::Balance,
    crowding::Crowding,
    drains::Drains,
    loads::Loads,
    lost::Away,
    moves::Moves,
    progress::Progress,
    replacements::Replacements,
    room::Arrivals,
    sizes::Sizes,
    stored::{Stored, by_urgency},
};
use crate::lead::{placement::Capacity, warnings::Holders};

/// Commands of one pass; the rest waits for the next one.
const COMMANDS: usize = 256;
/// Looks under way at once.
const LOOKS: usize = 64;
/// The timeout of a look. It doubles with each failure up to the second one, so that slow bookies get to respond.
const FIRST_LOOK_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_LOOK_TIMEOUT: Duration = Duration::from_secs(80);
/// Comparisons under way at once. A pass queues this many for each second since the last one, because many ledgers make passes rare.
pub(super) const COMPARES: usize = 2;
const MAX_QUEUED_COMPARES: usize = 128;
/// Recoveries under way at once.
const RECOVERIES: usize = 16;
/// A worker that is away for longer has its repair taken away.
const WORKER_AWAY: Duration = Duration::from_secs(30);
/// Pause after something did not succeed, doubled up to the second one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(60);
/// After this many failed repairs of a ledger in a row, its replica may go to a worse zone.
const TRIES_IN_ZONE: u32 = 3;

/// Times and bounds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Settings {
    /// What an owner gets to roll by itself.
    pub(super) grace: Duration,
    /// A bookie without a session for so long is lost.
    pub(super) lost_after: Duration,
    /// Repairs with one target at once.
    pub(super) per_bookie: usize,
    /// All replicas of a closed ledger are compared so often.
    pub(super) compare_every: Duration,
    /// The smallest difference between two bookies that starts balancing. `None` turns balancing off.
    pub(super) balance_min_bytes: Option<u64>,
}

/// What is remembered within a term.
#[derive(Debug, Default)]
pub(super) struct Memory {
    pub(super) settings: Settings,
    away: Away,
    pub(super) moves: Moves,
    pub(super) balance: Balance,
    pub(super) drains: Drains,
    /// What the bookies last reported.
    pub(super) capacities: BTreeMap<BookieId, Capacity>,
    pub(super) sizes: Sizes,
    arrivals: Arrivals,
    /// Those of the current pass.
    pub(super) loads: Loads,
    /// The table of the current pass in which the bookies that have just left count as live. A drain waits for them, because it would
    /// misplace replicas during a restart.
    expected: Option<BookieTable>,
    pub(super) replacements: Replacements,
    progress: Progress,
    /// Since when an owner has been expected to roll.
    waits: HashMap<LedgerId, Duration>,
    /// Ledgers that are left alone until a time, with the number of failures in a row.
    pauses: HashMap<LedgerId, Pause>,
    /// Looked at and found complete as of this: the version, and what [`members`] gives.
    pub(super) complete: HashMap<LedgerId, (Version, (u64, usize))>,
    pub(super) looking: HashSet<LedgerId>,
    /// The ledgers that the current pass could look at, with the end of their last pause.
    due_looks: Vec<(Duration, LedgerId)>,
    /// Ledgers with an incomplete replica that their record does not show. They are looked at until all replicas are complete.
    pub(super) incomplete: HashSet<LedgerId>,
    pub(super) comparing: HashSet<LedgerId>,
    /// How many of those the current pass allows, and when it began.
    compare_limit: usize,
    last_pass: Duration,
    /// When the replicas of a ledger are compared next; at once when it is not here.
    pub(super) compare_at: HashMap<LedgerId, Duration>,
    /// The recoveries in progress, with the fragment sequence at their start.
    pub(super) recovering: HashMap<LedgerId, FragmentSeq>,
    /// The ledgers whose replicas differ (R24), with the version that was compared last. A repair changes the version, and
    /// the ledger stays here until a comparison finds its new replicas identical.
    pub(super) divergent: HashMap<LedgerId, Version>,
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    until: Duration,
    failures: u32,
    /// An ensemble that changed is progress.
    seq: FragmentSeq,
    /// The target of the last try: another one is preferred.
    target: Option<BookieId>,
}

/// What a pass brings.
#[derive(Debug, Default)]
pub(super) struct Pass {
    pub(super) commands: Vec<Command>,
    pub(super) looks: Vec<LedgerRecord>,
    pub(super) compares: Vec<LedgerRecord>,
    /// The bookies to ask for the sizes of their ledgers.
    pub(super) listings: Vec<BookieId>,
    pub(super) recoveries: Vec<(LedgerId, Offset)>,
    pub(super) table: Arc<BookieTable>,
    pub(super) report: RepairStatus,
    pub(super) placement: PlacementStatus,
    /// The nodes and zones that hold an ack quorum.
    pub(super) holders: Holders,
}

impl Memory {
    pub(super) fn new(settings: Settings) -> Self {
        Self { settings, compare_limit: COMPARES, ..Self::default() }
    }

    /// Looks at everything.
    pub(super) fn pass(&mut self, state: &State, now: Duration) -> Pass {
        let seconds = now.saturating_sub(std::mem::replace(&mut self.last_pass, now)).as_secs();
        let due = usize::try_from(seconds).unwrap_or(usize::MAX).saturating_mul(COMPARES);
        self.compare_limit = due.clamp(COMPARES, MAX_QUEUED_COMPARES);
        self.away.see(state, now);
        self.replacements.see(state);
        let table = Arc::new(BookieTable::from_members(state.members()).with_topics(state.topics()));
        let mut pass = Pass { table: table.clone(), ..Pass::default() };
        for member in self.away.lost(state, self.settings.lost_after, now) {
            let bookie = member.id;
            tracing::warn!(%bookie, "a bookie has been unreachable or stalled for longer than lost-after-ms: it is declared lost");
            // A stalled bookie still renews its session, and only a bookie without one can be declared lost.
            pass.commands
                .extend(member.session.map(|session| Command::ExpireSession { session, member: bookie }));
            let (state, restarting) = (BookieState::Lost, false);
            pass.commands.push(Command::SetMemberState { member: bookie, state, restarting });
        }
        let mut busy: BTreeMap<BookieId, usize> = BTreeMap::new();
        for r in state.repairs(None).filter_map(|l| l.repair.as_ref()) {
            *busy.entry(r.target).or_default() += 1;
        }
        let waits = std::mem::take(&mut self.waits);
        let ledgers = by_urgency(state, &table, &self.sizes);
        self.loads = Loads::new(&table, &ledgers, &self.sizes, &self.capacities);
        self.arrivals.see(&table, &mut self.loads, now);
        pass.listings =
            self.sizes.start_listings(&table, &self.loads, &self.capacities, &self.drains.open_bytes, now);
        self.balance.see(state, &self.sizes, &mut self.loads, self.settings.grace, now);
        self.drains.see(&table, &self.loads, now);
        let returning = self.away.within(self.settings.grace, now);
        self.expected = (!returning.is_empty()).then(|| BookieTable::clone(&table).with_live(&returning));
        let (mut crowding, mut movable, mut lasting) = (Crowding::new(state, &table), Vec::new(), Vec::new());
        for stored in ledgers {
            let l = stored.ledger;
            let is_whole = self.ledger(state, &table, stored, now, &waits, &mut busy, &mut pass);
            let is_movable = crowding.note(l) && l.state == LedgerState::Closed;
            if is_whole && is_movable {
                movable.push(stored);
            } else if is_whole {
                self.unpause(l.id);
            }
            if is_whole && stored.lasts {
                lasting.push(stored);
            }
        }
        self.start_looks(state, &mut pass);
        pass.holders = crowding.into_holders();
        // What needs nothing any more is forgotten.
        self.pauses.retain(|l, _| state.ledger(*l).is_some());
        self.complete.retain(|l, (v, _)| state.ledger(*l).is_some_and(|r| r.version == *v));
        self.incomplete.retain(|l| state.ledger(*l).is_some());
        self.compare_at.retain(|l, _| state.ledger(*l).is_some());
        self.divergent.retain(|l, _| state.ledger(*l).is_some_and(|r| !r.is_tier_only()));
        let divergent = self.divergent.len() as u64;
        pass.report = RepairStatus { divergent, ..self.progress.finish(now) };
        self.moves.see(&table, now);
        let is_repairing =
            pass.report.in_progress > 0 || pass.commands.iter().any(|c| matches!(c, Command::StartRepair(_)));
        if !is_repairing {
            movable.sort_unstable_by_key(|stored| stored.ledger.id);
            self.start_moves(&movable, &mut busy, now, &mut pass);
        }
        if !is_repairing && !self.loads.is_any_draining() {
            self.start_balancing(state, &lasting, &mut busy, now, &mut pass);
        }
        let drains = self.drains.status(state, &table, &self.loads, &self.sizes, &self.capacities, now);
        pass.placement = PlacementStatus { drains, moves: self.balance.moves() };
        pass
    }

    /// Whether no bookie is away and no owner is expected to roll, so that no timeout is running.
    pub(super) fn is_at_rest(&self) -> bool {
        self.away.is_empty() && self.waits.is_empty()
    }

    /// Returns whether the ledger has all its replicas and needs nothing.
    #[expect(clippy::too_many_arguments, reason = "one pass's parts")]
    fn ledger(
        &mut self,
        state: &State,
        table: &BookieTable,
        stored: Stored<'_>,
        now: Duration,
        waits: &HashMap<LedgerId, Duration>,
        busy: &mut BTreeMap<BookieId, usize>,
        pass: &mut Pass,
    ) -> bool {
        let l = stored.ledger;
        let Some(partition) = state.partition(l.partition) else { return false };
        let linked = partition.chain.iter().find(|c| c.ledger == l.id);
        if linked.is_none() && l.epoch < partition.epoch {
            // In no chain and of an older epoch: nobody can link it any more (M23), so nothing was ever added to it.
            self.progress.unlinked();
            if pass.commands.len() < COMMANDS {
                pass.commands.push(Command::RemoveLedger { ledger: l.id, version: l.version });
            }
            return false;
        }
        let copies = state.topic(l.partition.topic).map_or(1, |t| usize::from(t.config.replication.copies));
        let bytes = l.length.unwrap_or(0);
        if let Some(repair) = &l.repair {
            // A move lacks no replica, so it must not make the cluster unhealthy.
            let is_move = needs(l, table, copies, |_| true).none()
                && job(l, table, copies, repair.target) != Some(Job::Fill);
            if !is_move {
                self.progress.needs(l.id, bytes, state.wall_ms(), now);
                self.progress.repairing();
            }
            // A read-only bookie asks for this when its scrub finds damage, and may have no room for the entries.
            if !is_move && table.get(repair.target).is_some_and(|b| b.state == BookieState::Ro) {
                self.incomplete.insert(l.id);
            }
            if self.is_stale(table, repair, now) && pass.commands.len() < COMMANDS {
                tracing::info!(ledger = %l.id, target = %repair.target, "cancelling a repair that its bookie has not finished");
                pass.commands.push(Command::FinishRepair(FinishRepair {
                    ledger: l.id,
                    version: l.version,
                    target: repair.target,
                    outcome: RepairOutcome::Abandoned,
                }));
            }
            return false;
        }
        let drained_since = self.drains.planned_since(l, table);
        let replacing = self.replacements.table_for(l, table);
        let table = replacing.as_ref().unwrap_or(table);
        let pause = self.pauses.get(&l.id).copied().filter(|p| p.seq == l.fragment_seq);
        let expected = self.expected.as_ref().filter(|_| drained_since.is_some() && replacing.is_none());
        // Only a drain waits for room. A ledger that lacks a replica does not.
        let may_wait = has_all_replicas(l, copies) && drained_since.is_some() && replacing.is_none();
        let lacks_room = Cell::new(false);
        let fits = |b: BookieId| {
            let fits = !may_wait || self.loads.has_room(stored, b);
            lacks_room.set(lacks_room.get() || !fits);
            fits
        };
        let mut n = self.needs(stored, (table, expected.unwrap_or(table)), copies, pause, busy, &fits);
        if lacks_room.get() && n.copies == Copies::Busy {
            self.loads.wait_for_room(l);
        }
        // The owner drops what the bucket has. It is copied only if that takes too long, as when the bucket is unreachable.
        if stored.is_offloaded && drained_since.is_some_and(|at| now.saturating_sub(at) < self.settings.grace)
        {
            n.copies = Copies::Busy;
        }
        let is_complete = self.complete.get(&l.id) == Some(&(l.version, members(l, table)));
        n.look = replacing.is_none() && ((n.look && !is_complete) || self.incomplete.contains(&l.id));
        let ownerless = l.state != LedgerState::Closed
            && linked.is_some()
            && partition.owner.is_none_or(|o| !state.is_live(o.session));
        let under_replicated =
            l.state != LedgerState::Closed && l.fragments.iter().any(|f| !f.under.is_empty());
        if n.none() && !ownerless && !under_replicated {
            let holds = l.state == LedgerState::Closed && l.last_entry.is_some_and(|e| e >= EntryId::FIRST);
            let is_due = self.compare_at.get(&l.id).is_none_or(|at| *at <= now)
                || self.divergent.get(&l.id).is_some_and(|compared| *compared != l.version);
            if holds && is_due && self.comparing.len() < self.compare_limit && self.comparing.insert(l.id) {
                pass.compares.push(l.clone());
            }
            return true;
        }
        if !n.none() || under_replicated {
            self.progress.needs(l.id, bytes, state.wall_ms(), now);
            if n.copies == Copies::NoTarget {
                self.progress.stuck();
            }
        }
        // Missing replicas are restored only after a close, and not every owner rolls for that. A recovery that
        // cannot reach enough bookies would stop a partition that still works.
        if n.close.is_some() || ownerless || (under_replicated && last_ensemble_is_live(l, table)) {
            let since = waits.get(&l.id).copied().unwrap_or(now);
            self.waits.insert(l.id, since);
            let base = linked.map_or(Offset(0), |c| c.base_offset);
            if now.saturating_sub(since) >= self.settings.grace
                && pause.is_none_or(|p| p.until <= now)
                && pass.recoveries.len() + self.recovering.len() < RECOVERIES
                && !self.recovering.contains_key(&l.id)
            {
                self.recovering.insert(l.id, l.fragment_seq);
                pass.recoveries.push((l.id, base));
                return false;
            }
        }
        if pause.is_none_or(|p| p.until <= now) && pass.commands.len() < COMMANDS {
            self.act(stored, n, now, busy, pass);
        }
        false
    }

    /// Chooses among the bookies that are live in `expected`. The more often the repair has failed, the less its placement matters.
    fn needs(
        &self,
        stored: Stored<'_>,
        (table, expected): (&BookieTable, &BookieTable),
        copies: usize,
        pause: Option<Pause>,
        busy: &BTreeMap<BookieId, usize>,
        fits: &dyn Fn(BookieId) -> bool,
    ) -> Needs {
        let (l, failed) = (stored.ledger, pause.and_then(|p| p.target));
        let room = |b: BookieId| {
            busy.get(&b).copied().unwrap_or(0) < self.settings.per_bookie
                && table.get(b).is_some_and(|b| b.live)
                && fits(b)
        };
        let other = |b: BookieId| room(b) && failed != Some(b);
        let mut n = needs_among(l, expected, copies, &|best, leaving| {
            let fitting: Vec<BookieId> = best.iter().copied().filter(|b| fits(*b)).collect();
            let mut receivers = self.loads.receivers(&fitting, leaving, stored.bytes);
            receivers.retain(|b| other(*b));
            receivers
        });
        if n.copies == Copies::Busy && failed.is_some() {
            let mut relaxed = table.clone().without_preferences();
            if pause.is_some_and(|p| p.failures + 1 >= TRIES_IN_ZONE) {
                relaxed = relaxed.without_zones();
            }
            n = needs(l, &relaxed, copies, other);
            if n.copies == Copies::Busy {
                n = needs(l, table, copies, room);
            }
        }
        n
    }

    fn act(
        &mut self,
        stored: Stored<'_>,
        n: Needs,
        now: Duration,
        busy: &mut BTreeMap<BookieId, usize>,
        pass: &mut Pass,
    ) {
        let l = stored.ledger;
        match n.copies {
            Copies::Target { bookie, limbo_count } => {
                self.loads.assign(stored, bookie);
                *busy.entry(bookie).or_default() += 1;
                // Taken back by the change of the ensemble that ends it; until then the next try waits.
                self.pause(l.id, l.fragment_seq, Some(bookie), now);
                pass.commands.push(start(l, bookie, limbo_count));
            }
            Copies::Enough | Copies::Busy | Copies::NoTarget if n.look && !self.looking.contains(&l.id) => {
                self.due_looks.push((self.pauses.get(&l.id).map_or(Duration::ZERO, |p| p.until), l.id));
            }
            Copies::Enough | Copies::Busy | Copies::NoTarget => {}
        }
    }

    /// Those that have waited longest go first, so that ledgers with an unresponsive member cannot keep all the slots.
    fn start_looks(&mut self, state: &State, pass: &mut Pass) {
        let mut due = std::mem::take(&mut self.due_looks);
        due.sort_unstable();
        for (_, id) in due.into_iter().take(LOOKS.saturating_sub(self.looking.len())) {
            self.looking.insert(id);
            pass.looks.extend(state.ledger(id).cloned());
        }
    }

    pub(super) fn look_timeout(&self, l: &LedgerRecord) -> Duration {
        let failures =
            self.pauses.get(&l.id).filter(|p| p.seq == l.fragment_seq).map_or(0, |p| p.failures + 1);
        FIRST_LOOK_TIMEOUT.saturating_mul(1 << failures.min(16)).min(LAST_LOOK_TIMEOUT)
    }

    /// The next try waits, longer with each one.
    pub(super) fn pause(
        &mut self,
        ledger: LedgerId,
        seq: FragmentSeq,
        target: Option<BookieId>,
        now: Duration,
    ) {
        let failures = self.pauses.get(&ledger).filter(|p| p.seq == seq).map_or(0, |p| p.failures + 1);
        let wait = FIRST_PAUSE.saturating_mul(1 << failures.min(16)).min(LAST_PAUSE);
        self.pauses.insert(ledger, Pause { until: now + wait, failures, seq, target });
    }

    pub(super) fn is_paused(&self, l: &LedgerRecord, now: Duration) -> bool {
        self.pauses.get(&l.id).is_some_and(|p| p.seq == l.fragment_seq && p.until > now)
    }

    /// It went well: no pause.
    pub(super) fn unpause(&mut self, ledger: LedgerId) {
        self.pauses.remove(&ledger);
    }

    /// Whether nobody works at it any more, or in vain: the quorum would refuse its end.
    fn is_stale(&self, table: &BookieTable, repair: &Repair, now: Duration) -> bool {
        let gone = |b: BookieId| {
            table.get(b).is_none_or(|b| matches!(b.state, BookieState::Lost | BookieState::Retired))
                || self.away.longer(b, WORKER_AWAY, now)
                // It has a session, but its disk hangs.
                || (table.get(b).is_some_and(|b| !b.live) && !self.away.longer(b, Duration::ZERO, now))
        };
        gone(repair.target)
            || gone(repair.worker)
            || table.get(repair.target).is_some_and(|b| b.limbo_count != repair.limbo_count)
    }
}

/// Whether every fragment has the members that the topic wants, and none is known to lack entries.
fn has_all_replicas(l: &LedgerRecord, copies: usize) -> bool {
    l.fragments.iter().all(|f| f.ensemble.len() >= copies && f.under.is_empty())
}

fn last_ensemble_is_live(l: &LedgerRecord, table: &BookieTable) -> bool {
    l.last_fragment().is_some_and(|f| f.ensemble.iter().all(|b| table.get(*b).is_some_and(|b| b.live)))
}

/// The repair is worked at by the bookie that gets the copies.
pub(super) fn start(l: &LedgerRecord, target: BookieId, limbo_count: u32) -> Command {
    Command::StartRepair(StartRepair {
        ledger: l.id,
        version: l.version,
        target,
        limbo_count,
        worker: target,
    })
}

/// Changes when a member came out of a boot with less than it had, when one is given up, and when one that was comes back: then the others'
/// word about the ledger is not the whole one any more.
pub(super) fn members(l: &LedgerRecord, table: &BookieTable) -> (u64, usize) {
    let members = l.fragments.iter().flat_map(|f| &f.ensemble);
    let limbos = members.filter_map(|b| table.get(*b)).map(|b| u64::from(b.limbo_count)).sum();
    (limbos, lost(l, table))
}

/// Places in the ledger's fragments that lost bookies have.
pub(super) fn lost(l: &LedgerRecord, table: &BookieTable) -> usize {
    let is_lost = |b: &&BookieId| table.get(**b).is_some_and(|b| b.state == BookieState::Lost);
    l.fragments.iter().flat_map(|f| &f.ensemble).filter(is_lost).count()
}
