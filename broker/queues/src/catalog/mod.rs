//! What any broker knows about queues from the metadata, and who may use them.

mod command;
pub(super) mod definition;
pub(super) mod flows;
mod gate;
pub(super) mod grants;
mod lookup;
mod mirrored;
mod own_letters;
pub(super) mod own_topic;
mod owner;
pub(super) mod policy;
mod reach;
mod read_only;
pub(super) mod redact;
pub(super) mod restored;
pub(super) mod route;
pub(super) mod route_owner;
pub(super) mod safeguards;
pub(super) mod start;
pub(super) mod storage;
mod streams;
pub(super) mod temporary;
pub(super) mod topics;
mod unique;
pub(super) mod usage;

use std::sync::{Arc, atomic::AtomicU64};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::Access, metadata::Metadata, node::Node, quorum::Batches, routing::Router,
};
use tidemill_runtime::Opaque;

use self::command::QueueChanges;
use super::hosted::table::HostedQueues;

/// The definitions of stored and temporary queues, and the commands that change them in the metadata.
pub struct Catalog {
    node: Arc<Node>,
    access: Arc<Access>,
    metadata: Arc<Metadata>,
    router: Arc<Router>,
    hosted: Opaque<HostedQueues>,
    /// Creations and deletions on their way to the quorum, and the task that sends them until it is started.
    changes: Batches<QueueChanges>,
    changes_task: Mutex<Option<BoxFuture<'static, ()>>>,
    /// Numbers this broker's requests.
    requests: AtomicU64,
}

impl Catalog {
    /// Creates the part.
    pub fn new(node: Arc<Node>, metadata: Arc<Metadata>, router: Arc<Router>, access: Arc<Access>) -> Self {
        let (changes, changes_task) = Batches::new(metadata.client().clone());
        Self {
            hosted: Opaque::new(HostedQueues::default()),
            changes,
            changes_task: Mutex::new(Some(changes_task)),
            requests: AtomicU64::new(0),
            node,
            access,
            metadata,
            router,
        }
    }

    /// The users, whose grants the owners of queues and bindings depend on.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// The temporary queues on this broker.
    pub(super) fn hosted(&self) -> &HostedQueues {
        &self.hosted
    }

    /// The task that sends changes to the quorum. Only the first call returns it.
    pub(super) fn take_changes_task(&self) -> Option<BoxFuture<'static, ()>> {
        self.changes_task.lock().take()
    }
}
