//! The leader's round for positions: it copies the offsets of groups and queues, and begins planned promotions.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::RequestContext,
    api::{Isolation, MirrorProblem, MirrorProblemKind, SourcePositions},
    error::RequestError,
    peers::Service,
};
use tidemill_group::{Committed, NotCopied};
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{
    ErrorCode, GroupName, Offset, PartitionId, TopicId, TopicName,
    mirror::{MirrorRecord, MirrorState, PromotionMode},
};
use tokio::time::Instant;

use super::{
    Mirrors,
    calls::CopyOffsets,
    cutover::Cutover,
    ends::partitions,
    group_review::GroupReview,
    lead::{Term, problem},
    promotion::source_has_grown,
    round_context,
    table::{OwnTopic, Table},
};

/// A request to a coordinator takes no further offset once it has about this many bytes.
const REQUEST_BYTES: usize = 256 << 10;
/// Requests to coordinators that are in flight at once.
pub(super) const CONCURRENCY: usize = 32;
/// Metadata is cut just beyond what a coordinator accepts, so that it is refused there and cannot overflow a request.
const MAX_METADATA_BYTES: usize = 4_100;

type Positions = Vec<(GroupName, Vec<(PartitionId, Committed)>)>;

/// What keeps the offsets of a round from being complete.
#[derive(Default)]
pub(super) struct Findings {
    /// The first reason for each topic.
    blockers: BTreeMap<TopicId, String>,
    /// The reasons that are problems whether or not a promotion is requested.
    failures: BTreeSet<(TopicId, String)>,
    /// The groups and queues that have such a problem.
    pub(super) not_copied: BTreeSet<GroupName>,
}

impl Findings {
    pub(super) fn block(&mut self, topic: TopicId, why: &str) {
        self.blockers.entry(topic).or_insert_with(|| why.to_owned());
    }

    fn fail(&mut self, topic: TopicId, why: String) {
        self.block(topic, &why);
        self.failures.insert((topic, why));
    }
}

fn explain(group: &GroupName, why: NotCopied) -> String {
    let why = match why {
        NotCopied::NotMirroring => "its coordinator does not know the topic as a mirror yet",
        NotCopied::InUse => "it is in use here and behind the source; let it catch up, or delete it here",
        NotCopied::IsQueue => "a queue has its name here",
        NotCopied::OverLimit => "its metadata is too long, or its coordinator has too many groups",
    };
    format!("the offsets of group {group} are not copied: {why}")
}

/// Splits the groups of one coordinator into requests.
fn requests(groups: Positions) -> Vec<Positions> {
    let (mut all, mut current, mut bytes) = (Vec::new(), Positions::new(), 0);
    for (group, offsets) in groups {
        for offset in offsets {
            if bytes >= REQUEST_BYTES {
                all.push(std::mem::take(&mut current));
                bytes = 0;
            }
            bytes += 32 + offset.1.metadata.len();
            match current.last_mut() {
                Some((name, list)) if *name == group => list.push(offset),
                _ => {
                    bytes += group.as_str().len();
                    current.push((group.clone(), vec![offset]));
                }
            }
        }
    }
    all.extend((!current.is_empty()).then_some(current));
    all
}

impl Mirrors {
    /// Copies the positions of the source's groups and queues, on the mirror's leader, and begins the planned promotion if
    /// nothing blocks it. `mirror` is the record for which the source was read at `read_at`. A planned promotion waits until the
    /// source's high watermarks have stood still for `quiet_period`. Unchanged positions cause no write.
    ///
    /// # Errors
    /// This broker no longer leads the mirror, the mirror has changed, or the quorum is unavailable.
    pub fn follow_positions<'a>(
        &'a self,
        mirror: &'a MirrorRecord,
        source: SourcePositions,
        read_at: Instant,
        quiet_period: Duration,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let ctx = &round_context();
            let (table, record, term) = Box::pin(self.begin_periodic_round(ctx, mirror)).await?;
            // A group that the mirror has selected since would be missing from the last copy.
            if record.spec.groups != mirror.spec.groups {
                return Err(RequestError::new(ErrorCode::Conflict, "the mirror selects other groups now"));
            }
            let all = self.topics_of(&table, &record.name);
            let mut own = all.clone();
            own.retain(|topic| topic.copy.source_cluster == source.cluster);
            // A topic is left alone until its earlier offsets are flagged, or if it is about to be purged.
            let is_copied = |topic: &&OwnTopic| {
                topic.copy.state == MirrorState::Mirroring
                    && !topic.copy.flags_offsets
                    && record.resync_of(topic.record.id).is_none()
            };
            let copied: BTreeMap<&TopicName, &OwnTopic> =
                own.iter().filter(is_copied).map(|topic| (&topic.record.name, topic)).collect();
            let mut planned: Vec<&OwnTopic> = copied.values().copied().collect();
            planned.retain(|t| record.promotion_of(&t.record.name, &t.copy) == Some(PromotionMode::Planned));

