//! Publishing with an idempotency key, on top of a topic's deduplication window.

use futures::future::BoxFuture;
use tidemill_record::Provenance;
use tidemill_types::ErrorCode;
use tokio::time::Instant;

use super::{
    Sends,
    repeats::Scope,
    send::{Placed, dedup_key},
};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Published, Record},
    error::RequestError,
    limits,
    messages::publish,
    names::user_topic_name,
    produce::trace,
    queues::{bounds::check_id, calls::wire::LastField, records::signed},
    topic_settings::DEDUP_WINDOW,
};

impl Sends {
    /// Whether [`Self::publish_once`] can write to `topic`, as far as this broker knows.
    ///
    /// # Errors
    /// The caller may not write to the topic, or it does not exist.
    pub fn topic_deduplicates<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Topic(topic))?;
            user_topic_name("topic", topic)?;
            let topic = self.messages.topic_with(ctx, topic, None).await?;
            Ok(self.catalog.longest_window(&topic).is_some())
        })
    }

    /// Whether the messages of a send to `queue` may have deduplication IDs, as far as this broker knows.
    ///
    /// # Errors
    /// The caller may not send to the queue, or it does not exist.
    pub fn queue_deduplicates<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Write, queue)?;
            let queue = self.catalog.find_queue(ctx, queue).await?;
            let topic = self.catalog.append_topic(&queue)?;
            Ok(self.dedup_window((&queue, &topic), 0).is_ok())
        })
    }

    /// Counts a write that succeeded although nothing could recognise its retry by the client's key.
    pub fn count_ignored_key(&self) {
        self.node.metrics().ignored_idempotency_keys.inc();
    }

    /// [`Messages::publish`](crate::Messages::publish), except that repeating the request with the same `key` and records within
    /// the topic's deduplication window writes nothing twice, and returns the original offsets. With `partition`, all records
    /// go there.
    ///
    /// # Errors
    /// As [`Messages::publish`](crate::Messages::publish); `UNSUPPORTED` if the topic has no deduplication window.
    pub fn publish_once<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        key: &'a str,
        mut records: Vec<Record>,
        partition: Option<u32>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Topic(topic))?;
            user_topic_name("topic", topic)?;
            check_id("idempotency_key", key)?;
            RequestError::check_count("records", records.len(), 1, limits::MAX_RECORDS)?;
            let topic = self.messages.topic_with(ctx, topic, partition).await?;
            let mut window_ms =
                self.catalog.topic_window(&topic).or_else(|| self.catalog.longest_window(&topic));
            if window_ms.is_none() {
                self.metadata.refresh_metadata(ctx).await?;
                window_ms = self.catalog.longest_window(&topic);
            }
            let window_ms = window_ms.ok_or_else(|| {
                let why = "the topic has no deduplication window";
                let allowed = format!("a topic with {DEDUP_WINDOW}, or a publisher instead");
                RequestError::field(ErrorCode::Unsupported, "idempotency_key", why, &allowed)
            })?;
            let scope = Scope { topic: &topic, partition, window_ms };
            let record_key = |fingerprint: &[u8; 32], i: usize| {
                Some(dedup_key(2, &[&fingerprint[..], key.as_bytes()].concat(), &(i as u64).to_be_bytes()))
            };
            self.add_request_keys(ctx, scope, &mut records, &record_key).await?;
            trace::add_to_all(ctx, &mut records, topic.max_batch);
            let mut valid = publish::validate(&topic, &mut records, self.node.now_ms())
                .and_then(|_| self.writes.check_record_timing(&topic, &records, Provenance::Client));
            if valid.is_ok() && topic.schemas.is_some() {
                let named = (Some("records"), &records[..]);
                valid = self.writes.check_record_schemas(ctx, &topic, named, Instant::now()).await;
            }
            let append = self.append_repeatable(ctx, scope, records, LastField(true), valid.err());
            let published =
                |(partition, at): Placed| Published { partition, offset: at.map(|(o, _)| Some(signed(o))) };
            Ok(append.await?.into_iter().map(published).collect())
        })
    }
}
