//! Ends requests and connections whose credentials have expired or were revoked.

use std::time::SystemTime;

use tidemill_broker_base::{
    access::{CLOCK_CHECK, GRACE},
    error::RequestError,
};
use tokio_util::sync::CancellationToken;

use super::Session;

impl Session {
    /// Drains the connection when the certificate that its requests authenticate with expires. Unlike a token, a renewed
    /// certificate can only be presented on a new connection, and clients keep theirs for as long as it is open.
    pub(super) async fn drain_when_certificate_expires(&self) {
        let mut expiry = self.certificate_expiry.subscribe();
        let Some(at) = expiry.wait_for(Option::is_some).await.ok().and_then(|at| *at) else { return };
        while let Ok(left) = at.duration_since(SystemTime::now()) {
            tokio::time::sleep(left.min(CLOCK_CHECK)).await;
        }
        self.draining().cancel();
    }

    /// Cancels `reading` when the connection's latest login ends, and resolves a grace period later. The connection must then
    /// be closed. Only for [`Authentication::PerConnection`](super::Authentication::PerConnection): otherwise it never resolves.
    pub async fn cut_off(&self, reading: &CancellationToken) -> RequestError {
        let mut logins = self.login.subscribe();
        let error = loop {
            let principal = logins.borrow_and_update().clone();
            tokio::select! {
                biased;
                Ok(()) = logins.changed() => {}
                error = principal.ended() => break error,
            }
        };
        reading.cancel();
        tokio::time::sleep(GRACE).await;
        error
    }
}
