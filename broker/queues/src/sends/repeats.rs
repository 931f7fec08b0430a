//! Recognises a repeated request by its deduplication keys, also while new records are refused, and across an upgrade.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, try_join_all};
use tidemill_broker_base::{
    access::RequestContext,
    api::{Header, Record, RequestSequence},
    error::RequestError,
    metadata::Topic,
    routing::{Scoped, leaves_doubt, with_retry_deadline},
};
use tidemill_broker_topics::{
    messages::publish::{cannot_compare, earlier_fingerprint, fingerprint},
    produce::LengthCheck,
};
use tidemill_record::partition_for_key;
use tidemill_types::PartitionId;

use super::{
    Sends,
    content::ContentQueues,
    implicit,
    send::{Placed, dedup_key, total_failure},
    window::parse_key,
};
use crate::{
    calls::{
        requests::FindKeys,
        wire::{self, FromClient, LastField},
    },
    catalog::topics::FIFO_WINDOW_MS,
};

/// What a client repeats with each attempt of a request.
#[derive(Clone, Copy)]
pub(super) enum Repeat<'a> {
    Nothing,
    Key(&'a str),
    Sequence(RequestSequence),
}

impl From<Option<RequestSequence>> for Repeat<'_> {
    fn from(sequence: Option<RequestSequence>) -> Self {
        sequence.map_or(Self::Nothing, Self::Sequence)
    }
}

/// Where deduplicated records go.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) topic: &'a Topic,
    /// Takes all records, whatever their keys are.
    pub(super) partition: Option<u32>,
    /// `None` stands for the [`implicit`] window.
    pub(super) window_ms: Option<u64>,
    pub(super) content: &'a ContentQueues,
}

impl Scope<'_> {
    pub(super) fn length_ms(self) -> u64 {
        self.window_ms.unwrap_or(implicit::WINDOW_MS)
    }

    /// The partition of a record with the deduplication key `dedup`. One without a key is routed by that or by its content, so
    /// that its duplicates meet it. In the implicit window, those of one request stay together, as they do without a key.
    pub(super) fn route(self, record: &Record, dedup: Option<&Header>) -> u32 {
        if let Some(index) = self.partition {
            return index;
        }
        if let Some(key) = &record.key {
            return partition_for_key(key, self.topic.count);
        }
        let by_content = self.content.route(record);
        let mut key = by_content.as_ref().or(dedup).and_then(|h| h.value.as_deref()).unwrap_or_default();
        if self.window_ms.is_none() {
            key = key.get(..implicit::REQUEST_DIGITS).unwrap_or(key);
        }
        partition_for_key(key, self.topic.count)
    }

    /// The partition and the key to look for.
    fn locate(self, record: &Record, dedup: &Header) -> Option<(u32, u128)> {
        Some((self.route(record, Some(dedup)), parse_key(dedup.value.as_deref()?)?))
    }
}