            // Before the copy, so that a group that is deleted to end a conflict has its offsets again when the promotion begins.
            let local = Box::pin(self.local_commits(ctx, &source)).await?;
            let mut found = Findings::default();
            let (mut groups, mut queues) = select(&record, &source, &copied, &mut found);
            let ends = Box::pin(self.local_ends(ctx, &planned, [&groups, &queues])).await;
            clamp(&mut groups, &ends, &mut found);
            clamp(&mut queues, &ends, &mut found);
            if !planned.is_empty() && !queues.is_empty() {
                // A gap is counted before it is written, so this table has every gap before those ends.
                let latest = self.read_table(ctx).await?;
                self.check_queues(&latest, &queues, &mut found);
            }
            Box::pin(self.copy_groups(ctx, term, groups, &mut found)).await;
            Box::pin(self.copy_queues(ctx, &source, &queues, &mut found)).await;

            let source_ends: BTreeMap<_, _> = source.ends.iter().map(|(name, ends)| (name, ends)).collect();
            let review = GroupReview {
                mirror: &record,
                topics: &own,
                copied: &copied,
                source: &source,
                local: &local,
            };
            let (mut ready, mut problems) = (Vec::new(), failures(&own, &source, &found));
            problems.extend(review.missing());
            self.with_lead(&record.name, |lead| {
                review.apply(lead, &mut found);
                let cutover = Cutover {
                    mirror: &record,
                    topics: &all,
                    copied: &copied,
                    source: &source,
                    local_ends: &ends,
                    offset_blockers: &found.blockers,
                    read_at,
                    quiet_period,
                    has_registry: self.registry_of(&record).is_some(),
                };
                let needed_pass = lead.schemas.needs_final_pass();
                let topics = cutover.decide(lead);
                if lead.schemas.needs_final_pass() != needed_pass {
                    self.revised.send_replace(());
                }
                if topics.iter().any(|topic| topic.copy.state == MirrorState::Mirroring) {
                    lead.log_warnings(&record.name);
                }
                ready.extend(topics.into_iter().cloned());
                let before = std::mem::take(&mut lead.written);
                for topic in &own {
                    let (id, ends) = (topic.record.id, source_ends.get(&topic.record.name).copied());
                    let has_grown = match ends {
                        Some(Ok(ends)) => source_has_grown(&topic.copy, ends),
                        Some(Err(_)) => before.contains_key(&id),
                        None => false,
                    };
                    lead.written.extend(has_grown.then(|| (id, before.get(&id) == Some(&true))));
                }
                lead.contact = Some(Ok(()));
                lead.note_group_problems(problems);
            });
            Box::pin(self.begin_promotions(ctx, &record, PromotionMode::Planned, &ready)).await
        })
    }

    /// The local ends of the planned topics, and enough of the others to clamp the offsets. A partition is absent if its owner
    /// does not respond.
    async fn local_ends(
        &self,
        ctx: &RequestContext,
        planned: &[&OwnTopic],
        positions: [&Positions; 2],
    ) -> BTreeMap<PartitionId, Offset> {
        let mut needed: BTreeSet<PartitionId> =
            planned.iter().flat_map(|topic| partitions(&topic.record)).collect();
        let mut ends = BTreeMap::<PartitionId, Offset>::new();
        for (id, committed) in positions.into_iter().flatten().flat_map(|(_, offsets)| offsets) {
            if let Some(end) = self.reads.known_end(*id).filter(|end| committed.offset <= end.0) {
                ends.insert(*id, end);
            } else {
                needed.insert(*id);
            }
        }
        ends.retain(|id, _| !needed.contains(id));
        let queries: Vec<_> = needed.into_iter().map(|id| (id, OffsetSpec::Latest)).collect();
        let found = self.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
        ends.extend(queries.iter().zip(found).filter_map(|((id, _), end)| Some((*id, end.ok()?))));
        ends
    }

    /// A queue that has not passed a gap at the source may wait for a redriven message in it, which it would never get here.
    fn check_queues(&self, table: &Table, queues: &Positions, found: &mut Findings) {
        let metadata = self.metadata.mirror().table();
        for (queue, starts) in queues {
            for (id, start) in starts {
                let gaps = table.topics.get(&id.topic).map_or(&[][..], |copy| copy.lost.as_slice());
                let log_start = metadata.partition(*id).map_or(Offset(0), |partition| partition.log_start);
                let first = Offset(start.offset).max(log_start);
                if let Some(gap) = gaps.iter().find(|gap| gap.partition == id.index && gap.end > first) {
                    let why = format!(
                        "queue {queue} has not reached offset {} of partition {} at the source, and records before \
                         that were not copied; let its consumers get there, or promote by force",
                        gap.end, id.index
                    );
                    found.block(id.topic, &why);
                }
            }
        }
    }

    async fn copy_groups(&self, ctx: &RequestContext, term: Term, groups: Positions, found: &mut Findings) {
        let mut by_coordinator = BTreeMap::<PartitionId, Positions>::new();
        for group in groups {
            // The leader owns a partition of the offsets topic, so that exists.
            by_coordinator
                .entry(self.groups.partition_of(&group.0).unwrap_or(term.0))
                .or_default()
                .push(group);
        }
        let mut all = Vec::new();
        for (coordinator, groups) in by_coordinator {
            all.extend(requests(groups).into_iter().map(|groups| (coordinator, groups)));
        }
        for chunk in all.chunks(CONCURRENCY) {
            let mut calls = Vec::new();
            for (coordinator, groups) in chunk {
                let request = CopyOffsets { term, coordinator: *coordinator, groups: groups.clone() };
                calls.push(self.ask_owner(ctx, request));
            }
            let responses = join_all(calls).await;
            for ((_, groups), response) in chunk.iter().zip(responses) {
                let error = match response {
                    Ok(each) if each.len() == groups.len() => {
                        for ((group, _), behind) in groups.iter().zip(each) {
                            for (id, why) in behind {
                                found.fail(id.topic, explain(group, why));
                                found.not_copied.insert(group.clone());
                            }
                        }
                        continue;
                    }
                    Ok(_) => Service::Mirrors.wrong_response(),
                    Err(error) => error,
                };
                for (group, offsets) in groups {
                    found.not_copied.insert(group.clone());
                    for (id, _) in offsets {
                        found.fail(
                            id.topic,
                            format!("the offsets of group {group} cannot be stored ({})", error.code()),
                        );
                    }
                }
            }
        }
    }

    async fn copy_queues(
        &self,
        ctx: &RequestContext,
        source: &SourcePositions,
        queues: &Positions,
        found: &mut Findings,
    ) {
        let mut settled = BTreeMap::new();
        for group in &source.groups {
            for offset in group.offsets.iter().filter(|offset| !offset.settled.is_empty()) {
                let Some(topic) = self.metadata.topic_id_of(offset.topic.as_str()) else { continue };
                settled
                    .insert((&group.name, PartitionId { topic, index: offset.partition }), &offset.settled);
            }
        }
        for chunk in queues.chunks(CONCURRENCY) {
            let mut calls = Vec::new();
            for (queue, offsets) in chunk {
                let mut runs = |id| settled.remove(&(queue, id)).cloned().unwrap_or_default();
                let starts =
                    offsets.iter().map(|(id, start)| (*id, Offset(start.offset), runs(*id))).collect();
                calls.push(self.queues.copy_starts(ctx, queue, starts));
            }
            let results = join_all(calls).await;
            for ((queue, offsets), result) in chunk.iter().zip(results) {
                for (id, _) in offsets {
                    let why = match &result {
                        Ok(read) if read.contains(&id.topic) => continue,
                        Ok(_) => "it does not read this topic here".to_owned(),
                        Err(e) if e.code() == ErrorCode::UnknownQueue => {
                            "it does not exist here; create it, or exclude it from the mirror's groups"
                                .to_owned()
                        }
                        Err(e) => format!("it cannot be stored ({})", e.code()),
                    };
                    found.not_copied.insert(queue.clone());
                    found.fail(id.topic, format!("the start of queue {queue} is not copied: {why}"));
                }
            }
        }
    }
}

