//! Ties exclusive queues to a connection.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::access::next_connection;
use tidemill_transaction::Connection;
use tidemill_types::GroupName;

use super::TemporaryQueues;
use crate::{hosted::table::Hosted, step::step_context};

/// A connection that may have exclusive queues. They are deleted when this is dropped.
///
/// A request is that of the owner if its [`RequestContext::connection`](tidemill_broker_base::access::RequestContext::connection) is
/// [`Self::connection`].
pub struct QueueOwner {
    temporary: Arc<TemporaryQueues>,
    connection: Connection,
}

impl TemporaryQueues {
    /// Creates the owner for a new connection.
    #[must_use]
    pub fn new_owner(self: &Arc<Self>) -> QueueOwner {
        let connection = next_connection();
        self.catalog.hosted().add_owner(connection);
        QueueOwner { temporary: self.clone(), connection }
    }
}

impl QueueOwner {
    /// What identifies its requests.
    #[must_use]
    pub fn connection(&self) -> Connection {
        self.connection
    }

    /// Deletes its queues after their dead letters have left, and waits until their names are free. After a drop, that takes a moment longer.
    pub fn close(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (ctx, names, mut moves) = (step_context(), self.with_dead_letters(), Vec::new());
            for name in &names {
                moves.push(self.temporary.calls.await_dead_letters(&ctx, name));
            }
            join_all(moves).await;
            let ended = self.end_queues();
            let mut removals = Vec::new();
            for hosted in &ended {
                removals.push(self.temporary.remove_record(hosted));
            }
            join_all(removals).await;
        })
    }

    fn with_dead_letters(&self) -> Vec<GroupName> {
        let owned = self.temporary.catalog.hosted().owned_by(self.connection).into_iter();
        owned
            .filter(|hosted| hosted.options().has_dead_letters())
            .map(|hosted| hosted.name().clone())
            .collect()
    }

    fn end_queues(&self) -> Vec<Arc<Hosted>> {
        let owned = self.temporary.catalog.hosted().remove_owner(self.connection);
        for hosted in &owned {
            self.temporary.end_temporary(hosted);
        }
        owned
    }
}

impl Drop for QueueOwner {
    fn drop(&mut self) {
        if !self.end_queues().is_empty() {
            self.temporary.orphaned.notify_one();
        }
    }
}
