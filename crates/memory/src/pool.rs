//! A budget and its pools.

use std::{fmt, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::{Charge, Direction, Holder, accounts::Accounts};

/// How often a pool with waiting requests looks for stalled clients.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// What frees the memory of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolKind {
    /// The server's own work, or the end of whatever uses it.
    Work,
    /// A client that sends or reads. Stalled clients are disconnected when others wait.
    Transfer(Direction),
    /// Eviction. See [`Pool::fit_cache`].
    Cache,
}

/// The limits of a pool, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct PoolSpec {
    /// Its name in metrics and logs.
    pub name: &'static str,
    /// What frees its memory.
    pub kind: PoolKind,
    /// What it can use whatever the other pools do.
    pub guaranteed: u64,
    /// The most that it can use while the reserve has room.
    pub capacity: u64,
    /// The most that one holder can have, unless that is a single charge.
    pub per_holder: u64,
    /// Further guaranteed memory for holders that have at most a sixteenth of this.
    pub set_aside: u64,
}

/// Creates pools that borrow from one reserve. Together they use at most the reserve, their guarantees and what they set aside.
pub struct Budget(Arc<Mutex<Accounts>>);

impl Budget {
    /// A budget without pools.
    #[must_use]
    pub fn new(reserve: u64) -> Self {
        Self(Arc::new(Mutex::new(Accounts::new(reserve))))
    }

    /// Adds a pool.
    #[must_use]
    pub fn pool(&self, spec: PoolSpec) -> Pool {
        let index = self.0.lock().add(spec);
        Pool(Arc::new(Inner { accounts: self.0.clone(), index, spec }))
    }
}

/// A part of a [`Budget`]. Clones are the same pool.
#[derive(Clone)]
pub struct Pool(Arc<Inner>);

struct Inner {
    accounts: Arc<Mutex<Accounts>>,
    index: usize,
    spec: PoolSpec,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.spec.name)
    }
}

impl Pool {
    /// A pool of `bytes` that belongs to no budget.
    #[must_use]
    pub fn fixed(bytes: u64) -> Self {
        Budget::new(0).pool(PoolSpec {
            name: "fixed",
            kind: PoolKind::Work,
            guaranteed: bytes,
            capacity: bytes,
            per_holder: bytes,
            set_aside: 0,
        })
    }

    pub(crate) fn lock(&self) -> (MutexGuard<'_, Accounts>, usize) {
        let mut accounts = self.0.accounts.lock();
        accounts.locks += 1;
        (accounts, self.0.index)
    }

    /// How often the pools of its budget have taken their common lock. All cores contend for it, so tests limit this count.
    #[must_use]
    pub fn budget_locks(&self) -> u64 {
        self.0.accounts.lock().locks
    }

    /// Its limits.
    #[must_use]
    pub fn spec(&self) -> &PoolSpec {
        &self.0.spec
    }

    /// The most that it can use while the reserve has room.
    #[must_use]
    pub fn capacity(&self) -> u64 {
        self.0.spec.capacity
    }

    /// The bytes in use.
    #[must_use]
    pub fn used(&self) -> u64 {
        let (accounts, pool) = self.lock();
        accounts.pools[pool].used()
    }

    /// How much more it can take now. That is less than its unused capacity while other pools have the reserve.
    #[must_use]
    pub fn room(&self) -> u64 {
        let (accounts, pool) = self.lock();
        accounts.room(pool)
    }

    /// The sum of a holder's charges.
    #[must_use]
    pub fn leased(&self, holder: &Holder) -> u64 {
        let (accounts, pool) = self.lock();
        accounts.pools[pool].leased(Some(holder))
    }

    /// How much more a holder can take without exceeding its fair limit.
    #[must_use]
    pub fn fair_room(&self, holder: Option<&Holder>) -> usize {
        let (accounts, pool) = self.lock();
        let own = accounts.pools[pool].leased(holder);
        usize::try_from(accounts.fair_limit(pool, own).saturating_sub(own)).unwrap_or(usize::MAX)
    }

    /// Whether a request is waiting because the pool is full.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        let (accounts, pool) = self.lock();
        accounts.pools[pool].is_exhausted()
    }

    /// Records that a cache has `bytes`, and returns the size that it must shrink to. Call it regularly: other pools take the
    /// reserve as if the caches did not have it.
    #[must_use]
    pub fn fit_cache(&self, bytes: u64) -> u64 {
        let (mut accounts, pool) = self.lock();
        accounts.fit_cache(pool, bytes)
    }

    /// A charge of no bytes, which can grow.
    #[must_use]
    pub fn empty(&self, holder: Option<&Holder>) -> Charge {
        Charge::new(self.clone(), holder.cloned())
    }

    /// Counts `bytes` that are in use already, whether or not there is room.
    #[must_use]
    pub fn count(&self, holder: Option<&Holder>, bytes: usize) -> Charge {
        let mut charge = self.empty(holder);
        charge.set(bytes);
        charge
    }

    /// Takes `bytes` if that is possible without waiting.
    #[must_use]
    pub fn try_charge(&self, holder: Option<&Holder>, bytes: usize) -> Option<Charge> {
        let mut charge = self.empty(holder);
        charge.try_resize(bytes).then_some(charge)
    }

    /// Takes `bytes` that the holder can do without, if that is possible within its fair limit.
    #[must_use]
    pub fn try_charge_spare(&self, holder: Option<&Holder>, bytes: usize) -> Option<Charge> {
        let mut charge = self.empty(holder);
        charge.try_resize_spare(bytes).then_some(charge)
    }

    /// Waits for `bytes`. The holder's other charges in this pool must be able to end meanwhile; otherwise use [`Charge::grow`].
    pub async fn charge(&self, holder: Option<&Holder>, bytes: usize) -> Charge {
        let mut charge = self.empty(holder);
        charge.grow(bytes).await;
        charge
    }

    pub(crate) fn disconnect_stalled(&self) {
        let (now, (mut accounts, pool)) = (Instant::now(), self.lock());
        let account = &mut accounts.pools[pool];
        if account.checked_at.is_some_and(|at| now < at + CHECK_INTERVAL) {
            return;
        }
        account.checked_at = Some(now);
        let stalled = account.stalled(now);
        drop(accounts);
        for holder in stalled.iter().filter(|holder| !holder.disconnected().is_cancelled()) {
            tracing::warn!(
                pool = self.0.spec.name,
                "closing a stalled connection, because others need its memory"
            );
            holder.disconnected().cancel();
        }
    }
}
