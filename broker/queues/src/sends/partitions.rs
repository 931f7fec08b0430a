//! Sends deduplicated records to the owners of their partitions.

use std::{collections::BTreeMap, num::NonZeroU32};

use futures::future::join_all;
use tidemill_broker_base::{access::RequestContext, api::Record, error::RequestError, routing::Scoped};
use tidemill_types::{ErrorCode, PartitionId, growth::GROWTH_LEVEL};

use super::{Sends, repeats::Scope, send::Placed};
use crate::{
    calls::{
        requests::Append,
        wire::{self, FromClient, LastField, Origin},
    },
    records::encoded_size,
};

/// One request to a partition's owner takes no further record after this many bytes.
const APPEND_BYTES: usize = 1 << 20;

impl Sends {
    /// Writes each record to its partition, and routes those again that are refused because the topic has grown.
    pub(super) async fn append_routed(
        &self,
        ctx: &RequestContext,
        scope: Scope<'_>,
        records: Vec<Record>,
        LastField(from_client): FromClient,
    ) -> Result<Vec<Placed>, RequestError> {
        let is_implicit = scope.window_ms.is_none();
        let is_by_key = scope.partition.is_none()
            && (is_implicit || (from_client && records.iter().any(|record| record.key.is_some())))
            && self.metadata.level().is_at_least(GROWTH_LEVEL);
        let mut topic = scope.topic.clone();
        // An earlier attempt may precede a growth, so the partitions of that time are asked first.
        if is_by_key && is_implicit {
            let since_ms = self.node.now_ms().saturating_sub_unsigned(2 * scope.length_ms());
            let earlier = self.metadata.with_growths(topic.id, |growths| growths.count_since(since_ms));
            topic.count =
                earlier.and_then(NonZeroU32::new).map_or(topic.count, |count| count.min(topic.count));
        }
        let mut placed: Vec<Option<Placed>> = records.iter().map(|_| None).collect();
        let mut rest: Vec<_> = records.into_iter().enumerate().collect();
        loop {
            let (grown, mut parts) = (&topic, BTreeMap::<u32, (Vec<usize>, Vec<Record>)>::new());
            for (i, record) in std::mem::take(&mut rest) {
                let index = Scope { topic: grown, ..scope }.route(&record, record.headers.last());
                let (positions, records) = parts.entry(index).or_default();
                positions.push(i);
                records.push(record);
            }
            let origin = Origin { from_client, routed_over: if is_by_key { grown.count.get() } else { 0 } };
            let mut writes = Vec::new();
            for (index, (positions, records)) in parts {
                let partition = PartitionId { topic: grown.id, index };
                writes.push(async move {
                    let results =
                        self.append_in_order(ctx, partition, scope.length_ms(), &records, origin).await;
                    let new =
                        records.iter().zip(&results).filter(|(_, result)| matches!(result, Ok((_, false))));
                    self.messages.write_meter(ctx, grown, index).count_records(new.map(|(record, _)| record));
                    (index, positions, records, results)
                });
            }
            for (index, positions, records, results) in join_all(writes).await {
                for ((i, record), result) in positions.into_iter().zip(records).zip(results) {
                    if result.as_ref().is_err_and(RequestError::is_outdated) {
                        rest.push((i, record));
                    }
                    placed[i] = Some((index, result));
                }
            }
            if rest.is_empty() {
                break;
            }
            rest.sort_by_key(|(i, _)| *i);
            match Box::pin(self.metadata.after_growth(ctx, &topic)).await {
                Ok(next) if next.count > topic.count => topic = next,
                Ok(_) => break,
                Err(error) => {
                    for (i, _) in rest {
                        placed[i] = placed[i].take().map(|(index, _)| (index, Err(error.clone())));
                    }
                    break;
                }
            }
        }
        placed.into_iter().collect::<Option<_>>().ok_or_else(wire::unexpected)
    }

    async fn append_in_order(
        &self,
        ctx: &RequestContext,
        partition: PartitionId,
        window_ms: u64,
        records: &[Record],
        origin: Origin,
    ) -> Vec<Result<(u64, bool), RequestError>> {
        let mut results = Vec::with_capacity(records.len());
        while results.len() < records.len() {
            let (rest, mut bytes) = (&records[results.len()..], 0);
            let fitting = rest.iter().take_while(|record| {
                bytes += encoded_size(record);
                bytes <= APPEND_BYTES
            });
            let part = &rest[..fitting.count().max(1)];
            let error = match self
                .calls
                .call_responsible(ctx, || {
                    Scoped(
                        (),
                        Append { partition, window_ms, records: part.to_vec(), origin: LastField(origin) },
                    )
                })
                .await
            {
                Ok(placed) if placed.len() == part.len() => {
                    results.extend(placed.into_iter().map(Ok));
                    continue;
                }
                Ok(_) => wire::unexpected(),
                Err(error) if error.is_outdated() => {
                    results.resize(records.len(), Err(error));
                    break;
                }
                Err(error) => error,
            };
            let unsent = format!("the record was not written, because an earlier one failed: {error}");
            results.resize(results.len() + part.len(), Err(error));
            results.resize(records.len(), Err(RequestError::new(ErrorCode::NotWritten, unsent)));
        }
        results
    }
}
