//! What a partition may write while the bookies' disks are full.
//!
//! New records are refused first. Essential writes go on in the bookies' headroom: everything in an internal topic, transaction
//! markers, and the entries without records that a roll needs. Messages that leave a queue, and key compaction, may use the spare part of it.

use std::{sync::atomic::Ordering, time::Duration};

use tidemill_ledger::{BookieTable, core::spare::Spare};
use tidemill_types::{BookieState, TopicConfig};
use tokio::time::{Instant, sleep_until};

use super::Appender;
use crate::{ProduceError, partition::pending::Reservation};

/// How often a write that waits for space checks again.
const RECHECK: Duration = Duration::from_millis(50);

/// The setting by which a broker marks the configuration of an internal topic's logs. It is never stored.
pub const INTERNAL_SETTING: &str = "internal";

pub(in crate::partition) fn is_internal(config: &TopicConfig) -> bool {
    config.settings.get(INTERNAL_SETTING).is_some()
}

/// Where a write can go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) enum Room {
    /// Enough bookies are writable.
    Free,
    /// Only essential writes are possible.
    Headroom,
    /// Nothing can be written.
    Full,
}

impl Appender {
    pub(in crate::partition) fn is_internal(&self) -> bool {
        is_internal(&self.state.lock().config)
    }

    pub(in crate::partition) fn room(&self) -> Room {
        let table = self.owner.ctx.meta.bookies().borrow().clone();
        if !table.iter().any(|b| b.state == BookieState::Ro) {
            return Room::Free;
        }
        let ack_quorum = self.state.lock().config.replication.ack_quorum;
        if !lacks_writable(&table, ack_quorum) {
            return Room::Free;
        }
        let usable =
            table.iter().filter(|b| b.state == BookieState::Rw || self.owner.ctx.ledgers.has_headroom(b));
        if usable.count() >= usize::from(ack_quorum) { Room::Headroom } else { Room::Full }
    }

    pub(in crate::partition) fn disks_are_full(&self) -> bool {
        match self.room() {
            Room::Free => false,
            Room::Headroom => !self.is_internal(),
            Room::Full => true,
        }
    }

    /// A reservation for messages that leave a queue. It does not wait for full disks to be freed, because that may depend on it.
    pub(in crate::partition) async fn reserve_for_move(
        &self,
        bytes: usize,
        is_urgent: bool,
    ) -> Result<Reservation, ProduceError> {
        let is_essential = self.claim_spare_headroom(bytes as u64, is_urgent).await?;
        Ok(Reservation { is_essential, is_move: true, ..self.reserve(bytes, is_essential, None).await? })
    }

    /// Returns true if the disks are full and `bytes` may use their spare headroom, and false if they are not full.
    pub(in crate::partition) async fn claim_spare_headroom(
        &self,
        bytes: u64,
        is_urgent: bool,
    ) -> Result<bool, ProduceError> {
        let retry_after = self.owner.ctx.config.produce_wait;
        let until = Instant::now() + retry_after;
        loop {
            let spare = match self.room() {
                Room::Free => return Ok(false),
                Room::Headroom => self.owner.ctx.ledgers.take_spare_headroom(bytes, is_urgent),
                Room::Full => Spare::UsedUp,
            };
            match spare {
                Spare::Granted => return Ok(true),
                Spare::UsedUp => {
                    let ack_quorum = self.config().replication.ack_quorum;
                    return Err(ProduceError::DiskFull { ack_quorum, retry_after });
                }
                Spare::Later if Instant::now() >= until => {
                    return Err(ProduceError::Overloaded { retry_after });
                }
                Spare::Later => sleep_until(Instant::now() + RECHECK).await,
            }
        }
    }

    /// Waits for disk space before anything is submitted, so nothing is written if the disks stay full. All requests
    /// share one deadline; otherwise the batches of one stream would each wait in turn. Returns where the write goes.
    pub(super) async fn wait_for_disks(&self, wait: Duration, is_marker: bool) -> Result<Room, ProduceError> {
        let since = &self.owner.ctx.full_since;
        let fits =
            |room: Room| room == Room::Free || (room == Room::Headroom && (is_marker || self.is_internal()));
        let room = self.room();
        if fits(room) {
            if room == Room::Free && since.load(Ordering::Relaxed) != 0 {
                since.store(0, Ordering::Relaxed);
            }
            return Ok(room);
        }
        let now = u64::try_from(self.owner.ctx.clock.boottime().as_millis()).unwrap_or(u64::MAX - 1) + 1;
        let first = match since.compare_exchange(0, now, Ordering::Relaxed, Ordering::Relaxed) {
            Ok(_) => now,
            Err(first) => first,
        };
        let until = Instant::now() + wait.saturating_sub(Duration::from_millis(now.saturating_sub(first)));
        while Instant::now() < until {
            sleep_until(until.min(Instant::now() + RECHECK)).await;
            let room = self.room();
            if fits(room) {
                return Ok(room);
            }
        }
        Err(ProduceError::DiskFull { ack_quorum: self.config().replication.ack_quorum, retry_after: wait })
    }
}

/// Whether full disks leave no ack quorum. Unreachable bookies count as writable, because they return or are replaced.
fn lacks_writable(table: &BookieTable, ack_quorum: u8) -> bool {
    let count = |state| table.iter().filter(|b| b.state == state).count();
    count(BookieState::Rw) < usize::from(ack_quorum) && count(BookieState::Ro) > 0
}
