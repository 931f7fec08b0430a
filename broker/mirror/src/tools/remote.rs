//! One topic of the source. Its requests go to the partitions' leaders, which are looked up again after a failure.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidemill_broker_core::{ResponseCharge, api::JobTopic};
use tidemill_kafka_wire::{ApiKey, Code, messages::*};
use tidemill_types::Offset;

use super::run::{Result, Run, check_code, refused, source_failed, unavailable, wire_index};
use crate::client::{Bound, cluster_id, listed_offsets, offsets_request, read_configs};

/// What one read asks for, on either side.
pub(super) const PAGE_BYTES: i32 = 1 << 20;
/// The last version of `Fetch` that names topics.
const FETCH_BY_NAME: i16 = 12;

/// Why the source no longer has the topic that was copied: a reason, and its explanation.
pub(super) type Gone = (&'static str, &'static str);
/// The leader of each partition, and its epoch.
type Leaders = BTreeMap<i32, (i32, i32)>;

pub(super) struct Remote<'a> {
    pub(super) run: &'a Run<'a>,
    pub(super) topic: &'a JobTopic,
    /// The source's partition count.
    pub(super) partitions: u32,
    settings: BTreeMap<String, String>,
    leaders: Mutex<Leaders>,
}

const SETTINGS: [&str; 9] = [
    "cleanup.policy",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
    "message.timestamp.type",
    "segment.bytes",
    "read.only",
    "mirror.state",
];

async fn find_leaders(run: &Run<'_>, topic: &JobTopic) -> Result<Result<Leaders, Gone>> {
    let name = &topic.record.name;
    let metadata = run.pool.metadata(Some(vec![name.to_string()])).await.map_err(source_failed)?;
    if cluster_id(&metadata) != topic.copy.source_cluster {
        return Ok(Err(("SourceChanged", "it was copied from another cluster")));
    }
    let Some(found) = metadata.topics.first().filter(|t| t.error != Code::UNKNOWN_TOPIC_OR_PARTITION) else {
        return Ok(Err(("SourceDeleted", "the source has deleted it")));
    };
    check_code(found.error, &format!("describe topic {name}"))?;
    if found.id.0 != 0 && topic.copy.source_topic.is_some_and(|id| id.as_u128() != found.id.0) {
        return Ok(Err(("SourceRecreated", "the source has deleted it and created it again")));
    }
    Ok(Ok(found.partitions.iter().map(|p| (p.index, (p.leader, p.leader_epoch))).collect()))
}

impl<'a> Remote<'a> {
    pub(super) async fn open(run: &'a Run<'a>, topic: &'a JobTopic) -> Result<Result<Self, Gone>> {
        let leaders = match run.retry(|| find_leaders(run, topic)).await? {
            Ok(leaders) => leaders,
            Err(gone) => return Ok(Err(gone)),
        };
        let (names, mut settings) = ([topic.record.name.to_string()], BTreeMap::new());
        let read = run.retry(|| async {
            read_configs(&run.pool, &names, Some(&SETTINGS)).await.map_err(source_failed)
        });
        for (name, configs) in read.await? {
            let configs = configs.map_err(|why| refused(format!("topic {name}: {why}")))?;
            let asked = configs.into_iter().filter(|config| SETTINGS.contains(&config.name.as_str()));
            settings.extend(asked.filter_map(|config| Some((config.name, config.value?))));
        }
        let partitions = u32::try_from(leaders.len()).unwrap_or(u32::MAX);
        Ok(Ok(Self { run, topic, partitions, settings, leaders: Mutex::new(leaders) }))
    }

    pub(super) fn name(&self) -> &'a str {
        self.topic.record.name.as_str()
    }

    pub(super) fn setting(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(String::as_str)
    }

    pub(super) fn compacts(&self) -> bool {
        self.setting("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }

    /// Runs `request` once, with the partition's leader and its epoch.
    pub(super) async fn at_leader<T, F: Future<Output = Result<T>>>(
        &self,
        index: u32,
        request: impl FnOnce(i32, i32) -> F,
    ) -> Result<T> {
        let known =
            || self.leaders.lock().get(&wire_index(index)).copied().filter(|(leader, _)| *leader >= 0);
        if known().is_none() {
            let found = Box::pin(find_leaders(self.run, self.topic)).await?;
            *self.leaders.lock() =
                found.map_err(|(_, why)| refused(format!("topic {}: {why}", self.name())))?;
        }
        let result = match known() {
            Some((leader, epoch)) => Box::pin(request(leader, epoch)).await,
            None => Err(unavailable(format!("{}/{index} has no leader at the source", self.name()))),
        };
        if result.is_err() {
            self.leaders.lock().clear();
            self.run.pool.change_seed();
        }
        result
    }

    pub(super) async fn offset(&self, index: u32, bound: Bound) -> Result<Offset> {
        let ask = |leader, epoch| async move {
            let (name, index) = (self.name(), wire_index(index));
            let request = offsets_request(&[(name, index, epoch)], bound);
            let response = self.run.pool.call(leader, &request).await.map_err(source_failed)?;
            let found =
                listed_offsets(&response).remove(&(name, index)).unwrap_or(Err(Code::UNKNOWN_SERVER_ERROR));
            check_code(found.err().unwrap_or(Code::NONE), &format!("read the offsets of {name}/{index}"))?;
            let valid = found.ok().filter(|offset| offset.0 >= 0);
            valid.ok_or_else(|| unavailable(format!("the source returns no offset for {name}/{index}")))
        };
        self.run.retry(|| self.at_leader(index, ask)).await
    }

    /// Returns `None` if the offset is out of range. Drop the charge before the next request.
    pub(super) async fn fetch(
        &self,
        index: u32,
        offset: Offset,
        only_committed: bool,
    ) -> Result<Option<(FetchedPartition, ResponseCharge)>> {
        let ask = |leader, current_leader_epoch| async move {
            let (name, index, pool) = (self.name(), wire_index(index), &self.run.pool);
            let partition = FetchPartition {
                index,
                current_leader_epoch,
                offset: offset.0,
                max_bytes: PAGE_BYTES,
                ..Default::default()
            };
            let request = FetchRequest {
                max_wait_ms: 500,
                min_bytes: 1,
                max_bytes: PAGE_BYTES,
                isolation_level: only_committed.into(),
                topics: vec![FetchTopic {
                    name: name.to_owned(),
                    partitions: vec![partition],
                    ..Default::default()
                }],
                ..Default::default()
            };
            let mut connection = pool.lease(leader).await.map_err(source_failed)?;
            let version = connection.version(ApiKey::Fetch, FETCH_BY_NAME).map_err(source_failed)?;
            let (response, charge) = connection.call_in(version, &request).await.map_err(source_failed)?;
            pool.release(connection);
            let action = format!("read {name}/{index}");
            check_code(response.error, &action)?;
            let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let found =
                found.ok_or_else(|| unavailable(format!("cannot {action}: the source throttles it")))?;
            if found.error == Code::OFFSET_OUT_OF_RANGE {
                return Ok(None);
            }
            check_code(found.error, &action).map(|()| Some((found, charge)))
        };
        self.at_leader(index, ask).await
    }
}
