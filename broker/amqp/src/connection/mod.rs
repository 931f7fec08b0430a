//! One connection. Its writer, its reader and its channels are futures of one task, so no message passes between threads here.

mod backlog;
mod handshake;
mod input;
mod lifetime;
mod listing;
mod output;
mod reader;

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_amqp_wire::{DecodeError, Exception, Method, methods::ConnectionBlocked};
use tidemill_broker_core::{Broker, RequestContext, api, listener::Session};
use tokio_util::sync::CancellationToken;

use self::{backlog::Backlog, handshake::Client, listing::Listing, output::Output};
pub(crate) use self::{backlog::Share, lifetime::serve, output::Receipt};
use crate::{Topology, server::Shared};

/// A publisher that waits for less time than this is only slowed down, and its client is not told.
pub(crate) const BLOCKED_AFTER: Duration = Duration::from_secs(1);

/// Why a connection ends.
enum End {
    /// The client has sent `connection.close`.
    Requested,
    /// The broker sends `connection.close`.
    Failed(Exception),
    /// The client cannot be told anything.
    Lost(String),
}

impl End {
    fn lost(why: &str) -> Self {
        Self::Lost(why.to_owned())
    }
}

impl From<Exception> for End {
    fn from(exception: Exception) -> Self {
        Self::Failed(exception)
    }
}

impl From<DecodeError> for End {
    fn from(error: DecodeError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

/// What the parts of an open connection share.
pub(crate) struct Connection {
    pub(crate) session: Arc<Session>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) broker: Arc<Broker>,
    pub(crate) client: Client,
    /// Identifies the owner of its exclusive queues.
    pub(crate) owner: api::Connection,
    pub(crate) output: Output,
    pub(crate) listing: Listing,
    backlog: Arc<Backlog>,
    /// The first exception that closes it.
    failure: Mutex<Option<Exception>>,
    failed: CancellationToken,
    /// The number of [`Blocked`] guards.
    blocks: Mutex<usize>,
    /// Whether it was unblocked since its client last missed its heartbeats.
    was_blocked: AtomicBool,
}

impl Connection {
    pub(crate) fn topology<'a>(&'a self, ctx: &'a RequestContext) -> Topology<'a> {
        Topology { broker: &self.broker, vhost: &self.client.vhost, ctx }
    }

    /// Closes the connection with this exception, unless it already has one.
    pub(crate) fn fail(&self, exception: Exception) {
        self.failure.lock().get_or_insert(exception);
        self.failed.cancel();
    }

    /// Whether the client no longer waits for responses.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.failed.is_cancelled() || self.output.has_ended()
    }

    /// Whether the client may miss its heartbeats this time. One that waits for a confirm often sends none.
    fn excuses_silence(&self) -> bool {
        self.was_blocked.swap(false, Relaxed) || *self.blocks.lock() > 0
    }

    /// Tells the client that its publishes wait, until all guards are dropped.
    pub(crate) fn block(self: &Arc<Self>, reason: &str) -> Blocked {
        let mut blocks = self.blocks.lock();
        *blocks += 1;
        if *blocks == 1 {
            self.shared.metrics.blocked.inc();
            if self.client.takes_blocks {
                self.output.method(0, &ConnectionBlocked { reason: reason.to_owned() }.into());
            }
        }
        Blocked(self.clone())
    }
}

/// One reason why the publishes of a connection wait.
pub(crate) struct Blocked(Arc<Connection>);

impl Drop for Blocked {
    fn drop(&mut self) {
        let connection = &self.0;
        let mut blocks = connection.blocks.lock();
        *blocks -= 1;
        if *blocks == 0 {
            connection.was_blocked.store(true, Relaxed);
            connection.shared.metrics.blocked.dec();
            if connection.client.takes_blocks {
                connection.output.method(0, &Method::ConnectionUnblocked);
            }
        }
    }
}
