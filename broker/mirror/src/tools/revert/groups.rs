//! Chooses the groups that a revert moves, and commits their positions at the source.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::{
    Charge,
    api::{JobPosition, JobTopic},
};
use tidemill_kafka_wire::{
    Code,
    messages::{CommitPartition, CommitTopic, DescribeGroupsRequest},
    unescape_group_id,
};
use tidemill_proto::v1;
use tidemill_types::{GroupName, Offset, PartitionId, TopicId, mirror::revert::RevertCursor};

use super::{cursor, writer};
use crate::tools::{
    reader::{Reader, Side},
    remote::Remote,
    run::{Result, Run, source_failed, wire_index},
};

/// The bit of Kafka's `READ`, which a commit needs, in a set of authorized operations.
const MAY_READ: i32 = 1 << 3;
const GROUPS_PER_REQUEST: usize = 100;
const PARTITIONS_PER_COMMIT: usize = 200;

/// The groups of the reverted topics on both sides.
pub(super) struct Groups {
    /// What is to be committed, in order of group and partition.
    pub(super) moved: BTreeMap<TopicId, Vec<JobPosition>>,
    /// The positions that are not committed, because their groups have read further at the source.
    kept: BTreeMap<TopicId, Vec<JobPosition>>,
    /// The source's offsets for both kinds.
    at_source: BTreeMap<(GroupName, PartitionId), Offset>,
    pub(super) active_here: BTreeSet<GroupName>,
    pub(super) active_at_source: BTreeSet<GroupName>,
    /// The local groups that the mirror does not select.
    unselected: BTreeSet<GroupName>,
    /// The source's groups that have no offset here.
    absent: BTreeSet<GroupName>,
    _memory: Charge,
}

impl Groups {
    pub(super) async fn read(run: &Run<'_>, topics: &[&JobTopic]) -> Result<Self> {
        let (mut local, memory) = run.retry(|| run.job.positions()).await?;
        let source = run.source_groups(topics).await?;
        let by_id: BTreeMap<_, _> = topics.iter().map(|topic| (topic.record.id, *topic)).collect();
        local.retain(|p| by_id.contains_key(&p.partition.topic));
        let unselected = local
            .extract_if(.., |p| !run.job.record.spec.groups.matches(p.group.as_str()))
            .map(|p| p.group)
            .collect();
        let here: BTreeSet<_> = local.iter().map(|p| &p.group).collect();
        let used = || source.values().filter(|group| !group.offsets.is_empty() || here.contains(&group.name));
        let active_at_source =
            used().filter(|group| group.has_members).map(|group| group.name.clone()).collect();
        let absent =
            used().filter(|g| !g.is_queue && !here.contains(&g.name)).map(|g| g.name.clone()).collect();
        let active_here = local.iter().filter(|p| p.is_active).map(|p| p.group.clone()).collect();
        let committed: BTreeMap<_, _> = source
            .values()
            .flat_map(|g| g.offsets.iter().map(|o| ((&g.name, &o.topic, o.partition), o)))
            .collect();
        let (mut moved, mut kept, mut at_source) =
            (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new(), BTreeMap::new());
        for position in local {
            let id = position.partition;
            let Some((topic, here)) = by_id.get(&id.topic).zip(position.offset) else { continue };
            let there = committed.get(&(&position.group, &topic.record.name, id.index)).copied();
            // Up to the promotion, both sides have the same offsets, and this one may be only the mirror's last copy.
            let list = match there.filter(|_| Some(here) <= topic.promoted_end(id.index)) {
                Some(there) if there.offset > here => &mut kept,
                Some(there) if there.offset == here && there.metadata == position.metadata => continue,
                _ => &mut moved,
            };
            at_source.extend(there.map(|there| ((position.group.clone(), id), there.offset)));
            list.entry(id.topic).or_default().push(position);
        }
        Ok(Self {
            moved,
            kept,
            at_source,
            active_here,
            active_at_source,
            unselected,
            absent,
            _memory: memory,
        })
    }

    fn source_offset(&self, position: &JobPosition) -> Option<Offset> {
        self.at_source.get(&(position.group.clone(), position.partition)).copied()
    }

    pub(super) async fn warn_of_kept(&self, run: &Run<'_>, topic: &JobTopic) {
        for position in self.kept.get(&topic.record.id).map_or(&[][..], Vec::as_slice) {
            let Some((here, there)) = position.offset.zip(self.source_offset(position)) else { continue };
            let why = format!(
                "group {} keeps offset {there} in partition {} at the source, which is ahead of its {here} here",
                position.group, position.partition.index
            );
            run.warn("GroupAheadAtSource", Some(&topic.record.name), why).await;
        }
    }

    pub(super) fn of(&self, topic: &JobTopic) -> &[JobPosition] {
        self.moved.get(&topic.record.id).map_or(&[], Vec::as_slice)
    }

