//! What a handler knows about a request besides its body.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tidemill_broker_core::{
    AuthMode, Broker, Deadline, RequestContext,
    api::Connection,
    listener::{Meter, Operation, SessionMemory},
};
use tidemill_kafka_wire::{ApiKey, RequestHeader};
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind},
};
use tokio::sync::Mutex;

use crate::{
    codes::{self, Refusal},
    fetch_sessions, names,
    refused_writes::RefusedWrites,
    share_sessions::Sessions,
    turn_away::Warnings,
};

/// Timeout of a request that names none. It is below the 30 seconds after which clients give up.
const TIMEOUT: Duration = Duration::from_secs(25);
/// The range to which a request's own timeout is clamped, in ms.
const MIN_TIMEOUT_MS: i32 = 5_000;
const MAX_TIMEOUT_MS: i32 = 300_000;
/// Refusals of one request that have a text. It takes a hundred times the bytes of an item in the request.
const MAX_EXPLAINED: usize = 1_000;

/// The configuration and the metrics of a listener.
pub(crate) struct Settings {
    pub(crate) auto_create_topics: bool,
    pub(crate) auth: AuthMode,
    /// The listener's operation for each API.
    pub(crate) operations: HashMap<ApiKey, Operation>,
    pub(crate) metrics: crate::metrics::ListenerMetrics,
    pub(crate) warnings: Warnings,
}

/// One request.
pub(crate) struct Call {
    pub(crate) broker: Arc<Broker>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) header: RequestHeader,
    /// It has no deadline until [`Self::started`] or [`Self::with_timeout`].
    pub(crate) ctx: RequestContext,
    pub(crate) meter: Meter,
    pub(crate) memory: Arc<SessionMemory>,
    /// The number of its connection.
    pub(crate) connection: Connection,
    pub(crate) refused_writes: Arc<RefusedWrites>,
    /// The share sessions of its connection.
    pub(crate) share_sessions: Arc<Mutex<Sessions>>,
    pub(crate) fetch_sessions: Arc<Mutex<fetch_sessions::Sessions>>,
    /// The refusals that have passed [`Self::abridge`].
    pub(crate) refusals: AtomicUsize,
}

impl Call {
    /// Checks a grant ahead of the core: to return the code of that kind of resource, or before revealing that it exists.
    pub(crate) fn check(
        &self,
        permission: Permission,
        kind: ResourceKind,
        name: &str,
    ) -> Result<(), Refusal> {
        // The core audits what it allows.
        if self.ctx.permits(permission, kind, name) {
            return Ok(());
        }
        self.ctx.require(permission, kind, name).map_err(|e| match e.code() {
            ErrorCode::PermissionDenied => Refusal(codes::denied(kind), e.to_string()),
            _ => e.into(),
        })
    }

    pub(crate) fn check_topic(&self, permission: Permission, name: &str) -> Result<(), Refusal> {
        self.check(permission, ResourceKind::Topic, name)
    }

    /// As [`Self::check`], for the group that the client calls `id`.
    pub(crate) fn check_group(&self, permission: Permission, id: &str) -> Result<(), Refusal> {
        let name = names::group_or_refusal(id)?;
        self.check(permission, ResourceKind::Group, name.as_str())
    }

    /// The refusal of one item, without its text if the request has had many already.
    pub(crate) fn abridge(&self, refusal: Refusal) -> Refusal {
        let is_explained = self.refusals.fetch_add(1, Ordering::Relaxed) < MAX_EXPLAINED;
        if is_explained { refusal } else { Refusal(refusal.0, String::new()) }
    }

    /// Whether a response may mention a topic that the request did not name.
    pub(crate) fn sees(&self, topic: &str) -> bool {
        self.ctx.permits(Permission::Describe, ResourceKind::Topic, topic)
    }

    /// The field of authorized operations of a group, if it is `wanted`.
    pub(crate) fn group_operations(&self, wanted: bool, id: &str) -> i32 {
        names::group(id).map_or(i32::MIN, |name| {
            crate::acl::authorized(wanted, &self.ctx, ResourceKind::Group, name.as_str())
        })
    }

    /// How many bytes of records the response may have, or `None` while the user is over its quota.
    pub(crate) fn record_bytes(&self) -> Option<i32> {
        self.meter.record_allowance().map(|bytes| bytes.try_into().unwrap_or(i32::MAX))
    }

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
