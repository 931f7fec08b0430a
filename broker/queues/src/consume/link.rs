//! This broker's link to one queue, as its channels see it.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext, api::Record, deadline::Deadline, error::RequestError, memory::Charge,
    metrics::usage::UsageMeter,
};
use tidemill_meta_client::Session;
use tidemill_queue::{Link, MAX_CONSUMERS, Refusal, Role};
use tidemill_types::{ErrorCode, GroupName, TopicId};
use tokio::sync::{Notify, watch};

use super::{Consumers, LinkKey, inbox::Inbox, link_task};
use crate::catalog::definition::{Definition, unknown_queue};

/// The memory of a link and its task. The connection that starts it is charged.
const LINK_BYTES: usize = 12 << 10;

/// A message that waits for its client.
pub(super) struct Content {
    pub(super) record: Record,
    pub(super) deliveries: u32,
    /// The queue's consumer timeout.
    pub(super) timeout: Option<Duration>,
    pub(super) charge: Charge,
    /// Counts it if it reaches the client.
    pub(super) meter: UsageMeter,
}

/// Whom a consumer's messages are for.
pub(super) struct Recipient {
    pub(super) inbox: Arc<Inbox>,
    /// That of the request which started it, without a deadline.
    pub(super) ctx: RequestContext,
    /// The topics that it was authorized for then.
    pub(super) topics: Vec<TopicId>,
}

pub(super) struct LinkState {
    pub(super) link: Link<Content>,
    pub(super) recipients: BTreeMap<u64, Arc<Recipient>>,
    /// The queue's available messages after the latest update.
    pub(super) available: u64,
}

pub(super) struct QueueLink {
    pub(super) id: u64,
    pub(super) key: LinkKey,
    pub(super) state: Mutex<LinkState>,
    /// Wakes the task that sends updates.
    pub(super) changed: Notify,
    /// [`Link::completed()`], or why the link has ended although its queue exists.
    pub(super) progress: watch::Sender<Result<u64, RequestError>>,
    _memory: Charge,
}

impl QueueLink {
    pub(super) fn name(&self) -> &GroupName {
        &self.key.0
    }

    /// Runs an operation. Returns its result, and the number of the latest change for [`Self::stored`].
    pub(super) fn change<T>(&self, operation: impl FnOnce(&mut Link<Content>) -> T) -> (T, u64) {
        let mut state = self.state.lock();
        let before = state.link.changes();
        let was_idle = state.link.is_idle();
        let value = operation(&mut state.link);
        let after = state.link.changes();
        let has_become_idle = !was_idle && state.link.is_idle();
        drop(state);
        if after != before || has_become_idle {
            self.changed.notify_one();
        }
        (value, after)
    }

    pub(super) fn is_stored(&self, change: u64) -> bool {
        self.progress.borrow().as_ref().is_ok_and(|completed| *completed >= change)
    }

    /// Why it has ended, unless it has not or its queue was deleted.
    pub(super) fn failure(&self) -> Option<RequestError> {
        self.progress.borrow().as_ref().err().cloned()
    }

    /// Waits until the queue has stored a change, or was deleted.
    pub(super) fn stored(&self, change: u64, deadline: Deadline) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(async move {
            let mut progress = self.progress.subscribe();
            let is_decided =
                |state: &Result<u64, RequestError>| !matches!(state, Ok(completed) if *completed < change);
            // The sender lives as long as `self`.
            let decided = async { progress.wait_for(is_decided).await.is_ok() };
            deadline.bound(decided).await.map_err(|_| RequestError::deadline_unknown())?;
            self.failure().map_or(Ok(()), Err)
        })
    }

    /// The error for a consumer that has ended.
    pub(super) fn error(&self, why: Refusal) -> RequestError {
        let name = self.name();
        self.failure().unwrap_or_else(|| match why {
            Refusal::Exclusive => {
                let why = format!("queue {name} cannot have other consumers together with an exclusive one");
                RequestError::new(ErrorCode::WrongState, why)
            }
            Refusal::TooMany => {
                RequestError::overloaded(format!("queue {name} has the maximum of {MAX_CONSUMERS} consumers"))
            }
            Refusal::Denied => {
                let why = format!("queue {name} now has a topic that this user may not read");
                RequestError::new(ErrorCode::PermissionDenied, why)
            }
            _ => unknown_queue(name),
        })
    }
}

/// A consumer or a get on a link. Dropping it cancels it.
pub(super) struct Attachment {
    pub(super) link: Arc<QueueLink>,
    pub(super) id: u64,
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.link.change(|link| link.cancel(self.id));
        self.link.state.lock().recipients.remove(&self.id);
    }
}

/// What [`Consumers::attach`] adds to a link.
pub(super) struct Attaching<'a> {
    pub(super) session: &'a Session,
    pub(super) inbox: &'a Arc<Inbox>,
    pub(super) role: Role,
    pub(super) prefetch: u32,
    pub(super) cap: u32,
}

impl Consumers {
    /// Adds an authorized consumer to the queue's link, which it starts if necessary. Returns the number of that change too.
    pub(super) fn attach(
        self: &Arc<Self>,
        ctx: &RequestContext,
        queue: &Definition,
        Attaching { session, inbox, role, prefetch, cap }: Attaching<'_>,
    ) -> (Attachment, u64) {
        let next_id = || self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let topics = queue.topics.iter().map(|topic| topic.id).collect();
        let recipient = Recipient { inbox: inbox.clone(), ctx: ctx.with_deadline(Deadline::NONE), topics };
        let key = (queue.name().clone(), queue.options.id, session.id());
        // A link leaves the table under this lock, and only while it has no consumer.
        let mut links = self.links.lock();
        let link = links.entry(key.clone()).or_insert_with(|| {
            let state =
                LinkState { link: Link::new(session.id()), recipients: BTreeMap::new(), available: 0 };
            let link = Arc::new(QueueLink {
                id: next_id(),
                key,
                state: Mutex::new(state),
                changed: Notify::new(),
                progress: watch::Sender::new(Ok(0)),
                _memory: self.node.pools().channels.count(ctx.holder.as_ref(), LINK_BYTES),
            });
            tokio::spawn(link_task::run(self.clone(), link.clone(), session.clone()));
            link
        });
        let id = next_id();
        link.state.lock().recipients.insert(id, Arc::new(recipient));
        let ((), change) = link.change(|link| link.add(id, role, prefetch, cap));
        (Attachment { link: link.clone(), id }, change)
    }
}
