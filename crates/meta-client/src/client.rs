//! The client's handle.

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_runtime::{Clock, Opaque, Supervisor};
use tidemill_types::{
    ClusterId, Revision,
    meta::{Answer, Command, ControlQuery, Query, Rejection, Reply, Request},
};

use crate::{
    MetaClientConfig, MetaError, MetaMirror, Progress, Session, clock::CorrectedClock, propose,
    quorum::Quorum, read, tables::Announcements, view,
};

/// Access to the quorum. Cheap to clone.
#[derive(Clone, Debug)]
pub struct MetaClient {
    pub(crate) inner: Arc<Opaque<Inner>>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) config: MetaClientConfig,
    pub(crate) clock: Arc<CorrectedClock>,
    pub(crate) quorum: Quorum,
    pub(crate) supervisor: Supervisor,
    /// Known from the configuration or learned from the first answer that names it; never changes afterwards.
    pub(crate) cluster: OnceLock<ClusterId>,
    pub(crate) session: Mutex<Option<Session>>,
    pub(crate) renewals: tokio::sync::watch::Sender<()>,
    pub(crate) tables: Announcements,
    mirror: OnceLock<MetaMirror>,
}

impl MetaClient {
    /// A client; nothing is sent before the first call. Its tasks (renewals, watch) run under `supervisor` until it stops.
    #[must_use]
    pub fn connect(config: MetaClientConfig, supervisor: &Supervisor) -> Self {
        let cluster = config.cluster.map_or_else(OnceLock::new, OnceLock::from);
        let quorum = Quorum::new(config.addresses.clone(), config.attempt_timeout, config.dialer.clone());
        Self {
            inner: Arc::new(Opaque::new(Inner {
                clock: Arc::new(CorrectedClock::new(config.clock.clone(), config.time_settle)),
                config,
                quorum,
                supervisor: supervisor.clone(),
                cluster,
                session: Mutex::new(None),
                renewals: tokio::sync::watch::Sender::new(()),
                tables: Announcements::default(),
                mirror: OnceLock::new(),
            })),
        }
    }

    /// The cluster, once known.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.inner.cluster.get().copied()
    }

    /// A clock that shows the quorum's time, once a broker's session is open. The machine's wall clock has no effect on it then, even
    /// while the quorum is away.
    #[must_use]
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.inner.clock.clone()
    }

    /// The session that was opened last, live or not.
    #[must_use]
    pub fn session(&self) -> Option<Session> {
        self.inner.session.lock().clone()
    }

    /// Proposes a command under the current session, with one request id for all tries (R9).
    ///
    /// # Errors
    /// [`MetaError::SessionExpired`] without a live session (nothing was applied); [`MetaError::Unavailable`] only when
    /// nothing was sent; [`MetaError::OutcomeUnknown`] when a try was sent and no answer came.
    pub fn propose(&self, command: Command) -> BoxFuture<'_, Result<Result<Reply, Rejection>, MetaError>> {
        Box::pin(async move {
            match self.session() {
                Some(session) => session.propose(command).await,
                None => Err(MetaError::SessionExpired),
            }
        })
    }

    /// Proposes a request with a session and request id chosen by the caller; tries again with the very same.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub fn propose_request<'a>(
        &'a self,
        request: &'a Request,
    ) -> BoxFuture<'a, Result<Result<Reply, Rejection>, MetaError>> {
        Box::pin(async move { propose::propose(&self.inner, request).await })
    }

    /// A linearizable read that begins after the call.
    ///
    /// # Errors
    /// [`MetaError::Unavailable`] when nobody answered in time, or a refusal.
    pub fn read<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<(Answer, Revision), MetaError>> {
        Box::pin(async move {
            read::read(&self.inner, query).await.map(|(answer, progress)| (answer, progress.revision))
        })
    }

    /// How far the quorum is at a moment after the call, for [`MetaMirror::catch_up`].
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn progress(&self) -> BoxFuture<'_, Result<Progress, MetaError>> {
        Box::pin(async move {
            // Any linearizable read will do, and this is the cheapest.
            let query = Query::Control(ControlQuery::Operator);
            read::read(&self.inner, &query).await.map(|(_, progress)| progress)
        })
    }

    /// The mirror of members, topics and partitions, kept by a watch that starts with the first call.
    #[must_use]
    pub fn view(&self) -> MetaMirror {
        self.inner.mirror.get_or_init(|| view::follow(self)).clone()
    }
}

impl Inner {
    /// The cluster for a request's field: 16 bytes, or empty while it is not known.
    pub(crate) fn cluster_bytes(&self) -> Vec<u8> {
        self.cluster.get().map(|c| c.0.as_bytes().to_vec()).unwrap_or_default()
    }

    /// Keeps the first cluster id that an answer names.
    ///
    /// # Errors
    /// [`MetaError::WrongCluster`] when another one is known.
    pub(crate) fn learn_cluster(&self, id: ClusterId) -> Result<(), MetaError> {
        let known = *self.cluster.get_or_init(|| id);
        if known == id {
            Ok(())
        } else {
            Err(MetaError::WrongCluster { known: Some(known), why: format!("it is cluster {id}") })
        }
    }
}
