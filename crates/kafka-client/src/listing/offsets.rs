//! Reads the committed offsets of consumer groups, and the start offsets of share groups, from their coordinator.

use std::collections::BTreeMap;

use tidemill_kafka_wire::{ApiKey, Code, messages::*};
use tidemill_queue::{MAX_SETTLED_RUNS, Runs};
use tidemill_types::{Offset, TopicName};

use super::{
    SourceOffset,
    groups::{Found, GROUPS_PER_REQUEST},
};
use crate::client::{Pool, SourceError, code_name};

/// The first version of `OffsetFetch` that takes several groups.
const MANY_GROUPS: i16 = 8;
/// The most memory that the offsets from one source broker may take.
const MAX_BYTES: usize = 64 << 20;
/// The memory of one run of settled offsets.
const RUN_BYTES: usize = 16;

/// Which offsets are read.
pub struct Wanted<'a> {
    /// The topics that are being mirrored.
    pub topics: BTreeMap<&'a str, &'a TopicName>,
    /// A planned promotion is waiting, so a group without members must have no offsets in an open transaction.
    pub is_final: bool,
}

/// Adds to the groups what their responses contain.
struct Collector<'a> {
    wanted: &'a Wanted<'a>,
    found: &'a mut Found,
    bytes: usize,
}

/// Fills in the offsets of the groups in `found`, which `broker` coordinates.
pub(super) async fn read(
    pool: &Pool,
    broker: i32,
    wanted: &Wanted<'_>,
    found: &mut Found,
) -> Result<(), SourceError> {
    let (mut queues, mut stable, mut others) = (Vec::new(), Vec::new(), Vec::new());
    for (id, group) in &found.groups {
        match (group.is_queue, wanted.is_final && !group.has_members) {
            (true, _) => queues.push(id.clone()),
            (false, true) => stable.push(id.clone()),
            (false, false) => others.push(id.clone()),
        }
    }
    let mut collector = Collector { wanted, found, bytes: 0 };
    let connection = pool.lease(broker).await?;
    let version = connection.version(ApiKey::OffsetFetch, i16::MAX);
    pool.release(connection);
    let per_request = if version? < MANY_GROUPS { 1 } else { GROUPS_PER_REQUEST };
    for (ids, require_stable) in [(stable, true), (others, false)] {
        for chunk in ids.chunks(per_request) {
            let response = pool.call(broker, &committed_request(chunk, require_stable)).await?;
            collector.add_committed(chunk, response);
            collector.check_size(ApiKey::OffsetFetch)?;
        }
    }
    for chunk in queues.chunks(GROUPS_PER_REQUEST) {
        let groups: Vec<_> =
            chunk.iter().map(|id| ShareOffsetsQuery { group: id.clone(), topics: None }).collect();
        match pool.call(broker, &DescribeShareGroupOffsetsRequest { groups }).await {
            // The consumer groups are copied all the same.
            Err(error @ SourceError::Unsupported { .. }) => {
                collector.found.errors.push(format!("cannot read the offsets of share groups: {error}"));
                break;
            }
            response => collector.add_starts(chunk, response?),
        }
        collector.check_size(ApiKey::DescribeShareGroupOffsets)?;
    }
    Ok(())
}

/// It has the fields of all versions. An old one sends only the first group.
fn committed_request(ids: &[String], require_stable: bool) -> OffsetFetchRequest {
    OffsetFetchRequest {
        group: ids.first().cloned().unwrap_or_default(),
        topics: None,
        groups: ids.iter().map(|id| OffsetFetchGroup { group: id.clone(), ..Default::default() }).collect(),
        require_stable,
    }
}

