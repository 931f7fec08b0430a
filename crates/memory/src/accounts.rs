//! What every pool and holder has, and the decisions about who gets more. It has no lock and no timer.

use std::{collections::BTreeMap, task::Waker};

use tokio::time::Instant;

use crate::{Holder, PoolKind, PoolSpec, STALL_LIMIT};

/// A holder may use the memory that is set aside while it has at most this fraction of it.
const SMALL_DIVISOR: u64 = 16;

/// The part of a pool that a charge comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Lane {
    #[default]
    Main,
    /// Set aside for holders that have very little.
    Small,
    /// Beyond the pool's capacity.
    Overdraft,
}

/// Why a charge grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Its holder can do without the memory.
    Spare,
    /// Its holder cannot continue without it.
    Progress,
    /// Its holder cannot return what it has without it.
    Finish,
}

/// The size and the place of one charge.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Held {
    pub(crate) lane: Lane,
    pub(crate) bytes: u64,
    /// Whether the charge ends only when its client sends or reads.
    pub(crate) is_watched: bool,
}

/// A charge that wants to grow to `bytes`.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'a> {
    pub(crate) holder: Option<&'a Holder>,
    pub(crate) held: Held,
    pub(crate) bytes: u64,
    pub(crate) need: Need,
}

struct Waiter {
    holder: Option<Holder>,
    held: Held,
    bytes: u64,
    need: Need,
    waker: Option<Waker>,
}

impl Waiter {
    fn claim(&self) -> Claim<'_> {
        Claim { holder: self.holder.as_ref(), held: self.held, bytes: self.bytes, need: self.need }
    }
}

/// All that one holder has of a pool.
struct Lease {
    holder: Holder,
    bytes: u64,
    watched: u64,
    /// When its first watched charge began, or its latest one ended.
    since: Option<Instant>,
}

pub(crate) struct Account {
    spec: PoolSpec,
    /// Bytes by [`Lane`].
    lanes: [u64; 3],
    /// The holder that has the overdraft, while that lane is not empty.
    overdrawn_by: Option<u64>,
    leases: BTreeMap<u64, Lease>,
    /// By ticket, which is the order of arrival.
    waiting: BTreeMap<u64, Waiter>,
    /// What waiters have received and not collected yet.
    granted: BTreeMap<u64, Held>,
    pub(crate) checked_at: Option<Instant>,
}

impl Account {
    pub(crate) fn used(&self) -> u64 {
        self.lanes.iter().sum()
    }

    pub(crate) fn leased(&self, holder: Option<&Holder>) -> u64 {
        holder.and_then(|holder| self.leases.get(&holder.id())).map_or(0, |lease| lease.bytes)
    }

    /// Whether a request waits because the pool is full, and not only because its own holder has too much.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.waiting.values().any(|waiter| self.holder_allows(waiter.claim()))
    }

    fn main(&self) -> u64 {
        self.lanes[Lane::Main as usize]
    }

    /// An overdraft is all borrowed, so that the other holders keep the guarantee.
    fn borrowed(&self) -> u64 {
        self.main().saturating_sub(self.spec.guaranteed) + self.lanes[Lane::Overdraft as usize]
    }

    fn lease_after(&self, claim: Claim<'_>) -> u64 {
        self.leased(claim.holder).saturating_sub(claim.held.bytes) + claim.bytes
    }

    fn holder_allows(&self, claim: Claim<'_>) -> bool {
        self.leased(claim.holder) == 0 || self.lease_after(claim) <= self.spec.per_holder
    }

    fn update_lease(&mut self, holder: &Holder, old: Held, new: Held) {
        let empty = || Lease { holder: holder.clone(), bytes: 0, watched: 0, since: None };
        let lease = self.leases.entry(holder.id()).or_insert_with(empty);
        let watched = |held: Held| if held.is_watched { held.bytes } else { 0 };
        let before = lease.watched;
        lease.bytes = lease.bytes - old.bytes + new.bytes;
        lease.watched = before - watched(old) + watched(new);
        if lease.bytes == 0 {
            self.leases.remove(&holder.id());
        } else if lease.watched > 0 && (before == 0 || lease.watched < before) {
            lease.since = Some(Instant::now());
        }
    }

    /// The stalled holders whose memory the waiting requests need, largest first.
    pub(crate) fn stalled(&self, now: Instant) -> Vec<Holder> {
        let PoolKind::Transfer(direction) = self.spec.kind else { return Vec::new() };
        let is_stalled = |lease: &&Lease| {
            let active = lease.since.max(lease.holder.last_progress(direction));
            lease.watched > 0 && active.is_some_and(|at| now.saturating_duration_since(at) >= STALL_LIMIT)
        };
        let (mut needed, mut blocking) = (0, Vec::new());
        for claim in self.waiting.values().map(Waiter::claim) {
            if self.holder_allows(claim) {
                needed += claim.bytes - claim.held.bytes;
            } else if claim.need == Need::Finish {
                blocking.extend(self.overdrawn_by);
            } else {
                blocking.extend(claim.holder.map(Holder::id));
            }
        }
        let mut leases: Vec<&Lease> = self.leases.values().filter(is_stalled).collect();
        leases.sort_by_key(|lease| std::cmp::Reverse(lease.bytes));
        leases.retain(|lease| {
            let is_needed = needed > 0 || blocking.contains(&lease.holder.id());
            needed = needed.saturating_sub(lease.bytes);
            is_needed
        });
        leases.into_iter().map(|lease| lease.holder.clone()).collect()
    }
}