impl Sends {
    /// The scope of records that are written to a topic, and not sent to one of its queues.
    pub(super) fn topic_scope<'a>(
        &self,
        topic: &'a Topic,
        partition: Option<u32>,
        content: &'a ContentQueues,
    ) -> Scope<'a> {
        let mut window_ms = self.catalog.topic_window(topic).or_else(|| self.catalog.longest_window(topic));
        if content.window_ms().is_some() {
            // The window also stands in for a publisher's sequences, however short a queue has made it.
            window_ms = window_ms.max(Some(FIFO_WINDOW_MS));
        }
        Scope { topic, partition, window_ms, content }
    }

    /// Gives the records that `needs_key` selects by index a deduplication key that depends on the whole request, so that other
    /// records never get the results of these.
    ///
    /// Records that were stored below feature level 18 have other keys if they have the headers of most tracers. A request
    /// continues with those keys if an earlier attempt has used them.
    pub(super) fn add_request_keys<'a>(
        &'a self,
        ctx: &'a RequestContext,
        scope: Scope<'a>,
        records: &'a mut [Record],
        repeat: Repeat<'a>,
        needs_key: &'a (dyn Fn(usize) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            if let (None, Repeat::Key(key)) = (scope.window_ms, repeat) {
                let request = implicit::request(key, records.to_vec());
                for (i, record) in records.iter_mut().enumerate() {
                    record.headers.push(implicit::key(request, &i.to_string()));
                }
                return Ok(());
            }
            let unique = self.catalog.unique_id();
            let key = |fingerprint: &[u8; 32], i: usize| {
                let index = (i as u64).to_be_bytes();
                needs_key(i).then(|| match repeat {
                    Repeat::Nothing => dedup_key(1, unique.as_bytes(), &index),
                    Repeat::Key(key) => dedup_key(2, &[&fingerprint[..], key.as_bytes()].concat(), &index),
                    Repeat::Sequence(s) => {
                        let request = format!("{} {} {}", s.producer, s.sequence, hex::encode(fingerprint));
                        dedup_key(1, request.as_bytes(), &index)
                    }
                })
            };
            let mut chosen = fingerprint(records);
            if !matches!(repeat, Repeat::Nothing)
                && let Some(other) = earlier_fingerprint(records)
            {
                let keys: Vec<_> =
                    (0..records.len()).filter_map(|i| scope.locate(&records[i], &key(&other, i)?)).collect();
                if self.find_keys(ctx, scope, &keys).await?.iter().any(Option::is_some) {
                    chosen = other;
                }
            }
            for (i, record) in records.iter_mut().enumerate() {
                record.headers.extend(key(&chosen, i));
            }
            Ok(())
        })
    }

    /// [`Self::append_once`] for a client's request. If that is refused, here or already with `refusal`, the records that are
    /// stored already still succeed.
    pub(super) fn append_repeatable<'a>(
        &'a self,
        ctx: &'a RequestContext,
        scope: Scope<'a>,
        records: Vec<Record>,
        from_client: FromClient,
        refusal: Option<RequestError>,
    ) -> BoxFuture<'a, Result<Vec<Placed>, RequestError>> {
        Box::pin(async move {
            let keys: Option<Vec<_>> = records.iter().map(|r| scope.locate(r, r.headers.last()?)).collect();
            let keys =
                keys.ok_or_else(|| RequestError::internal("send", "a deduplication key is missing"))?;
            let is_refused = refusal.is_some();
            let appended = match refusal {
                Some(refusal) => Err(refusal),
                None => {
                    Box::pin(self.append_once(ctx, scope, records, from_client, LengthCheck::Needed)).await
                }
            };
            let mut placed = match appended {
                Ok(placed) => placed,
                Err(error) if leaves_doubt(&error) => return Err(error),
                Err(error) => keys.iter().map(|(index, _)| (*index, Err(error.clone()))).collect(),
            };
            let refuses =
                |(_, result): &Placed| result.as_ref().is_err_and(RequestError::refuses_new_records);
            if is_refused || placed.iter().any(refuses) {
                let failed: Vec<usize> = (0..placed.len()).filter(|i| placed[*i].1.is_err()).collect();
                let keys: Vec<_> = failed.iter().map(|i| keys[*i]).collect();
                let found = self.find_keys(ctx, scope, &keys).await.map_err(cannot_compare);
                for (n, i) in failed.into_iter().enumerate() {
                    match found.as_ref().map(|offsets| offsets[n]) {
                        Ok(Some(offset)) => placed[i].1 = Ok((offset, true)),
                        Ok(None) => {}
                        Err(error) => placed[i].1 = Err(error.clone()),
                    }
                }
            }
            total_failure(&placed).map_or(Ok(placed), Err)
        })
    }

    /// The offset of each key that its partition has within the window.
    async fn find_keys(
        &self,
        ctx: &RequestContext,
        scope: Scope<'_>,
        keys: &[(u32, u128)],
    ) -> Result<Vec<Option<u64>>, RequestError> {
        let (ctx, mut parts) = (&with_retry_deadline(ctx), BTreeMap::<u32, Vec<u128>>::new());
        keys.iter().for_each(|(index, key)| parts.entry(*index).or_default().push(*key));
        let mut lookups = Vec::with_capacity(parts.len());
        for (index, keys) in parts {
            let partition = PartitionId { topic: scope.topic.id, index };
            let is_implicit = LastField(scope.window_ms.is_none());
            let request = FindKeys { partition, window_ms: scope.length_ms(), keys, is_implicit };
            lookups.push(async move {
                let found = self.calls.call_responsible(ctx, move || Scoped((), request.clone())).await;
                found.map(|found| (index, found.into_iter()))
            });
        }
        let mut found: BTreeMap<_, _> = try_join_all(lookups).await?.into_iter().collect();
        let offsets: Option<_> = keys.iter().map(|(index, _)| found.get_mut(index)?.next()).collect();
        offsets.ok_or_else(wire::unexpected)
    }
}
