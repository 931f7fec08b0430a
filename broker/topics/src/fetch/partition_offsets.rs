//! Looks up offsets of partitions, whichever brokers own them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use tidemill_broker_base::{
    access::{RequestContext, Work},
    api::{FoundOffset, Isolation, OffsetQuery},
    error::RequestError,
    peers::Forwarded,
    routing::{Call, Remote},
};
use tidemill_partition_log::{OffsetSpec, PartitionLog};
use tidemill_types::{Epoch, ErrorCode, Offset, PartitionId};

use super::{Reads, lookups::Lookups};

/// Timeout for the owners' responses.
const OWNER_TIMEOUT: Duration = Duration::from_secs(2);
/// Partitions in one request to another broker.
const PARTITIONS_PER_REQUEST: usize = 4_000;

type Found = Result<Option<Offset>, RequestError>;

impl Reads {
    /// The highest end offset that a lookup has returned for a partition.
    pub fn known_end(&self, id: PartitionId) -> Option<Offset> {
        self.known_ends.get(id)
    }

    /// Returns one offset for each query. A time after the last record gives the end offset. An owner that does not respond
    /// in time gives a retryable error.
    pub async fn partition_offsets(
        &self,
        ctx: &RequestContext,
        queries: &[(PartitionId, OffsetSpec)],
    ) -> Vec<Result<Offset, RequestError>> {
        self.partition_offsets_with(ctx, queries, Isolation::ReadCommitted).await
    }

    /// The same with a choice of isolation.
    pub async fn partition_offsets_with(
        &self,
        ctx: &RequestContext,
        queries: &[(PartitionId, OffsetSpec)],
        isolation: Isolation,
    ) -> Vec<Result<Offset, RequestError>> {
        let searches = queries.iter().filter(|(_, spec)| matches!(spec, OffsetSpec::Timestamp(_))).count();
        ctx.principal.charge_work(Work::Lookups(searches));
        ctx.principal.charge_work(Work::Items(queries.len()));
        // The caller has authorized the partitions.
        let ctx = &ctx.elevated().with_deadline(ctx.deadline.at_most(OWNER_TIMEOUT));
        let mut found = self.ask_owners(ctx, queries, isolation).await;
        let after_end: Vec<usize> = (0..found.len()).filter(|i| found[*i] == Ok(None)).collect();
        let ends: Vec<_> = after_end.iter().map(|i| (queries[*i].0, OffsetSpec::Latest)).collect();
        for (i, end) in after_end.into_iter().zip(self.ask_owners(ctx, &ends, isolation).await) {
            found[i] = end;
        }
        let finish = |(found, (id, spec)): (Found, &(PartitionId, OffsetSpec))| {
            let offset =
                found?.ok_or_else(|| RequestError::not_ready("the partition has no end offset yet"))?;
            if *spec == OffsetSpec::Latest {
                // Under the table's lock, so that the cleanup after a deletion cannot come in between.
                let table = self.metadata.mirror().table();
                if table.partition(*id).is_some() {
                    self.known_ends.remember(*id, offset);
                }
            }
            Ok(offset)
        };
        found.into_iter().zip(queries).map(finish).collect()
    }

    /// The log start and end offsets of each partition.
    pub async fn partition_ranges(
        &self,
        ctx: &RequestContext,
        ids: &[PartitionId],
    ) -> Vec<Result<(Offset, Offset), RequestError>> {
        let queries: Vec<_> =
            ids.iter().flat_map(|id| [(*id, OffsetSpec::Earliest), (*id, OffsetSpec::Latest)]).collect();
        let found = self.partition_offsets(ctx, &queries).await;
        found.as_chunks().0.iter().map(|[start, end]| Ok((start.clone()?, end.clone()?))).collect()
    }

    async fn ask_owners(
        &self,
        ctx: &RequestContext,
        queries: &[(PartitionId, OffsetSpec)],
        isolation: Isolation,
    ) -> Vec<Found> {
        let mut out: Vec<Found> = vec![Ok(None); queries.len()];
        let mut remote: BTreeMap<String, Vec<(usize, OffsetQuery)>> = BTreeMap::new();
        let lookups = Lookups::new(self, ctx.deadline, queries.len());
        for (i, &(id, spec)) in queries.iter().enumerate() {
            if let Some(log) = self.ownership.owned().log(id) {
                out[i] = local(ctx, &lookups, &log, spec, isolation).await;
                continue;
            }
            match (self.metadata.live_topic_name(id.topic), self.metadata.remote_owner(id)) {
                (Some(topic), Some(owner)) => {
                    let query = OffsetQuery {
                        topic,
                        topic_id: Some(id.topic),
                        partition: id.index,
                        epoch: Epoch(0),
                        spec,
                        isolation,
                    };
                    remote.entry(owner).or_default().push((i, query));
                }
                (Some(topic), None) => out[i] = Err(RequestError::no_owner(&format!("{topic}/{}", id.index))),
                (None, _) => out[i] = Err(RequestError::unknown_topic(&id.topic.to_string())),
            }
        }
        let mut requests = Vec::new();
        for (owner, items) in &remote {
            requests
                .extend(items.chunks(PARTITIONS_PER_REQUEST).map(|chunk| self.ask_owner(ctx, owner, chunk)));
        }
        for (i, found) in join_all(requests).await.into_iter().flatten() {
            out[i] = found;
        }
        out
    }

    async fn ask_owner(
        &self,
        ctx: &RequestContext,
        owner: &str,
        items: &[(usize, OffsetQuery)],
    ) -> Vec<(usize, Found)> {
        let queries = items.iter().map(|(_, query)| query.clone()).collect();
        let response = self.router.send(ctx, owner, ListOffsets(queries)).await;
        let failed = |why: &str| {
            Err(RequestError::new(
                ErrorCode::NotReady,
                format!("cannot get offsets from broker {owner}: {why}"),
            ))
        };
        let result = |n: usize| match response.as_ref().map(|results| results.get(n)) {
            Ok(Some(found)) => found.clone().map(|f| f.offset),
            Ok(None) => failed("its response is incomplete"),
            Err(e) => failed(&e.to_string()),
        };
        items.iter().enumerate().map(|(n, (i, _))| (*i, result(n))).collect()
    }
}

async fn local(
    ctx: &RequestContext,
    lookups: &Lookups<'_>,
    log: &Arc<PartitionLog>,
    spec: OffsetSpec,
    isolation: Isolation,
) -> Found {
    let found = ctx.deadline.bound(lookups.find(log, spec, isolation)).await;
    let found = found.map_err(|_| RequestError::not_ready("the partition's log did not respond in time"))?;
    found
        .map(|f| f.map(|f| f.offset))
        .map_err(|e| RequestError::new(e.code(), format!("offsets of {}: {e}", log.id())))
}

/// Queries for the partitions of one other broker.
struct ListOffsets(Vec<OffsetQuery>);

impl Call for ListOffsets {
    type Response = Vec<Result<FoundOffset, RequestError>>;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.list_offsets(to.ctx, to.address, self.0)
    }
}