    /// Reports what prevents the commits, and the groups that are left out.
    pub(super) async fn check(&self, run: &Run<'_>) -> Result<()> {
        for group in &self.active_at_source {
            run.error("GroupActive", None, format!("group {group} has members at the source; stop them"))
                .await;
        }
        for group in &self.unselected {
            let why = format!(
                "the mirror does not select group {group}, so its position is not committed at the source"
            );
            run.warn("GroupNotSelected", None, why).await;
        }
        for group in &self.absent {
            let why = format!("group {group} has no offsets here, and keeps those at the source");
            run.warn("GroupNotHere", None, why).await;
        }
        let ids: BTreeSet<_> =
            self.moved.values().flatten().map(|p| unescape_group_id(p.group.as_str())).collect();
        for group in run.retry(|| denied(run, &ids)).await? {
            let why = format!(
                "the source's user may not commit for group {group:?}; allow Read on it, or use --source"
            );
            run.error("NotAuthorized", None, why).await;
        }
        Ok(())
    }
}

/// Asks every broker, because looking up a coordinator can change the source.
async fn denied(run: &Run<'_>, ids: &BTreeSet<String>) -> Result<BTreeSet<String>> {
    let (all, mut denied) = (ids.iter().cloned().collect::<Vec<_>>(), BTreeSet::new());
    for chunk in all.chunks(GROUPS_PER_REQUEST) {
        let request = DescribeGroupsRequest { groups: chunk.to_vec(), include_operations: true };
        for broker in run.pool.brokers() {
            for group in run.pool.call(broker, &request).await.map_err(source_failed)?.groups {
                let lacks_read = group.operations > 0 && group.operations & MAY_READ == 0;
                if lacks_read || group.error == Code::GROUP_AUTHORIZATION_FAILED {
                    denied.extend(ids.get(&group.group).cloned());
                }
            }
        }
    }
    Ok(denied)
}

/// The source's offset of the first record that the group has not read.
async fn translate(
    remote: &Remote<'_>,
    cursor: &RevertCursor,
    position: &JobPosition,
    here: Offset,
) -> Result<Offset> {
    let (topic, index) = (remote.topic, position.partition.index);
    let (known, mut source) = cursor::translate(cursor, topic.promoted_end(index).unwrap_or_default(), here);
    // The group has moved since these records were appended, so they are counted again.
    let (mut reader, mut from) = (Reader::new(remote, index, Side::Here, here), known);
    while let Some(item) = reader.at(from).await? {
        (from, source) = (Offset(item.offset.0 + 1), Offset(source.0 + 1));
    }
    if known < here && (topic.record.config.cleanup.policy.compacts() || reader.log_start() > known) {
        let why = format!(
            "group {} has moved during the revert, and may repeat records of partition {index}",
            position.group
        );
        remote.warn("RecordsMayRepeat", why).await;
    }
    Ok(source.min(cursor.source))
}

/// Commits the positions in one topic. `cursors` has the final cursor of each partition.
pub(super) async fn commit(remote: &Remote<'_>, cursors: &[RevertCursor], groups: &Groups) -> Result<()> {
    let run = remote.run;
    let chunks: Vec<_> = groups
        .of(remote.topic)
        .chunk_by(|a, b| a.group == b.group)
        .flat_map(|all| all.chunks(PARTITIONS_PER_COMMIT))
        .collect();
    for chunk in chunks {
        let (mut partitions, mut events) = (Vec::new(), Vec::new());
        for position in chunk {
            let index = position.partition.index;
            let Some((cursor, here)) = cursors.get(index as usize).zip(position.offset) else { continue };
            let (source, metadata) =
                (translate(remote, cursor, position, here).await?, Some(position.metadata.clone()));
            // The group has read new records here, so keeping the source's offset could skip some.
            if let Some(before) = groups.source_offset(position).filter(|before| *before > source) {
                let why = format!(
                    "group {} goes back from offset {before} to {source} in partition {index} at the source",
                    position.group
                );
                remote.warn("GroupRewound", why).await;
            }
            partitions.push(CommitPartition {
                index: wire_index(index),
                offset: source.0,
                metadata,
                ..Default::default()
            });
            events.push(event(remote.topic, position, Some(source)));
        }
        let topic = CommitTopic { name: remote.name().to_owned(), partitions };
        run.retry(|| writer::commit(&run.pool, &chunk[0].group, &topic)).await?;
        for event in events {
            run.job.report(event).await;
        }
    }
    Ok(())
}

pub(super) fn event(topic: &JobTopic, position: &JobPosition, source: Option<Offset>) -> v1::MirrorToolEvent {
    let offset = Some(v1::MirrorToolOffset {
        group: position.group.to_string(),
        topic: topic.record.name.to_string(),
        partition: position.partition.index,
        here: position.offset.map(|offset| offset.0),
        source: source.map(|offset| offset.0),
    });
    v1::MirrorToolEvent { offset, ..Default::default() }
}
