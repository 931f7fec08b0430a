//! This broker's replica of the schema table, and changes that are conditional on it.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_metadata::{FollowedTable, SchemaTable};
use tidemill_types::{
    ErrorCode,
    meta::{ControlAction, ControlAnswer, ControlCommand, ControlQuery, ControlReply, Rejection},
    schema::{SchemaAction, SchemaChange},
};
use tokio::{sync::watch, time::Instant};

use super::{Result, import::UpstreamSlot};
use crate::{
    access::{RequestContext, Work},
    api::schemas::Refusal,
    audit,
    error::RequestError,
    follower::{Follower, Page, Table, read_pages},
    memory::Charge,
    metadata::{Metadata, await_decision},
    node::Node,
};

/// How long a request waits for the table. It covers an election, and is below the timeouts of clients.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const CHANGE: &str = "change the schemas";

pub(super) struct Replica {
    pub(super) upstream: UpstreamSlot,
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    follower: Follower<StoredSchemas>,
}

struct StoredSchemas {
    metadata: Arc<Metadata>,
    /// The rows so far and their memory. It keeps the pages of an update that was cancelled.
    rows: Mutex<(SchemaTable, Charge)>,
}

impl Table for StoredSchemas {
    type Copy = Arc<SchemaTable>;
    const ID: FollowedTable = FollowedTable::Schemas;
    const NAME: &'static str = "schemas";

    async fn update(&self, copy: &watch::Sender<Self::Copy>) -> Result<(), RequestError> {
        let apply = |answer: ControlAnswer| {
            let ControlAnswer::Schemas(page) = answer else { return Page::Unexpected };
            let next = if page.more { Page::Next(ControlQuery::Schemas(page.next)) } else { Page::Last };
            let (rows, charge) = &mut *self.rows.lock();
            rows.follow(page);
            charge.set(rows.memory_bytes());
            next
        };
        let first = ControlQuery::Schemas(self.rows.lock().0.position());
        read_pages::<Self>(self.metadata.client(), first, apply).await?;
        let rows = Arc::new(self.rows.lock().0.clone());
        let position = rows.position();
        copy.send_if_modified(|copy| std::mem::replace(copy, rows).position() != position);
        Ok(())
    }
}

impl Replica {
    pub(super) fn new(node: Arc<Node>, metadata: Arc<Metadata>) -> Self {
        let rows = Mutex::new((SchemaTable::default(), node.pools().objects.empty(None)));
        let follower = Follower::new(StoredSchemas { metadata: metadata.clone(), rows });
        Self { upstream: UpstreamSlot::default(), node, metadata, follower }
    }

    pub(super) fn follow(&self) -> BoxFuture<'_, ()> {
        self.follower.run(self.node.background(), self.metadata.client())
    }

    /// The table as it was last read. It cannot show that something is absent.
    pub(super) fn cached(&self) -> Arc<SchemaTable> {
        self.follower.cached().clone()
    }

    /// The table with every change that was acknowledged before this call.
    pub(super) fn current<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Arc<SchemaTable>, RequestError>> {
        self.as_of(ctx, Instant::now(), Duration::ZERO)
    }

    /// The table with every change that was acknowledged before `since`. See [`Follower::refresh`].
    pub(super) fn as_of<'a>(
        &'a self,
        ctx: &'a RequestContext,
        since: Instant,
        spacing: Duration,
    ) -> BoxFuture<'a, Result<Arc<SchemaTable>, RequestError>> {
        let update = async move {
            if !self.follower.is_current(since) {
                ctx.principal.charge_work(Work::Lookups(1));
            }
            self.follower.refresh(since, spacing).await
        };
        Box::pin(async move {
            ctx.deadline.at_most(READ_TIMEOUT).bound(update).await.map_err(|_| {
                RequestError::new(ErrorCode::QuorumUnavailable, "the metadata quorum did not respond in time")
            })??;
            Ok(self.cached())
        })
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
        let changes = audit::schemas::describe(seen, subject, &action);
        let command = command(ctx, seen, subject, action);
        Box::pin(async move {
            if !is_exempt {
                self.upstream.check_writable(ctx).await?;
            }
            ctx.principal.charge_work(Work::Lookups(1));
            let audit = ctx.audit_each(changes.into_iter().map(Some)).await;
            is_stored(
                audit
                    .finish_command(
                        await_decision(ctx, CHANGE, self.metadata.client().control(command)).await,
                    )
                    .await?,
            )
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
