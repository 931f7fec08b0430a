//! Publishing through a topic's deduplication window: with an idempotency key, or for a queue that deduplicates by content.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Published, Record, RequestSequence},
    error::RequestError,
    limits,
    names::user_topic_name,
};
use tidemill_broker_topics::{
    messages::publish::{self, ContentWriter},
    produce::trace,
};
use tidemill_record::Provenance;
use tokio::time::Instant;

use super::{Sends, repeats::Repeat, send::Placed};
use crate::{bounds::check_id, calls::wire::LastField, records::signed};

impl Sends {
    /// [`Messages::publish`](tidemill_broker_topics::messages::Messages::publish), except that repeating the request with the same `key` and records within
    /// the topic's deduplication window, or else the implicit one, writes nothing twice and returns the original offsets. With
    /// `partition`, all records go there.
    ///
    /// # Errors
    /// As [`Messages::publish`](tidemill_broker_topics::messages::Messages::publish).
    pub fn publish_once<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        key: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(self.publish_in_window(ctx, topic, records, partition, Repeat::Key(key)))
    }

    async fn publish_in_window(
        &self,
        ctx: &RequestContext,
        topic: &str,
        mut records: Vec<Record>,
        partition: Option<u32>,
        repeat: Repeat<'_>,
    ) -> Result<Vec<Published>, RequestError> {
        authorize(ctx, Permission::Write, Resource::Topic(topic))?;
        user_topic_name("topic", topic)?;
        if let Repeat::Key(key) = repeat {
            check_id("idempotency_key", key)?;
        }
        RequestError::check_count("records", records.len(), 1, limits::MAX_RECORDS)?;
        // The key takes one header.
        if let Some(i) = records.iter().position(|record| record.headers.len() >= limits::MAX_HEADERS) {
            let (field, count) = (format!("records[{i}].headers"), records[i].headers.len());
            RequestError::check_count(&field, count, 0, limits::MAX_HEADERS - 1)?;
        }
        let mut topic = self.messages.topic_with(ctx, topic, partition).await?;
        if let Repeat::Sequence(sequence) = repeat {
            topic = Box::pin(self.messages.as_routed(ctx, topic, sequence)).await?;
        }
        trace::add_to_all(ctx, &mut records, topic.max_batch);
        let mut valid = publish::validate(&topic, &mut records, self.node.now_ms())
            .and_then(|_| self.writes.check_record_timing(&topic, &records, Provenance::Client));
        if valid.is_ok() && topic.schemas.is_some() {
            let named = (Some("records"), &records[..]);
            valid = self.writes.check_record_schemas(ctx, &topic, named, Instant::now()).await;
        }
        let content = self.content_queues(&topic);
        let scope = self.topic_scope(&topic, partition, &content);
        self.add_request_keys(ctx, scope, &mut records, repeat, &|_| true).await?;
        let append = self.append_repeatable(ctx, scope, records, LastField(true), valid.err());
        let published =
            |(partition, at): Placed| Published { partition, offset: at.map(|(o, _)| Some(signed(o))) };
        Ok(append.await?.into_iter().map(published).collect())
    }
}

impl ContentWriter for Sends {
    fn publish<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
        request: Option<RequestSequence>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(self.publish_in_window(ctx, topic, records, partition, request.into()))
    }
}
