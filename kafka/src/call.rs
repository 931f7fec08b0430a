//! What a handler knows about a request besides its body.

use std::{sync::Arc, time::Duration};

use tidemill_broker_core::{Broker, Deadline, Listener, RequestContext};
use tidemill_kafka_wire::RequestHeader;
use tokio::sync::{Mutex, Semaphore};

use crate::share_sessions::Sessions;

/// Timeout of a request that names none. It is below the 30 seconds after which clients give up.
const TIMEOUT: Duration = Duration::from_secs(25);
/// The range to which a request's own timeout is clamped, in ms.
const MIN_TIMEOUT_MS: i32 = 5_000;
const MAX_TIMEOUT_MS: i32 = 300_000;

/// The configuration and the metrics of a listener.
pub(crate) struct Settings {
    pub(crate) listener: Listener,
    pub(crate) auto_create_topics: bool,
    pub(crate) metrics: crate::metrics::ListenerMetrics,
    /// What its share sessions may still use.
    pub(crate) share_budget: Arc<Semaphore>,
}

/// One request.
pub(crate) struct Call {
    pub(crate) broker: Arc<Broker>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) header: RequestHeader,
    /// It has no deadline until [`Self::started`] or [`Self::with_timeout`].
    pub(crate) ctx: RequestContext,
    /// The share sessions of its connection.
    pub(crate) share_sessions: Arc<Mutex<Sessions>>,
}

impl Call {
    /// Starts the default timeout.
    pub(crate) fn started(mut self) -> Self {
        self.ctx.deadline = Deadline::within(TIMEOUT);
        self
    }

    /// Starts the timeout that the request names.
    pub(crate) fn with_timeout(mut self, ms: i32) -> Self {
        let ms = ms.clamp(MIN_TIMEOUT_MS, MAX_TIMEOUT_MS).unsigned_abs();
        self.ctx.deadline = Deadline::within(Duration::from_millis(ms.into()));
        self
    }
}
