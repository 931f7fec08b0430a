//! Reads the partitions of one topic, for checks, comparisons and reverts. Its requests go to the partitions' leaders, which are
//! looked up again after a failure.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_kafka_wire::{
    ApiKey, Code,
    messages::{FetchPartition, FetchRequest, FetchTopic, FetchedPartition},
};
use tidemill_memory::Charge;
use tidemill_types::Offset;
use uuid::Uuid;

use super::{
    Bound, Pool,
    SourceFailure::{self, Refused, Unavailable},
    check_code, cluster_id, listed_offsets, offsets_request,
};

/// What one fetch asks for.
pub const PAGE_BYTES: i32 = 1 << 20;
/// The last version of `Fetch` that names topics.
const FETCH_BY_NAME: i16 = 12;

type Reply<'a, T> = BoxFuture<'a, Result<T, SourceFailure>>;

/// Which records count. The numbers are Kafka's.
#[derive(Clone, Copy, Debug)]
pub enum Isolation {
    /// All up to the high watermark.
    Uncommitted = 0,
    /// Those before the first open transaction.
    Committed = 1,
}

/// The topic that a copy was made from.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// The ID of its cluster.
    pub cluster: &'a str,
    /// Its own ID, if it had one.
    pub topic: Option<Uuid>,
}

/// Why the source no longer has a topic: a reason, and its explanation.
pub type Gone = (&'static str, &'static str);

/// One topic of the source. Each method makes one attempt, and the caller repeats it after [`SourceFailure::Unavailable`].
pub struct TopicReader<'a> {
    pool: &'a Pool,
    name: &'a str,
    origin: Option<Origin<'a>>,
    /// The leader of each partition, and its epoch.
    leaders: Mutex<BTreeMap<i32, (i32, i32)>>,
}

impl<'a> TopicReader<'a> {
    /// With an `origin`, it reads no other topic of that name.
    #[must_use]
    pub fn new(pool: &'a Pool, name: &'a str, origin: Option<Origin<'a>>) -> Self {
        Self { pool, name, origin, leaders: Mutex::default() }
    }

    /// Looks up the leaders, and returns the number of partitions.
    pub fn find_leaders(&self) -> Reply<'_, Result<u32, Gone>> {
        Box::pin(async move {
            let metadata = self.pool.metadata(Some(vec![self.name.to_owned()])).await?;
            if self.origin.is_some_and(|origin| origin.cluster != cluster_id(&metadata)) {
                return Ok(Err(("SourceChanged", "it was copied from another cluster")));
            }
            let Some(found) = metadata.topics.first().filter(|t| t.error != Code::UNKNOWN_TOPIC_OR_PARTITION)
            else {
                return Ok(Err(("SourceDeleted", "the source has deleted it")));
            };
            check_code(found.error, &format!("describe topic {}", self.name))?;
            let expected = self.origin.and_then(|origin| origin.topic);
            if found.id.0 != 0 && expected.is_some_and(|id| id.as_u128() != found.id.0) {
                return Ok(Err(("SourceRecreated", "the source has deleted it and created it again")));
            }
            let mut leaders = self.leaders.lock();
            *leaders = found.partitions.iter().map(|p| (p.index, (p.leader, p.leader_epoch))).collect();
            Ok(Ok(u32::try_from(leaders.len()).unwrap_or(u32::MAX)))
        })
    }

    /// As [`Self::find_leaders`], for a topic that must still exist.
    pub async fn partitions(&self) -> Result<u32, SourceFailure> {
        self.find_leaders().await?.map_err(|(_, why)| Refused(format!("topic {}: {why}", self.name)))
    }

    /// Runs `request` once, with the partition's leader and its epoch.
    pub async fn at_leader<T, E: From<SourceFailure>, F: Future<Output = Result<T, E>>>(
        &self,
        index: i32,
        request: impl FnOnce(i32, i32) -> F,
    ) -> Result<T, E> {
        let known = || self.leaders.lock().get(&index).copied().filter(|(leader, _)| *leader >= 0);
        if known().is_none() {
            self.partitions().await?;
        }
        let result = match known() {
            Some((leader, epoch)) => Box::pin(request(leader, epoch)).await,
            None => Err(Unavailable(format!("{}/{index} has no leader at the source", self.name)).into()),
        };
        if result.is_err() {
            self.leaders.lock().remove(&index);
            self.pool.change_seed();
        }
        result
    }

    /// Where a partition starts or ends.
    pub fn offset(&self, index: i32, bound: Bound, isolation: Isolation) -> Reply<'_, Offset> {
        let name = self.name;
        let ask = move |leader, epoch| async move {
            let mut request = offsets_request(&[(name, index, epoch)], bound);
            request.isolation_level = isolation as i8;
            let response = self.pool.call(leader, &request).await?;
            let found =
                listed_offsets(&response).remove(&(name, index)).unwrap_or(Err(Code::UNKNOWN_SERVER_ERROR));
            check_code(found.err().unwrap_or(Code::NONE), &format!("read the offsets of {name}/{index}"))?;
            let valid = found.ok().filter(|offset| offset.0 >= 0);
            valid.ok_or_else(|| Unavailable(format!("the source returns no offset for {name}/{index}")))
        };
        Box::pin(self.at_leader(index, ask))
    }

    /// One page of a partition, or `None` if the offset is out of range. Drop the charge before the next request.
    pub fn fetch(
        &self,
        index: i32,
        offset: Offset,
        isolation: Isolation,
        max_wait: Duration,
    ) -> Reply<'_, Option<(FetchedPartition, Charge)>> {
        let ask = move |leader, current_leader_epoch| async move {
            let partition = FetchPartition {
                index,
                current_leader_epoch,
                offset: offset.0,
                max_bytes: PAGE_BYTES,
                ..Default::default()
            };
            let request = FetchRequest {
                max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
                min_bytes: 1,
                max_bytes: PAGE_BYTES,
                isolation_level: isolation as i8,
                topics: vec![FetchTopic {
                    name: self.name.to_owned(),
                    partitions: vec![partition],
                    ..Default::default()
                }],
                ..Default::default()
            };
            let mut connection = self.pool.lease(leader).await?;
            let version = connection.version(ApiKey::Fetch, FETCH_BY_NAME)?;
            let (response, charge) = connection.call_in(version, &request).await?;
            self.pool.release(connection);
            let action = format!("read {}/{index}", self.name);
            check_code(response.error, &action)?;
            let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let found =
                found.ok_or_else(|| Unavailable(format!("cannot {action}: the source throttles it")))?;
            if found.error == Code::OFFSET_OUT_OF_RANGE {
                return Ok(None);
            }
            check_code(found.error, &action).map(|()| Some((found, charge)))
        };
        Box::pin(self.at_leader(index, ask))
    }
}
