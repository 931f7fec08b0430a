//! What the requests of one connection share.

use std::{collections::HashMap, sync::Arc, time::SystemTime};

use parking_lot::Mutex;
use tidemill_broker_base::{
    access::{Access, Client, ConnectionPermit, Principal, RequestContext},
    deadline::Deadline,
    error::RequestError,
    memory::Charge,
};
use tidemill_runtime::net::{Admission, ConnectionInfo};
use tidemill_types::ErrorCode;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Affinity, Authentication, Listener, Operation, Request, SessionMemory, window::Window};

/// One connection of a [`Listener`].
pub struct Session {
    listener: Arc<Listener>,
    info: ConnectionInfo,
    /// Its entry in the list of connections.
    pub(super) client: Arc<Client>,
    /// The principal of a connection that needs no credentials.
    open: Option<Principal>,
    /// The latest login under [`Authentication::PerConnection`].
    pub(super) login: watch::Sender<Principal>,
    /// When the connection's client certificate expires, once a request has authenticated with it.
    pub(super) certificate_expiry: watch::Sender<Option<SystemTime>>,
    /// Decides whether the connection is renewed.
    pub(super) affinity: watch::Sender<Affinity>,
    /// The users whose quotas the connection counts against, by name.
    users: Mutex<HashMap<String, (Principal, ConnectionPermit)>>,
    /// Lifts the bounds on a connection that has not authenticated.
    pub(super) admission: Admission,
    draining: CancellationToken,
    memory: Arc<SessionMemory>,
    /// The memory of the connection itself.
    _charge: Charge,
    pub(super) window: Window,
}

impl Session {
    pub(super) fn new(
        listener: Arc<Listener>,
        info: ConnectionInfo,
        draining: CancellationToken,
        charge: Charge,
    ) -> Self {
        listener.connections().inc();
        let (open, admission) =
            (listener.slot.access().without_credentials(listener.name, &info.peer), Admission::default());
        let client = listener.slot.access().clients().open(listener.name, &info);
        if let Some(principal) = &open {
            client.add_user(principal.name(), None);
            admission.grant();
        }
        let memory = Arc::new(SessionMemory::new(listener.slot.memory().clone()));
        Self {
            window: Window::new(
                listener.slot.memory().pools().waiting_requests.clone(),
                memory.holder().clone(),
            ),
            memory,
            _charge: charge,
            login: watch::Sender::new(open.clone().unwrap_or_default()),
            certificate_expiry: watch::Sender::new(None),
            affinity: watch::Sender::new(Affinity::Unknown),
            users: Mutex::default(),
            listener,
            info,
            client,
            open,
            admission,
            draining,
        }
    }

    /// The listener that it belongs to.
    #[must_use]
    pub fn listener(&self) -> &Listener {
        &self.listener
    }

    /// The client's address, and what its TLS handshake proved.
    #[must_use]
    pub fn info(&self) -> &ConnectionInfo {
        &self.info
    }

    /// Lists the connection under the name that its client gives itself. The first name counts, up to 128 bytes.
    pub fn set_client_name(&self, name: &str) {
        self.client.set_name(name);
    }

    /// Lets administrators inspect and close the connection through any broker.
    pub fn set_managed(&self, connection: &Arc<impl tidemill_broker_base::api::ManagedConnection + 'static>) {
        let connection = Arc::downgrade(connection);
        self.client.set_managed(connection);
    }

    /// Verifies credentials.
    #[must_use]
    pub fn access(&self) -> &Access {
        self.listener.slot.access()
    }

    /// Charges requests and responses to the broker's memory.
    #[must_use]
    pub fn memory(&self) -> &Arc<SessionMemory> {
        &self.memory
    }

    /// Cancelled when the front must stop reading requests, send the responses that it owes, and close the connection.
    #[must_use]
    pub fn draining(&self) -> &CancellationToken {
        &self.draining
    }

    /// Closes the connection without reading what the client has sent, so that the client's next write fails.
    pub fn abort(&self) {
        self.memory.holder().disconnected().cancel();
    }

