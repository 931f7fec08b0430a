//! Which partitions a stream holds, how far it has read them, and what is uncommitted. A pure state machine.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use tidemill_types::{Offset, PartitionId, TopicId};
use tokio::time::Instant;

use super::pace::Progress;

/// The commit of a response without records changes no offset, so the stream cannot see it. It waits this long for one.
pub(super) const UNSEEN_COMMIT_WAIT: Duration = Duration::from_secs(2);

/// A partition with the member epoch at which it was assigned. Each assignment of a partition has its own epoch.
pub(super) type Grant = (PartitionId, u64);

#[derive(Debug, Default)]
pub(super) struct Positions {
    partitions: BTreeMap<PartitionId, Position>,
    abandoned: bool,
    /// The number of tokens issued so far, which is also the index of the next response.
    tokens: u64,
    /// The tokens before this index are known to be committed.
    committed_tokens: u64,
    /// Revoked partitions that the client has not been told about, with the offset after their last delivery.
    unannounced: BTreeMap<PartitionId, Offset>,
}

/// Consecutive offsets of one partition in one response. Without bytes, it covers only records that the filter has skipped.
#[derive(Debug)]
struct Delivery {
    response: u64,
    start: Offset,
    end: Offset,
    /// Those that are not committed yet.
    records: usize,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Position {
    epoch: u64,
    /// The next offset to deliver; `None` until the start is known.
    next: Option<Offset>,
    /// The group's offset, as far as the stream knows.
    committed: Option<Offset>,
    /// The client is taken to have finished the records before it, although it has not committed them.
    assumed: Option<Offset>,
    /// The deliveries that are not known to be committed, oldest first.
    uncommitted: VecDeque<Delivery>,
    uncommitted_bytes: usize,
    uncommitted_records: usize,
    /// The index of the last response whose token names this partition.
    last_token: Option<u64>,
    /// Records before `next` were skipped, and no token covers them yet.
    has_skipped: bool,
    /// Set while the partition is being revoked: when to release it even without a commit.
    release_at: Option<Instant>,
}

impl Position {
    /// The offset after everything that tokens have covered.
    fn delivered(&self) -> Option<Offset> {
        self.uncommitted.back().map(|d| d.end).or(self.committed)
    }

    /// The last response that the consumer must commit before this partition can move.
    fn awaited(&self) -> Option<u64> {
        self.uncommitted.back().map(|d| d.response).or(self.last_token)
    }
}

impl Positions {
    /// Applies an assignment. Newly revoked partitions stop being read and are held until `release_at`, unless the consumer commits.
    pub(super) fn assign(&mut self, assigned: &[Grant], revoking: &[Grant], release_at: Instant) {
        let mut before = std::mem::take(&mut self.partitions);
        let mut take = |(id, epoch): &Grant| {
            before.get(id).filter(|p| p.epoch == *epoch)?;
            before.remove(id)
        };
        for grant in assigned {
            let position = take(grant).unwrap_or_else(|| Position { epoch: grant.1, ..Position::default() });
            self.partitions.insert(grant.0, position);
        }
        for grant in revoking {
            if let Some(mut position) = take(grant) {
                if position.release_at.is_none() {
                    position.release_at = Some(release_at);
                    self.unannounced.extend(position.delivered().map(|offset| (grant.0, offset)));
                }
                self.partitions.insert(grant.0, position);
            }
        }
        self.abandoned |= before.values().any(|p| !p.uncommitted.is_empty());
        let lost = before.iter().filter(|(_, p)| p.release_at.is_none());
        self.unannounced.extend(lost.filter_map(|(id, p)| Some((*id, p.delivered()?))));
    }

    /// Takes up to `count` partitions that were revoked or lost since the last call, with the offset after their last delivery.
    pub(super) fn take_revocations(&mut self, count: usize) -> Vec<(PartitionId, Offset)> {
        std::iter::from_fn(|| self.unannounced.pop_first()).take(count).collect()
    }

    pub(super) fn has_revocations(&self) -> bool {
        !self.unannounced.is_empty()
    }

    /// Ends the wait for a commit of the revoked partitions that `is_deleted` selects, because none can succeed.
    pub(super) fn expire_deleted(&mut self, now: Instant, is_deleted: impl Fn(PartitionId) -> bool) {
        for (id, position) in &mut self.partitions {
            if position.release_at.is_some() && is_deleted(*id) {
                position.release_at = Some(now);
            }
        }
    }