/// The pools of one budget, by index.
pub(crate) struct Accounts {
    pub(crate) pools: Vec<Account>,
    reserve: u64,
    /// What the pools other than caches have beyond their guarantees. Charges that cannot be refused can make it exceed the reserve.
    borrowed: u64,
    waiters: usize,
    next_ticket: u64,
    /// How often a pool has locked these accounts.
    pub(crate) locks: u64,
}

impl Accounts {
    pub(crate) fn new(reserve: u64) -> Self {
        Self { pools: Vec::new(), reserve, borrowed: 0, waiters: 0, next_ticket: 0, locks: 0 }
    }

    pub(crate) fn add(&mut self, spec: PoolSpec) -> usize {
        self.pools.push(Account {
            spec,
            lanes: [0; 3],
            overdrawn_by: None,
            leases: BTreeMap::new(),
            waiting: BTreeMap::new(),
            granted: BTreeMap::new(),
            checked_at: None,
        });
        self.pools.len() - 1
    }

    /// How much more the main lane can take now.
    pub(crate) fn room(&self, pool: usize) -> u64 {
        let account = &self.pools[pool];
        let unborrowed = self.reserve.saturating_sub(self.borrowed);
        let lendable = account.spec.guaranteed.saturating_sub(account.main()) + unborrowed;
        lendable.min(account.spec.capacity.saturating_sub(account.main()))
    }

    /// The fair limit of a holder that has `own` bytes: half of an empty pool, and less the more the others have. The last
    /// quarter of the pool is handed out in small pieces.
    pub(crate) fn fair_limit(&self, pool: usize, own: u64) -> u64 {
        let account = &self.pools[pool];
        let capacity = account.spec.capacity;
        let left = capacity.saturating_sub(account.main().saturating_sub(own));
        let fair = (left.saturating_sub(capacity / 4) / 3 * 2).max(left / 32);
        fair.min((own + self.room(pool)) / 3 * 2).min(account.spec.per_holder)
    }

    /// Records the size of a cache, and returns its limit. A cache uses only the part of the reserve that nobody else has.
    pub(crate) fn fit_cache(&mut self, pool: usize, bytes: u64) -> u64 {
        self.pools[pool].lanes = [0; 3];
        let caches = self.pools.iter().filter(|account| account.spec.kind == PoolKind::Cache);
        let unused = self.reserve.saturating_sub(self.borrowed + caches.map(Account::borrowed).sum::<u64>());
        let account = &mut self.pools[pool];
        let limit = (account.spec.guaranteed + unused).min(account.spec.capacity);
        account.lanes[Lane::Main as usize] = bytes.min(limit);
        limit
    }

    /// The lane that can take a claim now. One that is not `first` must leave the main lane to earlier requests.
    fn lane_for(&self, pool: usize, claim: Claim<'_>, is_first: bool) -> Option<Lane> {
        let account = &self.pools[pool];
        let own = |lane: Lane| if claim.held.lane == lane { claim.held.bytes } else { 0 };
        let others = |lane: Lane| account.lanes[lane as usize] - own(lane);
        let lease = account.lease_after(claim);
        let is_allowed = match claim.need {
            Need::Spare if claim.holder.is_some() => {
                lease <= self.fair_limit(pool, account.leased(claim.holder))
            }
            _ => account.holder_allows(claim),
        };
        let fits = others(Lane::Main) == 0 || claim.bytes - own(Lane::Main) <= self.room(pool);
        if is_allowed && fits && (is_first || claim.need == Need::Finish) {
            return Some(Lane::Main);
        }
        let set_aside = account.spec.set_aside;
        if lease <= set_aside / SMALL_DIVISOR && others(Lane::Small) + claim.bytes <= set_aside {
            return Some(Lane::Small);
        }
        let is_owner = account.overdrawn_by.is_some() && account.overdrawn_by == claim.holder.map(Holder::id);
        let may_overdraw = others(Lane::Overdraft) == 0 || is_owner;
        (claim.need == Need::Finish && may_overdraw).then_some(Lane::Overdraft)
    }

