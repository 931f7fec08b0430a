//! Asks the owners of a topic's partitions whether they apply its state, and where they end.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, authorize},
    deadline::Deadline,
    error::RequestError,
    limits::MAX_CONTROL_ITEMS,
    routing::Target,
};
use tidemill_partition_log::WriteMode;
use tidemill_types::{Epoch, Offset, PartitionId, TopicRecord, mirror};
use uuid::Uuid;

use super::{Mirrors, calls::Ends};

/// How long an owner waits for a takeover, and for the writes in flight.
const OWNER_TIMEOUT: Duration = Duration::from_secs(2);
const PARTITIONS_PER_REQUEST: usize = 10_000;

type Blocker = Result<Option<String>, RequestError>;

/// What the owner of a partition says once it applies the topic's current state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OwnerEnd {
    /// Its durable end.
    pub(super) end: Offset,
    /// Whether it takes no records, so that only the markers of open transactions can move the end.
    pub(super) is_final: bool,
    pub(super) has_open_transaction: bool,
    /// The source's last known high watermark.
    pub(super) source_end: Option<Offset>,
}

/// The hash in `mirror.promoted.digest` for a copy of the topic with this ID that has these ends.
pub(super) fn digest(source_topic: Uuid, ends: impl Iterator<Item = Offset>) -> String {
    let mut hash = Sha256::new();
    hash.update(source_topic.as_bytes());
    for end in ends {
        hash.update(end.0.to_be_bytes());
    }
    hex::encode(&hash.finalize()[..16])
}

/// The ends of a topic if none of them can move, or else what is in the way.
pub(super) fn settled(ends: &[Option<OwnerEnd>]) -> Result<Vec<OwnerEnd>, String> {
    let check = |(index, end): (usize, &Option<OwnerEnd>)| match end {
        Some(end) if end.has_open_transaction => Err(format!("a transaction is open in partition {index}")),
        Some(end) if end.is_final => Ok(*end),
        _ => Err(format!("the owner of partition {index} has not confirmed that it takes no records")),
    };
    ends.iter().enumerate().map(check).collect()
}

impl Mirrors {
    /// For each topic, why the owners of its partitions do not all apply its `read.only` yet, or `None` if they do. A read-only
    /// topic then refuses every write and has no open transaction, so its ends are final. A writable one accepts writes.
    ///
    /// # Errors
    /// Too many names, or the quorum is unavailable. For one topic, `UNKNOWN_TOPIC` or `PERMISSION_DENIED`.
    pub fn read_only_blockers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        names: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Blocker>, RequestError>> {
        Box::pin(async move {
            tidemill_broker_base::access::require_caller(ctx)?;
            RequestError::check_count("names", names.len(), 0, MAX_CONTROL_ITEMS)?;
            self.metadata.refresh_metadata(ctx).await?;
            let (mut results, mut topics) = (Vec::<Blocker>::new(), Vec::<Arc<TopicRecord>>::new());
            let mut positions = Vec::<usize>::new();
            for name in names {
                let found = authorize(ctx, Permission::Describe, Resource::Topic(name))
                    .and_then(|()| self.metadata.topic(name))
                    .map(|topic| self.metadata.mirror().table().topic(topic.id).cloned());
                if let Ok(Some(topic)) = &found
                    && !mirror::is_mirrored(&topic.config)
                {
                    ctx.principal.charge_work(Work::Items(topic.partitions as usize));
                    topics.push(topic.clone());
                    positions.push(results.len());
                }
                results.push(found.map(|_| None));
            }
            let all = self.owner_ends(ctx, &topics).await;
            for ((topic, ends), position) in topics.iter().zip(all).zip(positions) {
                results[position] = Ok(if mirror::is_set_read_only(&topic.config) {
                    settled(&ends).err()
                } else {
                    let waiting = ends.iter().position(|end| end.is_none_or(|end| end.is_final));
                    waiting.map(|index| {
                        format!("the owner of partition {index} has not confirmed that it takes records")
                    })
                });
            }
            Ok(results)
        })
    }