impl Collector<'_> {
    fn add_committed(&mut self, ids: &[String], response: OffsetFetchResponse) {
        let OffsetFetchResponse { mut groups, topics, error, .. } = response;
        if let [id] = ids
            && groups.is_empty()
        {
            groups.push(CommittedGroup { group: id.clone(), topics, error });
        }
        for id in ids {
            let group = groups.iter().find(|group| group.group == *id);
            let mut error = group.map_or(Code::UNKNOWN_SERVER_ERROR, |group| group.error);
            for topic in group.iter().flat_map(|group| &group.topics) {
                for p in &topic.partitions {
                    error = self
                        .add(id, (&topic.name, p.index), (p.offset, &p.metadata, Runs::default()), p.error)
                        .unwrap_or(error);
                }
            }
            self.note(id, error);
        }
    }

    fn add_starts(&mut self, ids: &[String], response: DescribeShareGroupOffsetsResponse) {
        let groups = response.groups;
        for id in ids {
            let group = groups.iter().find(|group| group.group == *id);
            let mut error = group.map_or(Code::UNKNOWN_SERVER_ERROR, |group| group.error);
            // Settled offsets must leave room for the starts of the other queues.
            let mut room = MAX_SETTLED_RUNS.min((MAX_BYTES / 2).saturating_sub(self.bytes) / RUN_BYTES);
            let mut is_partial = false;
            for topic in group.iter().flat_map(|group| &group.topics) {
                let is_wanted = self.wanted.topics.contains_key(topic.name.as_str());
                for p in &topic.partitions {
                    let mut settled = Runs::default();
                    if is_wanted && !p.settled.is_empty() {
                        let decoded = Runs::decode(&p.settled, room);
                        is_partial |= decoded.is_none() || p.has_more_settled;
                        settled = decoded.unwrap_or_default();
                        room -= settled.len();
                    }
                    error = self
                        .add(id, (&topic.name, p.index), (p.start_offset, "", settled), p.error)
                        .unwrap_or(error);
                }
            }
            if let Some(queue) = self.found.groups.get(id).filter(|_| is_partial && self.wanted.is_final) {
                self.found.errors.push(format!(
"the messages of queue {} are too scattered to copy all its acknowledgements; let its consumers reduce the backlog, or promote by force",
queue.name
));
            }
            self.note(id, error);
        }
    }

    /// Returns the partition's error, if it has one and its topic is wanted.
    fn add(
        &mut self,
        id: &str,
        (topic, index): (&str, i32),
        (offset, metadata, settled): (i64, &str, Runs),
        error: Code,
    ) -> Option<Code> {
        if offset >= 0 && !self.wanted.topics.contains_key(topic) {
            let others = self.found.other_topics.entry(self.found.groups.get(id)?.name.clone()).or_default();
            if others.insert(TopicName::new(topic).ok()?) {
                self.bytes += size_of::<TopicName>() + topic.len();
            }
        }
        let topic = TopicName::clone(self.wanted.topics.get(topic)?);
        if error != Code::NONE {
            return Some(error);
        }
        let (group, partition) = (self.found.groups.get_mut(id)?, u32::try_from(index).ok()?);
        if offset >= 0 {
            self.bytes +=
                size_of::<SourceOffset>() + topic.as_str().len() + metadata.len() + RUN_BYTES * settled.len();
            group.offsets.push(SourceOffset {
                topic,
                partition,
                offset: Offset(offset),
                metadata: metadata.to_owned(),
                settled,
            });
        }
        None
    }

    fn note(&mut self, id: &str, error: Code) {
        // The group may have been deleted since it was listed.
        let failed =
            self.found.groups.get(id).filter(|_| !matches!(error, Code::NONE | Code::GROUP_ID_NOT_FOUND));
        if let Some(group) = failed {
            let why = format!(
                "cannot read the offsets of group {}: the source returns {}",
                group.name,
                code_name(error)
            );
            self.found.errors.push(why);
        }
    }

    fn check_size(&self, api: ApiKey) -> Result<(), SourceError> {
        if self.bytes > MAX_BYTES {
            return Err(SourceError::TooLarge { api, bytes: self.bytes, max: MAX_BYTES });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::GroupName;

    use super::*;
    use crate::listing::SourceGroup;

    #[test]
    fn settled_offsets_that_are_incomplete_or_malformed_hold_up_only_a_promotion() {
        let (name, ids) = (TopicName::new("t").unwrap(), ["q".to_owned()]);
        for (settled, has_more_settled, is_final, expected) in [
            (&[1_u8, 6, 2][..], false, true, (1, 0)),
            (&[1, 6, 2], true, true, (1, 1)),
            (&[1, 6, 2], true, false, (1, 0)),
            (&[2, 6, 2], false, true, (0, 1)),
        ] {
            let wanted = Wanted { topics: BTreeMap::from([("t", &name)]), is_final };
            let queue = SourceGroup {
                name: GroupName::new("q").unwrap(),
                is_queue: true,
                has_members: false,
                offsets: Vec::new(),
            };
            let mut found = Found { groups: BTreeMap::from([("q".to_owned(), queue)]), ..Found::default() };
            let partition = ShareOffsetOfPartition {
                start_offset: 5,
                settled: settled.into(),
                has_more_settled,
                ..Default::default()
            };
            let topics = vec![ShareOffsetsOfTopic {
                name: "t".to_owned(),
                partitions: vec![partition],
                ..Default::default()
            }];
            let groups = vec![ShareOffsetsOfGroup { group: "q".to_owned(), topics, ..Default::default() }];
            Collector { wanted: &wanted, found: &mut found, bytes: 0 }
                .add_starts(&ids, DescribeShareGroupOffsetsResponse { throttle_ms: 0, groups });
            assert_eq!((found.groups["q"].offsets[0].settled.len(), found.errors.len()), expected);
        }
    }

    #[test]
    fn an_offset_that_cannot_be_read_is_an_error_only_in_a_mirrored_topic() {
        let (name, ids) = (TopicName::new("t").unwrap(), ["g".to_owned()]);
        let wanted = Wanted { topics: BTreeMap::from([("t", &name)]), is_final: true };
        for (unstable_topic, errors) in [("t", 1), ("other", 0)] {
            let group = SourceGroup {
                name: GroupName::new("g").unwrap(),
                is_queue: false,
                has_members: false,
                offsets: Vec::new(),
            };
            let mut found = Found { groups: BTreeMap::from([("g".to_owned(), group)]), ..Found::default() };
            let topic = |name: &str, index, offset, error| CommittedTopic {
                name: name.to_owned(),
                partitions: vec![CommittedPartition {
                    index,
                    offset,
                    leader_epoch: 9,
                    metadata: "m".to_owned(),
                    error,
                }],
            };
            let topics = vec![
                topic("t", 0, 5, Code::NONE),
                topic("t", 1, -1, Code::NONE),
                topic("other", 0, 6, Code::NONE),
                topic(unstable_topic, 2, -1, Code::UNSTABLE_OFFSET_COMMIT),
            ];
            let response = OffsetFetchResponse { topics, ..Default::default() };
            Collector { wanted: &wanted, found: &mut found, bytes: 0 }.add_committed(&ids, response);
            let copied = SourceOffset {
                topic: name.clone(),
                partition: 0,
                offset: Offset(5),
                settled: Runs::default(),
                metadata: "m".to_owned(),
            };
            assert_eq!(found.groups["g"].offsets, [copied]);
            assert_eq!(found.errors.len(), errors);
        }
    }
}
