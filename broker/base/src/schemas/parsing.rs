//! Runs the parser on blocking threads, a few schemas at a time.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_runtime::work;
use tokio::sync::Semaphore;

use super::Result;
use crate::{
    access::{RequestContext, Work},
    api::schemas::{Refusal, SchemaSource},
    error::RequestError,
    node::Node,
};

/// Larger inputs wait in a queue of their own, so that they do not delay the usual ones.
const SMALL_BYTES: usize = 32 << 10;
/// An estimate of a parser's memory for each byte of its input. Many small Protobuf messages take about 145 bytes.
const MEMORY_PER_BYTE: usize = 160;

pub(super) struct Parsing {
    node: Arc<Node>,
    small: Arc<Semaphore>,
    large: Arc<Semaphore>,
}

/// The bytes that a parser reads.
pub(super) fn input_bytes(source: &SchemaSource) -> usize {
    source.text.len() + source.references.iter().map(|(_, record)| record.content.text.len()).sum::<usize>()
}

impl Parsing {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, small: Arc::new(Semaphore::new(2)), large: Arc::new(Semaphore::new(1)) }
    }

    /// Refuses a client's schema that is too large for this broker. Reads of stored schemas are never refused.
    pub(super) fn check_size(&self, bytes: usize) -> Result<()> {
        let max = self.node.memory().max_decoded_bytes() / MEMORY_PER_BYTE;
        if bytes <= max {
            return Ok(());
        }
        Err(Refusal::InvalidSchema.because(format!(
            "{bytes} bytes of schemas must be parsed together, and this broker's limit is {max}: raise memory-bytes"
        )))
    }

    /// Runs a job that parses `bytes`. It keeps its turn and its memory until it ends, even if the client has gone.
    pub(super) fn run<'a, T: Send + 'static>(
        &'a self,
        ctx: &'a RequestContext,
        bytes: usize,
        job: Box<dyn FnOnce() -> Result<T, String> + Send>,
    ) -> BoxFuture<'a, Result<T>> {
        Box::pin(async move {
            if ctx.deadline.passed() {
                return Err(RequestError::deadline().into());
            }
            let (queue, memory) =
                (if bytes <= SMALL_BYTES { &self.small } else { &self.large }, self.node.memory());
            let Ok(Ok(turn)) = ctx.deadline.bound(queue.clone().acquire_owned()).await else {
                return Err(RequestError::overloaded("too many schemas are waiting to be parsed").into());
            };
            let needed = (bytes * MEMORY_PER_BYTE).min(memory.max_decoded_bytes());
            let pool = &self.node.pools().decoded;
            // A large job can take the whole pool, so the few small ones are counted without waiting.
            let mut charge = if bytes <= SMALL_BYTES {
                pool.empty(None)
            } else {
                memory.reserve(pool, None, needed, ctx.deadline).await?
            };
            charge.set(needed);
            charge.unwatch();
            ctx.principal.charge_work(Work::Items(bytes >> 7));
            let done = work::blocking(move || (job(), turn, charge)).await;
            let (result, ..) = done.map_err(|e| RequestError::internal("parse a schema", &e.to_string()))?;
            result.map_err(|why| Refusal::InvalidSchema.because(format!("invalid schema: {why}")))
        })
    }
}