    /// Grants a claim if that is possible without waiting.
    pub(crate) fn try_claim(&mut self, pool: usize, claim: Claim<'_>) -> Option<Held> {
        let lane = self.lane_for(pool, claim, !self.pools[pool].is_exhausted())?;
        let new = Held { lane, bytes: claim.bytes, ..claim.held };
        self.change(pool, claim.holder, claim.held, new);
        Some(new)
    }

    /// Replaces a charge without any check, and serves the waiters if that frees memory.
    pub(crate) fn change(&mut self, pool: usize, holder: Option<&Holder>, old: Held, new: Held) {
        let borrowed = self.borrowed;
        self.record(pool, holder, old, new);
        if self.waiters > 0 && (new.bytes < old.bytes || new.lane != old.lane) {
            self.serve(pool);
            if self.borrowed < borrowed {
                (0..self.pools.len()).filter(|other| *other != pool).for_each(|other| self.serve(other));
            }
        }
    }

    fn record(&mut self, pool: usize, holder: Option<&Holder>, old: Held, new: Held) {
        let account = &mut self.pools[pool];
        self.borrowed -= account.borrowed();
        account.lanes[old.lane as usize] -= old.bytes;
        account.lanes[new.lane as usize] += new.bytes;
        self.borrowed += account.borrowed();
        if account.lanes[Lane::Overdraft as usize] == 0 {
            account.overdrawn_by = None;
        } else if new.lane == Lane::Overdraft {
            account.overdrawn_by = holder.map(Holder::id);
        }
        if let Some(holder) = holder {
            account.update_lease(holder, old, new);
        }
    }

    /// Grants what the waiters of a pool can have now. They get it without being polled, so an idle one delays nobody.
    fn serve(&mut self, pool: usize) {
        let (mut from, mut is_first) = (0, true);
        while let Some((&ticket, waiter)) = self.pools[pool].waiting.range(from..).next() {
            from = ticket + 1;
            let Some(lane) = self.lane_for(pool, waiter.claim(), is_first) else {
                let account = &self.pools[pool];
                is_first &= !account.holder_allows(waiter.claim());
                if !is_first && account.spec.set_aside == 0 && account.spec.kind == PoolKind::Work {
                    return;
                }
                continue;
            };
            let Some(waiter) = self.pools[pool].waiting.remove(&ticket) else { return };
            let new = Held { lane, bytes: waiter.bytes, ..waiter.held };
            self.waiters -= 1;
            self.record(pool, waiter.holder.as_ref(), waiter.held, new);
            self.pools[pool].granted.insert(ticket, new);
            waiter.waker.into_iter().for_each(Waker::wake);
        }
    }

    /// Queues a claim that [`Self::try_claim`] has refused, and returns its ticket.
    pub(crate) fn enqueue(&mut self, pool: usize, claim: Claim<'_>) -> u64 {
        let Claim { holder, held, bytes, need } = claim;
        (self.next_ticket, self.waiters) = (self.next_ticket + 1, self.waiters + 1);
        let waiter = Waiter { holder: holder.cloned(), held, bytes, need, waker: None };
        self.pools[pool].waiting.insert(self.next_ticket, waiter);
        self.next_ticket
    }

    /// Whether a claim was granted. If not, `waker` is woken when it is.
    pub(crate) fn is_granted(&mut self, pool: usize, ticket: u64, waker: &Waker) -> bool {
        let Some(waiter) = self.pools[pool].waiting.get_mut(&ticket) else { return true };
        waiter.waker = Some(waker.clone());
        false
    }

    /// Ends a wait, and returns what was granted.
    pub(crate) fn leave(&mut self, pool: usize, ticket: u64) -> Option<Held> {
        if self.pools[pool].waiting.remove(&ticket).is_some() {
            self.waiters -= 1;
            self.serve(pool);
        }
        self.pools[pool].granted.remove(&ticket)
    }
}
