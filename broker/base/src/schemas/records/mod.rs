//! Applies schemas to the records of topics.

mod cache;
mod decode;
mod rule;
mod scan;
pub(super) mod settings;
#[cfg(any(test, feature = "test-util"))]
mod test_support;
mod validate;

use std::{num::NonZeroUsize, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_record::Limits;
use tidemill_types::schema::SchemaId;
use tokio::{sync::Semaphore, time::Instant};

use self::cache::{Cache, Parsed};
pub use self::{scan::Input, settings::authorize_subjects};
use super::{Schemas, parsing::input_bytes, source};
use crate::{access::RequestContext, api::schemas::RegistryError, error::RequestError, node::Node};

/// The least time between the reads of the table that records cause, however many name an unknown schema.
const REFRESH_INTERVAL: Duration = Duration::from_millis(20);

/// What the validations and decodings of one broker share.
pub(super) struct Records {
    node: Arc<Node>,
    cache: Arc<Cache>,
    /// Turns on a blocking thread. Work that does not finish in a short turn continues in long ones, so it delays only its like.
    short_turns: Arc<Semaphore>,
    long_turns: Arc<Semaphore>,
}

impl Records {
    pub(super) fn new(node: &Arc<Node>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        // The turns limit the memory of decompressed batches, so nobody has to wait for it while holding one.
        let memory = usize::try_from(node.pools().decoded.capacity()).unwrap_or(usize::MAX);
        let short_turns = cores.min(memory / validate::SHORT_INFLATED_BYTES).max(2);
        let long_turns = (cores / 2).min(memory / Limits::DEFAULT.inflated).max(1);
        Self {
            node: node.clone(),
            cache: Arc::new(Cache::new(node.pools().objects.empty(None), memory / 2)),
            short_turns: Arc::new(Semaphore::new(short_turns)),
            long_turns: Arc::new(Semaphore::new(long_turns)),
        }
    }
}

impl Schemas {
    /// The table with every change that was acknowledged before `since`.
    fn table_since<'a>(
        &'a self,
        ctx: &'a RequestContext,
        since: Instant,
    ) -> BoxFuture<'a, Result<Arc<SchemaTable>, RequestError>> {
        self.replica.as_of(ctx, since, REFRESH_INTERVAL)
    }

    /// Parses a schema of `table`, unless the cache has it.
    fn parsed<'a>(
        &'a self,
        ctx: &'a RequestContext,
        table: &'a Arc<SchemaTable>,
        id: SchemaId,
    ) -> BoxFuture<'a, Result<Parsed, RequestError>> {
        Box::pin(async move {
            let (cache, key) = (self.records.cache.clone(), cache::key(table, id));
            if let Some(parsed) = cache.get(key) {
                return Ok(parsed);
            }
            let (table, parser) = (table.clone(), self.parser);
            // The text is copied again in the job, so that a waiting request holds no memory.
            let resolve = move || {
                let record = table.schema(id).ok_or("it does not exist")?;
                source::resolve(&table, &record.content).map_err(|e| e.to_string())
            };
            let bytes = resolve().map_or(0, |source| input_bytes(&source));
            let job = move || {
                Ok(cache.get(key).unwrap_or_else(|| {
                    let parsed = resolve().and_then(|source| parser.codec(&source));
                    cache.insert(key, parsed.map_err(|why| format!("schema {id} cannot be used: {why}")))
                }))
            };
            match self.parsing.run(ctx, bytes, Box::new(job)).await {
                Ok(parsed) => Ok(parsed),
                Err(RegistryError::Request(error)) => Err(error),
                Err(refused) => Ok(Err(refused.to_string())),
            }
        })
    }
}
