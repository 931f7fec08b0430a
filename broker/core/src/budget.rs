//! A share of the broker's memory.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Hands out bytes in order of arrival. A charge larger than the whole budget takes all of it, so it runs alone.
pub(crate) struct Budget {
    bytes: Arc<Semaphore>,
    capacity: u32,
    waiting: AtomicUsize,
}

/// Bytes of a [`Budget`], returned on drop.
#[derive(Debug, Default)]
pub(crate) struct Charge(Option<OwnedSemaphorePermit>);

struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Budget {
    pub(crate) fn new(bytes: u64) -> Self {
        let capacity = u32::try_from(bytes).unwrap_or(u32::MAX);
        Self { bytes: Arc::new(Semaphore::new(capacity as usize)), capacity, waiting: AtomicUsize::new(0) }
    }

    /// Waits for `bytes`. The caller must hold no other charge, or two callers could wait for each other.
    pub(crate) async fn charge(&self, bytes: usize) -> Charge {
        let mut charge = Charge::default();
        if self.try_resize(&mut charge, bytes) {
            return charge;
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        // The semaphore is never closed.
        Charge(self.bytes.clone().acquire_many_owned(self.clamp(bytes)).await.ok())
    }

    /// Grows or shrinks `charge` to `bytes` without waiting. Returns false, and changes nothing, if there is no room.
    pub(crate) fn try_resize(&self, charge: &mut Charge, bytes: usize) -> bool {
        let wanted = self.clamp(bytes);
        let held = self.clamp(charge.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits));
        if wanted <= held {
            drop(charge.0.as_mut().and_then(|permit| permit.split((held - wanted) as usize)));
            return true;
        }
        let Ok(mut more) = self.bytes.clone().try_acquire_many_owned(wanted - held) else { return false };
        if let Some(permit) = charge.0.take() {
            more.merge(permit);
        }
        charge.0 = Some(more);
        true
    }

    /// Whether a request is waiting for memory.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    fn clamp(&self, bytes: usize) -> u32 {
        u32::try_from(bytes).unwrap_or(u32::MAX).min(self.capacity)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn an_oversized_charge_waits_until_it_is_alone() {
        let budget = Budget::new(100);
        let mut small = Charge::default();
        assert!(budget.try_resize(&mut small, 60));
        assert!(!budget.try_resize(&mut Charge::default(), 41));
        assert!(budget.try_resize(&mut small, 10));
        assert!(budget.try_resize(&mut Charge::default(), 90));

        let mut huge = Box::pin(budget.charge(1_000));
        assert!((&mut huge).now_or_never().is_none());
        assert!(budget.is_exhausted());
        drop(small);
        let _huge = huge.now_or_never().unwrap();
        assert!(!budget.is_exhausted());
        assert!(!budget.try_resize(&mut Charge::default(), 1));
    }
}
