//! This broker's replica of the schema table, and changes that are conditional on it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_types::{
    ErrorCode,
    meta::{ControlAction, ControlAnswer, ControlCommand, ControlQuery, ControlReply, Rejection},
    schema::{SCHEMAS_LEVEL, SchemaAction, SchemaChange},
};

use super::{Result, import::UpstreamSlot};
use crate::{
    access::{RequestContext, Work},
    api::schemas::Refusal,
    error::RequestError,
    memory::Charge,
    metadata::Metadata,
    node::Node,
};

/// How long a request waits for the table. It covers an election, and is below the timeouts of clients.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const CHANGE: &str = "change the schemas";

pub(super) struct Replica {
    pub(super) upstream: UpstreamSlot,
    metadata: Arc<Metadata>,
    published: parking_lot::Mutex<Arc<SchemaTable>>,
    /// The number of updates that have started.
    started: AtomicU64,
    reader: tokio::sync::Mutex<Reader>,
}

struct Reader {
    /// It keeps the pages of an update that was cancelled.
    table: SchemaTable,
    /// The number of the last update that succeeded.
    finished: u64,
    charge: Charge,
}

impl Replica {
    pub(super) fn new(node: &Node, metadata: Arc<Metadata>) -> Self {
        let reader =
            Reader { table: SchemaTable::default(), finished: 0, charge: node.pools().objects.empty(None) };
        Self {
            metadata,
            published: parking_lot::Mutex::default(),
            upstream: UpstreamSlot::default(),
            started: AtomicU64::new(0),
            reader: reader.into(),
        }
    }

    /// The table as it was last read. It cannot show that something is absent.
    pub(super) fn cached(&self) -> Arc<SchemaTable> {
        self.published.lock().clone()
    }

    /// The table with every change that was acknowledged before this call.
    pub(super) fn current<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Arc<SchemaTable>, RequestError>> {
        Box::pin(async move {
            let updated = ctx.deadline.at_most(READ_TIMEOUT).bound(self.update(ctx)).await;
            updated.map_err(|_| {
                RequestError::new(ErrorCode::QuorumUnavailable, "the metadata quorum did not respond in time")
            })??;
            Ok(self.cached())
        })
    }

    async fn update(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        const ACTION: &str = "read the schemas";
        self.metadata.check_level(ctx, "schemas", SCHEMAS_LEVEL).await?;
        let started_before = self.started.load(Ordering::SeqCst);
        let reader = &mut *self.reader.lock().await;
        // All requests that were waiting when an update started share it.
        if reader.finished > started_before {
            return Ok(());
        }
        let (number, mut more) = (self.started.fetch_add(1, Ordering::SeqCst) + 1, true);
        while more {
            let query = ControlQuery::Schemas(reader.table.position());
            let (ControlAnswer::Schemas(page), _) = self.metadata.control_query(ctx, ACTION, query).await?
            else {
                return Err(RequestError::unexpected_response(ACTION));
            };
            more = page.more;
            reader.table.follow(page);
            reader.charge.set(reader.table.memory_bytes());
        }
        *self.published.lock() = Arc::new(reader.table.clone());
        reader.finished = number;
        Ok(())
    }

    /// Stores a change that was decided on `seen`. Returns false if it must be decided again.
    pub(super) fn store<'a>(
        &'a self,
        ctx: &'a RequestContext,
        seen: &SchemaTable,
        subject: &str,
        action: SchemaAction,
    ) -> BoxFuture<'a, Result<bool>> {
        let is_exempt = UpstreamSlot::allows(&action);
        let command = command(ctx, seen, subject, action);
        Box::pin(async move {
            if !is_exempt {
                self.upstream.check_writable(ctx).await?;
            }
            ctx.principal.charge_work(Work::Lookups(1));
            let reply = ctx.deadline.bound(self.metadata.client().control(command)).await;
            let reply = reply.map_err(|_| RequestError::deadline_unknown())?;
            is_stored(reply.map_err(|e| RequestError::quorum(CHANGE, &e))?)
        })
    }

    /// What [`Self::store`] would return.
    pub(super) async fn would_store(
        &self,
        ctx: &RequestContext,
        seen: &SchemaTable,
        subject: &str,
        action: SchemaAction,
    ) -> Result<bool> {
        if !UpstreamSlot::allows(&action) {
            self.upstream.check_writable(ctx).await?;
        }
        let query = ControlQuery::Try(Box::new(command(ctx, seen, subject, action)));
        match self.metadata.control_query(ctx, CHANGE, query).await? {
            (ControlAnswer::Tried(reply), _) => is_stored(reply),
            _ => Err(RequestError::unexpected_response(CHANGE).into()),
        }
    }
}

fn command(ctx: &RequestContext, seen: &SchemaTable, subject: &str, action: SchemaAction) -> ControlCommand {
    let change = Box::new(SchemaChange { subject: subject.into(), seen: seen.position(), action });
    ControlCommand { epoch: ctx.operator_epoch, action: ControlAction::ChangeSchemas(change) }
}

fn is_stored(reply: Result<ControlReply, Rejection>) -> Result<bool> {
    match reply {
        Ok(_) => Ok(true),
        Err(Rejection::VersionMismatch { .. } | Rejection::NotFound { .. }) => Ok(false),
        Err(Rejection::Conflict { why }) => Err(Refusal::NotPermitted.because(why)),
        Err(Rejection::Invalid { field, why }) => {
            Err(Refusal::InvalidSchema.because(format!("invalid {field}: {why}")))
        }
        Err(rejection) => Err(RequestError::rejected(CHANGE, &rejection).into()),
    }
}