    /// Whether the connection needs no credentials.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Whether the connection has authenticated or is open.
    #[must_use]
    pub fn is_authenticated(&self) -> bool {
        self.admission.is_granted()
    }

    /// Begins a request. It has the connection's principal, if there is one.
    #[must_use]
    pub fn request(&self, operation: Operation) -> Request<'_> {
        let principal = match self.listener.authentication {
            Authentication::PerConnection => self.login.borrow().clone(),
            Authentication::PerRequest { .. } => self.open.clone().unwrap_or_default(),
        };
        Request::new(self, operation, principal)
    }

    /// A context that is denied everything. It describes the client to [`Access`], for the audit log.
    #[must_use]
    pub fn unauthenticated(&self, operation: Operation) -> RequestContext {
        self.context(self.listener.operations.get(operation).name.clone())
    }

    pub(super) fn context(&self, operation: Option<Arc<str>>) -> RequestContext {
        RequestContext {
            operation,
            remote: self.info.remote_addr,
            client: Some(self.client.clone()),
            holder: Some(self.memory.holder().clone()),
            ..RequestContext::anonymous(self.listener.name, Deadline::NONE)
        }
    }

    /// Counts the connection against the quota of a principal that [`Access`] has verified, and lifts its bounds. Under
    /// [`Authentication::PerConnection`], later requests have that principal. `ctx` describes the client in the audit log.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED` if the user has too many connections, or `UNAUTHENTICATED` if the connection belongs to another user.
    pub fn log_in(&self, ctx: &RequestContext, principal: &Principal) -> Result<(), RequestError> {
        let is_new_login = match self.listener.authentication {
            Authentication::PerConnection => {
                self.bind(principal).map_err(|error| self.access().refuse(ctx, error))?;
                self.login.send_replace(principal.clone());
                true
            }
            Authentication::PerRequest { recount_after_expiry } => {
                if let Some(at) = principal.certificate_expiry() {
                    self.certificate_expiry.send_if_modified(|expiry| expiry.replace(at).is_none());
                }
                let mut users = self.users.lock();
                let is_counted = users
                    .get(principal.name())
                    .is_some_and(|(earlier, _)| !recount_after_expiry || earlier.check_current().is_ok());
                if !is_counted {
                    users.remove(principal.name());
                    users.insert(principal.name().to_owned(), (principal.clone(), principal.connect()?));
                }
                !is_counted
            }
        };
        let is_new_credential = self.client.add_user(principal.name(), principal.credential());
        if is_new_login || is_new_credential {
            principal.audit_login(ctx);
            self.admission.grant();
        }
        Ok(())
    }

    /// Makes `principal` the connection's only user.
    fn bind(&self, principal: &Principal) -> Result<(), RequestError> {
        let mut users = self.users.lock();
        if users.is_empty() {
            users.insert(principal.name().to_owned(), (principal.clone(), principal.connect()?));
        } else if !users.contains_key(principal.name()) {
            let why = "a connection cannot authenticate again as another user";
            return Err(RequestError::new(ErrorCode::Unauthenticated, why));
        }
        Ok(())
    }

    /// Counts the connection as a renewed one, so that each of its users can open another. Returns false and changes nothing if
    /// one of them has too many of those.
    pub(super) fn make_room_for_successor(&self) -> bool {
        let mut users = self.users.lock();
        let renewed: Option<Vec<_>> = users.values().map(|(_, permit)| permit.renewed()).collect();
        let Some(renewed) = renewed else { return false };
        for ((_, permit), renewed) in users.values_mut().zip(renewed) {
            *permit = renewed;
        }
        true
    }

    /// An earlier authentication of `user` on this connection that is still valid.
    pub(super) fn earlier(&self, user: &str) -> Option<Principal> {
        let principal = self.users.lock().get(user)?.0.clone();
        principal.check_current().is_ok().then_some(principal)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.listener.connections().dec();
        self.access().clients().close(&self.client);
    }
}
