//! Memory for state that grows and shrinks, such as a queue's index.

use crate::{Charge, Pool};

/// What a share may use however little is left, so that no queue stops because of others: about 50 FIFO keys or 25 leases.
const MIN_BYTES: u64 = 8 << 10;

impl Pool {
    /// The limit of a [`Share`], or of a part of one, that uses `own` bytes. The first can take half of the pool, and each later
    /// one a part of what is left. As they drain, the limits even out.
    #[must_use]
    pub fn limit(&self, own: u64) -> u64 {
        let (accounts, pool) = self.lock();
        accounts.fair_limit(pool, own).max(MIN_BYTES)
    }
}

/// Bytes of a [`Pool`], returned on drop. It never waits: its owner checks the limit before it adds to its state.
#[derive(Debug)]
pub struct Share {
    pool: Pool,
    charge: Charge,
}

impl Share {
    /// An empty share.
    #[must_use]
    pub fn new(pool: Pool) -> Self {
        Self { charge: pool.empty(None), pool }
    }

    /// Its size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.charge.bytes() as u64
    }

    /// Records the size of the state.
    pub fn set(&mut self, bytes: u64) {
        if bytes != self.bytes() {
            self.charge.set(usize::try_from(bytes).unwrap_or(usize::MAX));
        }
    }

    /// Records that the state has grown.
    pub fn add(&mut self, bytes: u64) {
        self.set(self.bytes() + bytes);
    }

    /// Whether it may grow by `bytes`. One step may cross its limit if the pool has room for that.
    #[must_use]
    pub fn can_add(&self, bytes: u64) -> bool {
        let (own, limit) = (self.bytes(), self.pool.limit(self.bytes()));
        own + bytes <= limit || (own < limit && bytes <= self.pool.room())
    }

    /// Whether it is over its limit while the pool is used twice over, which only loading stored state can cause.
    #[must_use]
    pub fn is_excessive(&self) -> bool {
        self.pool.used() / 2 > self.pool.capacity() && self.bytes() > self.pool.limit(self.bytes())
    }
}
