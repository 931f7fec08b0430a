//! Settings of a client.

use std::{sync::Arc, time::Duration};

use tidemill_runtime::{Clock, SystemClock, defaults};
use tidemill_types::ClusterId;

/// Settings of a [`crate::MetaClient`].
#[derive(Clone, Debug)]
pub struct MetaClientConfig {
    /// Members of the quorum, `host:port`. One that answers is enough: the others are learned from it.
    pub addresses: Vec<String>,
    /// The cluster that must answer; `None` = the first that answers, kept from then on.
    pub cluster: Option<ClusterId>,
    /// Opens the connections. The default uses the certificate of the process, if it has one.
    pub dialer: tidemill_runtime::net::Dialer,
    /// Boot time and wall time for the validity of sessions.
    pub clock: Arc<dyn Clock>,
    /// How long a member may show no sign of life before a request to it is tried elsewhere. It grows up to four times while the member's
    /// responses are slow.
    pub attempt_timeout: Duration,
    /// All tries of one call together. A request that a live member is working on may take ten times as long.
    pub give_up_after: Duration,
    /// Between two renewals of a session.
    pub session_renewal: Duration,
    /// How long [`crate::MetaClient::open_session`] waits for the session of an earlier process of the same member to expire.
    pub open_session_wait: Duration,
    /// How far two ticks of quorum time must be apart to confirm a time (metadata, Time).
    pub time_settle: Duration,
}

impl MetaClientConfig {
    /// Defaults with the kernel's clock.
    #[must_use]
    pub fn new(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            cluster: None,
            dialer: tidemill_runtime::net::Dialer::to(tidemill_types::role::Role::Meta),
            clock: Arc::new(SystemClock),
            attempt_timeout: Duration::from_secs(2),
            give_up_after: Duration::from_secs(15),
            session_renewal: defaults::SESSION_RENEWAL,
            open_session_wait: defaults::SESSION_TTL * 5,
            time_settle: defaults::TIME_SETTLE,
        }
    }

    /// How long a request may take while its member is alive. A retry would add to the member's load, and be no faster.
    pub(crate) fn slow_request_limit(&self) -> Duration {
        self.give_up_after.saturating_mul(10)
    }
}