/// The offsets of the selected groups, and those of the selected queues, in the topics that are copied.
fn select(
    mirror: &MirrorRecord,
    source: &SourcePositions,
    topics: &BTreeMap<&TopicName, &OwnTopic>,
    found: &mut Findings,
) -> (Positions, Positions) {
    let (mut groups, mut queues) = (Positions::new(), Positions::new());
    for group in source.groups.iter().filter(|group| mirror.spec.groups.matches(group.name.as_str())) {
        let mut offsets = Vec::new();
        for offset in &group.offsets {
            let Some(topic) = topics.get(&offset.topic).map(|topic| &topic.record) else { continue };
            if group.has_members {
                found.block(topic.id, &format!("group {} has members at the source; stop them", group.name));
            }
            // A partition that is not here yet blocks a promotion by the count of the source's ends.
            if offset.offset.0 >= 0 && offset.partition < topic.partitions {
                let metadata = offset.metadata.chars().take(MAX_METADATA_BYTES).collect();
                let committed = Committed { offset: offset.offset.0, metadata, ..Committed::default() };
                offsets.push((PartitionId { topic: topic.id, index: offset.partition }, committed));
            }
        }
        // Such a name belongs to a connection of the source, and cannot be stored here.
        if !offsets.is_empty() && tidemill_broker_base::names::check_not_generated(&group.name).is_ok() {
            let list = if group.is_queue { &mut queues } else { &mut groups };
            list.push((group.name.clone(), offsets));
        }
    }
    (groups, queues)
}