    /// For each topic, what the owner of each partition says. An owner that does not respond gives `None`.
    pub(super) fn owner_ends<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topics: &'a [Arc<TopicRecord>],
    ) -> BoxFuture<'a, Vec<Vec<Option<OwnerEnd>>>> {
        Box::pin(async move {
            let mut by_owner = BTreeMap::<Target, Vec<PartitionId>>::new();
            for id in topics.iter().flat_map(|topic| partitions(topic)) {
                if let Some(owner) = self.router.owner_of(id) {
                    by_owner.entry(owner).or_default().push(id);
                }
            }
            let (mut asked, mut requests) = (Vec::new(), Vec::new());
            for (owner, ids) in &by_owner {
                for chunk in ids.chunks(PARTITIONS_PER_REQUEST) {
                    asked.push(chunk);
                    requests.push(self.ask(ctx, owner.clone(), Ends(chunk.to_vec())));
                }
            }
            let responses = join_all(requests).await;
            let mut found = BTreeMap::<PartitionId, Option<OwnerEnd>>::new();
            for (ids, response) in asked.into_iter().zip(responses) {
                match response {
                    Ok(ends) => found.extend(ids.iter().copied().zip(ends)),
                    Err(error) => {
                        tracing::debug!(%error, "an owner has not reported the ends of its partitions");
                    }
                }
            }
            topics
                .iter()
                .map(|topic| partitions(topic).map(|id| found.remove(&id).flatten()).collect())
                .collect()
        })
    }

    pub(super) async fn own_ends(
        &self,
        ctx: &RequestContext,
        ids: &[PartitionId],
    ) -> Result<Vec<Option<OwnerEnd>>, RequestError> {
        self.metadata.refresh_metadata(ctx).await?;
        let (deadline, mut ends) = (ctx.deadline.at_most(OWNER_TIMEOUT), Vec::new());
        for id in ids {
            ends.push(self.own_end(*id, deadline));
        }
        Ok(join_all(ends).await)
    }

    fn own_end(&self, id: PartitionId, deadline: Deadline) -> BoxFuture<'_, Option<OwnerEnd>> {
        Box::pin(async move {
            let record = self.metadata.mirror().table().topic(id.topic).cloned()?;
            let topic = self.metadata.topic(record.name.as_str()).ok()?;
            let log = self.ownership.ready_log(&topic, id, Epoch(0), deadline).await.ok()?;
            let source_end = self.progress.lock().get(&id).and_then(|(_, progress)| progress.source_end);
            if matches!(WriteMode::of(&record.config), WriteMode::ReadOnly | WriteMode::Frozen) {
                let found = deadline.bound(log.final_end()).await.ok()?.ok()?;
                let has_open_transaction = found.open_transactions > 0;
                return Some(OwnerEnd { end: found.end, is_final: true, has_open_transaction, source_end });
            }
            deadline.bound(log.wait_for_write_mode(takes_records)).await.ok()?;
            let end = log.high_watermark();
            takes_records(log.write_mode()).then_some(OwnerEnd {
                end,
                is_final: false,
                has_open_transaction: false,
                source_end,
            })
        })
    }
}

fn takes_records(mode: WriteMode) -> bool {
    matches!(mode, WriteMode::Writable | WriteMode::Copying)
}

pub(super) fn partitions(topic: &TopicRecord) -> impl Iterator<Item = PartitionId> + use<> {
    let id = topic.id;
    (0..topic.partitions).map(move |index| PartitionId { topic: id, index })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_is_fixed_because_clusters_of_different_versions_compare_it() {
        assert_eq!(
            digest(Uuid::from_u128(7), [Offset(1), Offset(300)].into_iter()),
            "603a405ed5a6cf8d8c61eebd30245187"
        );
    }

    #[test]
    fn ends_are_settled_once_every_owner_refuses_records_and_no_transaction_is_open() {
        let end = OwnerEnd { end: Offset(3), is_final: true, has_open_transaction: false, source_end: None };
        assert_eq!(settled(&[Some(end)]), Ok(vec![end]));
        let open = OwnerEnd { has_open_transaction: true, ..end };
        assert_eq!(settled(&[Some(end), Some(open)]).unwrap_err(), "a transaction is open in partition 1");
        assert!(settled(&[None]).is_err() && settled(&[Some(OwnerEnd { is_final: false, ..end })]).is_err());
    }
}