    /// Releases the revoked partitions that are fully committed or have waited long enough. Returns whether there were any.
    ///
    /// A partition also waits for the later tokens that name it. They would be refused once it has moved, which would abort a
    /// transaction.
    pub(super) fn release(&mut self, now: Instant) -> bool {
        let before = self.partitions.len();
        let oldest = self.partitions.values().filter_map(|p| Some(p.uncommitted.front()?.response)).min();
        self.partitions.retain(|_, p| {
            let awaited = p.awaited();
            let Some(release_at) = &mut p.release_at else { return true };
            let Some(awaited) = awaited else { return false };
            if oldest.is_none_or(|oldest| oldest > awaited) {
                if awaited < self.committed_tokens {
                    return false;
                }
                *release_at = (*release_at).min(now + UNSEEN_COMMIT_WAIT);
            }
            let keep = *release_at > now;
            self.abandoned |= !keep && !p.uncommitted.is_empty();
            keep
        });
        self.partitions.len() < before
    }

    /// Whether a partition was ever given up with uncommitted deliveries, which its next holder receives again.
    pub(super) fn has_abandoned_deliveries(&self) -> bool {
        self.abandoned
    }

    pub(super) fn held(&self) -> BTreeSet<PartitionId> {
        self.partitions.keys().copied().collect()
    }

    pub(super) fn is_revoking(&self) -> bool {
        self.partitions.values().any(|p| p.release_at.is_some())
    }

    pub(super) fn unstarted(&self) -> Vec<Grant> {
        self.partitions.iter().filter(|(_, p)| p.next.is_none()).map(|(id, p)| (*id, p.epoch)).collect()
    }

    /// Sets the start offset, unless it was looked up for an earlier assignment of the partition.
    pub(super) fn start(&mut self, (id, epoch): Grant, offset: Offset) {
        if let Some(p) = self.partitions.get_mut(&id).filter(|p| p.epoch == epoch) {
            p.next.get_or_insert(offset);
            p.committed.get_or_insert(offset);
        }
    }

    /// The next offset of a partition that may be read.
    pub(super) fn next(&self, id: PartitionId) -> Option<Offset> {
        self.partitions.get(&id).filter(|p| p.release_at.is_none())?.next
    }

    pub(super) fn readable(&self) -> impl Iterator<Item = (PartitionId, Offset)> {
        self.partitions
            .iter()
            .filter(|(_, p)| p.release_at.is_none())
            .filter_map(|(id, p)| Some((*id, p.next?)))
    }

    /// The offset before which the client has finished each partition of a topic that has `count` of them.
    pub(super) fn finished(&self, topic: TopicId, count: u32) -> Vec<(u32, Offset)> {
        let has_all = (0..count).all(|index| self.next(PartitionId { topic, index }).is_some());
        let finished = |(id, p): (&PartitionId, &Position)| {
            let offset =
                if has_all || p.uncommitted_records == 0 { p.next } else { p.committed.max(p.assumed) };
            Some((id.index, offset?))
        };
        self.partitions.iter().filter(|(id, _)| id.topic == topic).filter_map(finished).collect()
    }

    /// Counts everything that was delivered as [finished](Self::finished).
    pub(super) fn assume_finished(&mut self) {
        self.partitions.values_mut().for_each(|p| p.assumed = p.next);
    }

    /// Moves a partition to `next`. `records` of `bytes` in total go into the next response and need a commit.
    pub(super) fn advance(&mut self, id: PartitionId, next: Offset, records: usize, bytes: usize) {
        let Some(p) = self.partitions.get_mut(&id) else { return };
        p.next = Some(next);
        if bytes > 0 {
            let start = p.delivered().unwrap_or(next);
            p.uncommitted.push_back(Delivery { response: self.tokens, start, end: next, records, bytes });
            p.uncommitted_bytes += bytes;
            p.uncommitted_records += records;
            p.has_skipped = false;
        }
    }

    /// Moves a partition to `next` over records that are not delivered, but need a commit for the group's lag to fall.
    pub(super) fn skip(&mut self, id: PartitionId, next: Offset) {
        let Some(p) = self.partitions.get_mut(&id) else { return };
        p.has_skipped |= p.next < Some(next);
        p.next = Some(next);
    }

    /// Whether [`Self::deliver_skipped`] would change anything.
    pub(super) fn has_skipped(&self) -> bool {
        self.partitions.values().any(|p| p.has_skipped && p.release_at.is_none())
    }

    /// Counts the skipped records as delivered, because a token is about to cover them. They never pause the stream.
    pub(super) fn deliver_skipped(&mut self) {
        for p in self.partitions.values_mut().filter(|p| p.has_skipped && p.release_at.is_none()) {
            p.has_skipped = false;
            let (Some(start), Some(end)) = (p.delivered(), p.next) else { continue };
            // Flow control does not limit these entries, so consecutive ones are merged.
            if p.uncommitted.back().is_some_and(|d| d.bytes == 0) {
                p.uncommitted.pop_back();
            }
            p.uncommitted.push_back(Delivery { response: self.tokens, start, end, records: 0, bytes: 0 });
        }
    }

