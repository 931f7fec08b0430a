//! Memory that travels with its data.

use std::{future::poll_fn, task::Poll};

use crate::{
    Holder, Pool, PoolKind,
    accounts::{Claim, Held, Lane, Need},
    pool::CHECK_INTERVAL,
};

/// Bytes of a [`Pool`], returned on drop. The default belongs to no pool, and accepts any size without counting it.
#[derive(Debug, Default)]
pub struct Charge {
    pool: Option<Pool>,
    holder: Option<Holder>,
    held: Held,
}

impl Charge {
    pub(crate) fn new(pool: Pool, holder: Option<Holder>) -> Self {
        Self { pool: Some(pool), holder, held: Held::default() }
    }

    /// Its size.
    #[must_use]
    pub fn bytes(&self) -> usize {
        usize::try_from(self.held.bytes).unwrap_or(usize::MAX)
    }

    /// Grows or shrinks to `bytes` without waiting. Returns false, and changes nothing, if there is no room. An empty charge
    /// may grow to its holder's limit, and any other only to the fair limit.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        self.try_claim(bytes, if self.held.bytes == 0 { Need::Progress } else { Need::Spare })
    }

    /// As [`Self::try_resize`], but even an empty charge stays within the fair limit.
    pub fn try_resize_spare(&mut self, bytes: usize) -> bool {
        self.try_claim(bytes, Need::Spare)
    }

    /// As [`Self::grow`], but it returns false instead of waiting.
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        self.try_claim(bytes, self.need())
    }

    /// Waits until it has `bytes`. One that is not empty may overdraw the pool, so the caller must limit `bytes`. The client
    /// does not count as stalled meanwhile.
    pub async fn grow(&mut self, bytes: usize) {
        if !self.try_grow(bytes) {
            Box::pin(self.wait_for(bytes)).await;
        }
    }

    /// Changes its size without any check, for memory that is in use already.
    pub fn set(&mut self, bytes: usize) {
        self.replace(Held { bytes: bytes as u64, ..self.held });
    }

    /// Moves up to `bytes` into a new charge, which is not watched.
    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Self {
        let bytes = self.held.bytes.min(bytes as u64);
        let mut part =
            Self { pool: self.pool.clone(), holder: self.holder.clone(), held: Held { bytes, ..self.held } };
        self.held.bytes -= bytes;
        part.unwatch();
        part
    }

    /// Declares that it now ends only if the client sends or reads.
    pub fn watch(&mut self) {
        self.set_watched(true);
    }

    /// Declares that it no longer depends on the client.
    pub fn unwatch(&mut self) {
        self.set_watched(false);
    }

    fn set_watched(&mut self, is_watched: bool) {
        if self.held.is_watched != is_watched {
            self.replace(Held { is_watched, ..self.held });
        }
    }

    fn need(&self) -> Need {
        if self.held.bytes == 0 { Need::Progress } else { Need::Finish }
    }

    fn replace(&mut self, mut new: Held) {
        if new.bytes == 0 {
            new.lane = Lane::Main;
        }
        if let Some(pool) = self.pool.as_ref().filter(|_| self.held.bytes > 0 || new.bytes > 0) {
            let (mut accounts, pool) = pool.lock();
            accounts.change(pool, self.holder.as_ref(), self.held, new);
        }
        self.held = new;
    }

    fn claim(&self, bytes: usize, need: Need) -> Claim<'_> {
        Claim { holder: self.holder.as_ref(), held: self.held, bytes: bytes as u64, need }
    }

    fn try_claim(&mut self, bytes: usize, need: Need) -> bool {
        let Some(pool) = self.pool.as_ref().filter(|_| bytes as u64 > self.held.bytes) else {
            self.set(bytes);
            return true;
        };
        let (mut accounts, pool) = pool.lock();
        let granted = accounts.try_claim(pool, self.claim(bytes, need));
        self.held = granted.unwrap_or(self.held);
        granted.is_some()
    }

    async fn wait_for(&mut self, bytes: usize) {
        let Some(pool) = self.pool.clone() else { return };
        let was_watched = self.held.is_watched;
        self.unwatch();
        let ticket = {
            let ((mut accounts, index), claim) = (pool.lock(), self.claim(bytes, self.need()));
            match accounts.try_claim(index, claim) {
                Some(held) => Err(held),
                None => Ok(accounts.enqueue(index, claim)),
            }
        };
        let ticket = ticket.map_err(|held| self.held = held).ok();
        let _waiting = Waiting { charge: self, ticket, was_watched };
        let Some(ticket) = ticket else { return };
        let granted = || {
            poll_fn(|cx| {
                let (mut accounts, index) = pool.lock();
                if accounts.is_granted(index, ticket, cx.waker()) { Poll::Ready(()) } else { Poll::Pending }
            })
        };
        if !matches!(pool.spec().kind, PoolKind::Transfer(_)) {
            return granted().await;
        }
        while tokio::time::timeout(CHECK_INTERVAL, granted()).await.is_err() {
            pool.disconnect_stalled();
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Ends a wait, also if it is cancelled, and gives the charge whatever was granted.
struct Waiting<'a> {
    charge: &'a mut Charge,
    ticket: Option<u64>,
    was_watched: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let (Some(pool), Some(ticket)) = (&self.charge.pool, self.ticket) {
            let (mut accounts, pool) = pool.lock();
            self.charge.held = accounts.leave(pool, ticket).unwrap_or(self.charge.held);
        }
        self.charge.set_watched(self.was_watched);
    }
}
