//! What the requests of one connection share.

use std::collections::HashMap;

use futures::FutureExt;
use parking_lot::Mutex;
use tidemill_broker_core::{Access, ConnectionPermit, Principal};
use tidemill_runtime::net::{Admission, ConnectionInfo, Restricted, Socket, tls::Peer};
use tokio_util::sync::CancellationToken;

use crate::{error::Result, limits::MAX_BODY_BYTES, server::BUFFER_BYTES};

/// What is read of a connection before it authenticates. A signature covers the body, so that is one whole request.
const UNAUTHENTICATED_BYTES: usize = BUFFER_BYTES + MAX_BODY_BYTES;

pub(crate) struct Connection {
    pub(crate) info: ConnectionInfo,
    /// Closes the connection when cancelled.
    pub(crate) disconnect: CancellationToken,
    admission: Admission,
    /// By name. Each request has its own credentials, so a proxy can send those of several users.
    users: Mutex<HashMap<String, (Principal, ConnectionPermit)>>,
}

impl Connection {
    /// Bounds `socket` until its first request has authenticated.
    pub(crate) fn accept(socket: Socket, access: &Access) -> (Self, Restricted<Socket>) {
        let (info, admission) = (socket.info(), Admission::default());
        if access.without_credentials(&info.peer).is_some() {
            admission.grant();
        }
        let socket = Restricted::new(socket, UNAUTHENTICATED_BYTES, &admission);
        (Self { info, disconnect: CancellationToken::new(), admission, users: Mutex::default() }, socket)
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.info.peer != Peer::Plaintext
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.admission.is_granted()
    }

    /// An earlier authentication of `user` on this connection that is still valid.
    pub(crate) fn earlier(&self, user: &str) -> Option<Principal> {
        let principal = self.users.lock().get(user)?.0.clone();
        let is_valid = principal.ended().now_or_never().is_none();
        is_valid.then_some(principal)
    }

    /// Counts the connection against the quota of `principal`, and lifts its bounds.
    pub(crate) fn admit(&self, principal: &Principal) -> Result<()> {
        if principal.is_user() && self.earlier(principal.name()).is_none() {
            let mut users = self.users.lock();
            users.remove(principal.name());
            users.insert(principal.name().to_owned(), (principal.clone(), principal.connect()?));
        }
        self.admission.grant();
        Ok(())
    }
}