    /// Ends a response. Returns its index, the offsets of its token, and how many offsets before each belong to the response.
    pub(super) fn issue_token(&mut self) -> (u64, Vec<(PartitionId, Offset)>, Vec<u64>) {
        let (response, mut offsets, mut spans) = (self.tokens, Vec::new(), Vec::new());
        self.tokens += 1;
        for (id, p) in &mut self.partitions {
            let Some(end) = p.uncommitted.back().map(|d| d.end) else { continue };
            let first = p.uncommitted.iter().rev().take_while(|d| d.response == response).last();
            offsets.push((*id, end));
            spans.push(first.map_or(0, |d| end.0.abs_diff(d.start.0)));
            p.last_token = Some(response);
        }
        (response, offsets, spans)
    }

    /// Records the group's committed offsets. Returns the progress, if there is any. A revoked partition then waits until
    /// `release_at`, provided that the consumer is still working towards it.
    pub(super) fn committed(
        &mut self,
        offsets: &[(PartitionId, Offset)],
        release_at: Instant,
    ) -> Option<Progress> {
        let (mut records, mut responses, mut oldest) = (0, BTreeSet::new(), None::<u64>);
        for &(id, offset) in offsets {
            let Some(p) = self.partitions.get_mut(&id).filter(|p| p.committed < Some(offset)) else {
                continue;
            };
            let Some(response) = p.uncommitted.front().map(|d| d.response) else { continue };
            p.committed = Some(offset);
            oldest = Some(oldest.map_or(response, |oldest| oldest.min(response)));
            let before = p.uncommitted_records;
            let covered = p.uncommitted.partition_point(|d| d.end <= offset);
            for d in p.uncommitted.drain(..covered) {
                p.uncommitted_bytes -= d.bytes;
                p.uncommitted_records -= d.records;
                responses.extend((d.records > 0).then_some(d.response));
                self.committed_tokens = self.committed_tokens.max(d.response + 1);
            }
            if let Some(d) = p.uncommitted.front_mut() {
                let left = d.records.min(usize::try_from(d.end.0 - offset.0).unwrap_or(usize::MAX));
                p.uncommitted_records -= d.records - left;
                d.records = left;
            }
            records += before - p.uncommitted_records;
        }
        let oldest = oldest?;
        for p in self.partitions.values_mut().filter(|p| p.awaited() >= Some(oldest)) {
            p.release_at = p.release_at.map(|at| at.max(release_at));
        }
        Some(Progress { records, responses: responses.len() })
    }

    /// The offsets that commit everything delivered so far.
    pub(super) fn uncommitted(&self) -> Vec<(PartitionId, Offset)> {
        self.partitions.iter().filter_map(|(id, p)| Some((*id, p.uncommitted.back()?.end))).collect()
    }

    pub(super) fn uncommitted_records(&self) -> usize {
        self.partitions.values().map(|p| p.uncommitted_records).sum()
    }

    pub(super) fn has_uncommitted(&self) -> bool {
        self.partitions.values().any(|p| !p.uncommitted.is_empty())
    }

    /// Whether a token names a partition and is not known to be committed.
    pub(super) fn has_unseen_token(&self) -> bool {
        self.partitions.values().any(|p| p.last_token >= Some(self.committed_tokens))
    }

