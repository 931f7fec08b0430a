//! What happens when a coordinator starts, a session ends, or nobody uses a queue any more.

use std::{collections::BTreeSet, time::Duration};

use tidemill_types::SessionId;

use super::{Held, RosterChange, holders, slot_of};
use crate::{Now, Options, Queue};

impl Queue {
    /// The number of consumers.
    #[must_use]
    pub fn consumer_count(&self) -> usize {
        self.consumers.roster.consumers.len()
    }

    /// Whether [`Self::end_sessions`] has anything to check.
    #[must_use]
    pub fn has_links(&self) -> bool {
        !self.consumers.roster.links.is_empty()
    }

    /// Removes the consumers and ends the leases of every session that is not in `live`, the sessions in the metadata at
    /// `revision`. Returns false if that revision is too old to decide about all of them.
    pub fn end_sessions(
        &mut self,
        live: &BTreeSet<SessionId>,
        revision: u64,
        options: &Options,
        now: Now,
    ) -> bool {
        let unlisted = self.consumers.roster.links.iter().filter(|(_, link)| !live.contains(&link.session));
        let unlisted: Vec<(u16, u64)> = unlisted.map(|(slot, link)| (*slot, link.revision)).collect();
        let (before, mut is_decided) = (self.consumer_count(), true);
        for (slot, live_at) in unlisted {
            if live_at > revision {
                is_decided = false;
                continue;
            }
            self.consumers.record(RosterChange::Unlinked(slot));
            self.partitions.values_mut().for_each(|p| p.release_untimed(holders(slot), options, now));
        }
        if self.consumer_count() < before {
            self.consumers_left(options, now);
        }
        is_decided
    }

    /// Whether the queue is to be deleted, because its last consumer has left or it has expired. It then takes no consumer.
    #[must_use]
    pub fn is_abandoned(&self, options: &Options) -> bool {
        self.consumers.roster.abandoned
            && (options.enforces_auto_delete() || options.enforced_expiry_ms().is_some())
    }

    /// Abandons a queue that has been unused for too long, and returns [`Self::is_abandoned`]. The time starts at the first call.
    pub fn expire(&mut self, options: &Options, now: Now) -> bool {
        if let Some(expires_ms) = options.enforced_expiry_ms().filter(|_| self.consumer_count() == 0) {
            let unused = now.mono.saturating_sub(*self.consumers.used_at.get_or_insert(now.mono));
            if unused >= Duration::from_millis(expires_ms) && !self.consumers.roster.abandoned {
                self.consumers.record(RosterChange::Abandoned(true));
            }
        } else if !self.is_abandoned(options) {
            // The settings may have changed since it was abandoned, or may get an expiry later.
            self.keep(now);
            self.consumers.used_at = None;
        }
        self.is_abandoned(options)
    }

    /// Counts as a use of the queue. Returns false if it is abandoned already.
    pub fn renew(&mut self, options: &Options, now: Now) -> bool {
        let is_alive = !self.is_abandoned(options);
        if is_alive {
            self.keep(now);
        }
        is_alive
    }

    /// Makes an abandoned queue usable again, for one that may not be deleted.
    pub fn keep(&mut self, now: Now) {
        self.consumers.used_at = Some(now.mono);
        if self.consumers.roster.abandoned {
            self.consumers.record(RosterChange::Abandoned(false));
        }
    }

    pub(crate) fn note_receive(&mut self, options: &Options, now: Now) {
        if options.expires_ms.is_some() {
            self.consumers.used_at = Some(now.mono);
        }
    }

    pub(super) fn consumers_left(&mut self, options: &Options, now: Now) {
        self.consumers.used_at = Some(now.mono);
        if options.enforces_auto_delete() && self.consumer_count() == 0 {
            self.consumers.record(RosterChange::Abandoned(true));
        }
    }

    /// Rebuilds the outboxes after a replay. They list every lease, until each link has reported what it has received.
    pub(crate) fn resume_consumers(&mut self, now: Now) {
        let mut leases = Vec::new();
        for (id, partition) in &mut self.partitions {
            // The log can end between the end of a link and that of its leases.
            let links = &self.consumers.roster.links;
            partition.release_orphans(|holder| !links.contains_key(&slot_of(holder)), now);
            let held = partition.untimed_leases(0..=u64::MAX);
            leases
                .extend(held.map(|(holder, offset, token)| (Held { token, partition: *id, offset }, holder)));
        }
        leases.sort_unstable();
        for (lease, holder) in leases {
            self.consumers.outboxes.entry(slot_of(holder)).or_default().leases.push_back((holder, lease));
        }
    }
}