/// Lowers each offset to the local end, because a consumer would reset an offset beyond it, and could skip records then.
fn clamp(positions: &mut Positions, ends: &BTreeMap<PartitionId, Offset>, found: &mut Findings) {
    for (_, offsets) in positions {
        offsets.retain_mut(|(id, committed)| {
            let Some(end) = ends.get(&*id) else {
                found.block(id.topic, &format!("the owner of partition {} has not responded", id.index));
                return false;
            };
            committed.offset = committed.offset.min(end.0);
            true
        });
    }
}

fn failures(topics: &[OwnTopic], source: &SourcePositions, found: &Findings) -> BTreeSet<MirrorProblem> {
    let kind = MirrorProblemKind::OffsetsNotCopied;
    let names: BTreeMap<TopicId, &TopicName> = topics.iter().map(|t| (t.record.id, &t.record.name)).collect();
    let of_topics = found.failures.iter().map(|(topic, why)| problem(kind, names.get(topic).copied(), why));
    of_topics.chain(source.errors.iter().map(|why| problem(kind, None, why))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_group_is_split_and_nothing_is_lost() {
        let offset = |index| {
            let metadata = "m".repeat(4_096 - 32);
            (PartitionId { topic: TopicId(1), index }, Committed { metadata, ..Committed::default() })
        };
        let group = |name: &str, count| (GroupName::new(name).unwrap(), (0..count).map(offset).collect());
        let sizes =
            |request: &Positions| request.iter().map(|(_, offsets)| offsets.len()).collect::<Vec<_>>();
        let split: Vec<_> = requests(vec![group("a", 70), group("b", 1)]).iter().map(sizes).collect();
        assert_eq!(split, [vec![64], vec![6, 1]]);
    }
}