    pub(super) fn uncommitted_bytes(&self) -> usize {
        self.partitions.values().map(|p| p.uncommitted_bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    const A: PartitionId = PartitionId { topic: TopicId(1), index: 0 };
    const B: PartitionId = PartitionId { topic: TopicId(1), index: 1 };
    const WAIT: Duration = Duration::from_secs(10);

    /// Both partitions have 100 uncommitted bytes up to offset 5.
    fn delivered(now: Instant) -> Positions {
        let mut p = Positions::default();
        p.assign(&[(A, 1), (B, 1)], &[], now);
        for id in [A, B] {
            p.start((id, 1), Offset(0));
            p.advance(id, Offset(5), 5, 100);
        }
        p.issue_token();
        p
    }

    fn commit(p: &mut Positions, id: PartitionId, offset: i64) -> bool {
        p.committed(&[(id, Offset(offset))], Instant::now()).is_some()
    }

    #[test]
    fn a_commit_frees_only_the_deliveries_that_it_covers() {
        let mut p = delivered(Instant::now());
        p.advance(A, Offset(9), 4, 30);
        assert!(!commit(&mut p, A, 0) && commit(&mut p, A, 4));
        assert_eq!((p.uncommitted_records(), p.uncommitted_bytes()), (10, 230));
        assert!(commit(&mut p, A, 5) && commit(&mut p, B, 5));
        assert_eq!((p.uncommitted(), p.uncommitted_bytes()), (vec![(A, Offset(9))], 30));
    }

    #[test]
    fn a_revoked_partition_is_not_read_and_is_held_until_its_commit() {
        let now = Instant::now();
        let mut p = delivered(now);
        p.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
        assert_eq!(p.readable().collect::<Vec<_>>(), [(A, Offset(5))]);
        assert!(!p.release(now));
        assert_eq!(p.uncommitted().len(), 2);
        assert!(commit(&mut p, A, 5) && commit(&mut p, B, 5));
        assert!(p.release(now));
        // The coordinator repeats the revocation until it is confirmed.
        p.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
        assert_eq!(p.held(), BTreeSet::from([A]));
        assert!(!p.has_abandoned_deliveries());
    }

    #[test]
    fn a_revocation_waits_while_the_consumer_works_towards_the_partition() {
        let now = Instant::now();
        let mut p = delivered(now);
        p.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
        assert!(p.committed(&[(A, Offset(2))], now + 2 * WAIT).is_some() && !p.release(now + WAIT));
        assert!(p.committed(&[(A, Offset(2))], now + 9 * WAIT).is_none());
        // Commits of later responses do not help a partition that they leave out.
        p.advance(A, Offset(9), 4, 30);
        p.issue_token();
        p.committed(&[(A, Offset(5))], now + 3 * WAIT);
        p.committed(&[(A, Offset(9))], now + 9 * WAIT);
        assert!(!p.release(now + 2 * WAIT) && p.release(now + 3 * WAIT));
    }

    #[test]
    fn a_revoked_partition_is_held_for_every_token_that_names_it() {
        let now = Instant::now();
        let mut p = delivered(now);
        p.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
        p.advance(A, Offset(9), 4, 30);
        assert_eq!(p.issue_token(), (1, vec![(A, Offset(9)), (B, Offset(5))], vec![4, 0]));
        assert!(commit(&mut p, A, 5) && commit(&mut p, B, 5) && !p.release(now));
        p.advance(A, Offset(12), 3, 30);
        assert_eq!(p.issue_token().1, [(A, Offset(12))]);
        assert!(commit(&mut p, A, 9) && p.release(now) && !p.has_abandoned_deliveries());
    }

    #[test]
    fn a_revocation_is_announced_once_and_waits_briefly_for_that_token() {
        let now = Instant::now();
        let mut p = delivered(now);
        for expected in [vec![(B, Offset(5))], vec![]] {
            p.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
            assert_eq!(p.take_revocations(9), expected);
        }
        p.issue_token();
        assert!(commit(&mut p, A, 5) && commit(&mut p, B, 5) && !p.release(now));
        assert!(p.release(now + UNSEEN_COMMIT_WAIT));
        p.assign(&[], &[], now);
        assert_eq!(p.take_revocations(9), [(A, Offset(5))]);
    }

    #[test]
    fn later_assignments_do_not_extend_a_revocation() {
        let now = Instant::now();
        let mut p = delivered(now);
        p.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
        p.assign(&[(A, 1)], &[(B, 1)], now + 2 * WAIT);
        assert!(p.release(now + WAIT));
        assert_eq!((p.uncommitted_bytes(), p.has_abandoned_deliveries()), (100, true));
    }

    #[test]
    fn a_new_assignment_of_a_partition_starts_from_scratch() {
        let now = Instant::now();
        let mut p = delivered(now);
        p.assign(&[(A, 3), (B, 1)], &[], now);
        commit(&mut p, B, 5);
        assert!(p.has_abandoned_deliveries());
        p.start((A, 1), Offset(0));
        assert_eq!((p.unstarted(), p.uncommitted_bytes()), (vec![(A, 3)], 0));
    }

    #[test]
    fn tokens_cover_skipped_records_without_using_the_window() {
        let mut p = delivered(Instant::now());
        p.skip(A, Offset(5));
        assert!(!p.has_skipped());
        for next in 6..=50 {
            p.skip(A, Offset(next));
            assert!(p.has_skipped());
            p.deliver_skipped();
        }
        assert_eq!((p.uncommitted(), p.uncommitted_bytes()), (vec![(A, Offset(50)), (B, Offset(5))], 200));
        assert_eq!((p.has_skipped(), p.partitions[&A].uncommitted.len()), (false, 2));
        assert!(commit(&mut p, A, 5) && commit(&mut p, B, 5));
        assert_eq!((p.has_uncommitted(), p.uncommitted_bytes()), (true, 0));
        assert!(commit(&mut p, A, 50) && !p.has_uncommitted());
    }

    #[test]
    fn skipped_records_that_no_token_covers_do_not_delay_a_revocation() {
        let now = Instant::now();
        let mut p = delivered(now);
        assert!(commit(&mut p, A, 5) && commit(&mut p, B, 5));
        p.skip(B, Offset(9));
        p.assign(&[(A, 1)], &[(B, 1)], now + WAIT);
        assert!(!p.has_skipped());
        p.deliver_skipped();
        assert!(p.release(now) && !p.has_abandoned_deliveries());
    }
}
