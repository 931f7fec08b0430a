//! What the requests of one gRPC connection share.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tidemill_broker_core::{Access, ConnectionPermit, Principal, RequestError};
use tidemill_runtime::net::{Admission, ConnectionInfo, Restricted, Socket};

use crate::throttle::Window;

/// What is read of a connection before it authenticates: the HTTP/2 preface and a few requests' headers.
const UNAUTHENTICATED_BYTES: usize = 64 << 10;

/// An extension of every request.
pub(crate) struct Connection {
    pub(crate) info: ConnectionInfo,
    pub(crate) window: Window,
    admission: Admission,
    /// By user. Each request has its own credentials, so a proxy can send those of several users.
    permits: Mutex<HashMap<String, ConnectionPermit>>,
}

impl Connection {
    /// Bounds `socket` until its first request has authenticated.
    pub(crate) fn accept(socket: Socket, access: &Access) -> Restricted<Socket, Arc<Self>> {
        let (info, admission) = (socket.info(), Admission::default());
        if access.without_credentials(&info.peer).is_some() {
            admission.grant();
        }
        Restricted::new(socket, UNAUTHENTICATED_BYTES, &admission).with_info(Arc::new(Self {
            info,
            window: Window::default(),
            admission,
            permits: Mutex::default(),
        }))
    }

    /// Counts the connection against the quota of `principal`, and lifts its bounds.
    pub(super) fn admit(&self, principal: &Principal) -> Result<(), RequestError> {
        let mut permits = self.permits.lock();
        if !permits.contains_key(principal.name()) {
            permits.insert(principal.name().to_owned(), principal.connect()?);
            self.admission.grant();
        }
        Ok(())
    }
}
