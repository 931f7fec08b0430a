//! Tells a TLS handshake that cannot succeed from a connection that is worth another attempt.

use std::{error::Error, time::Duration};

use parking_lot::Mutex;
use tidemill_proto::convert::{Details, status};
use tidemill_runtime::net::tls::Rejection;
use tidemill_types::ErrorCode;
use tokio::time::Instant;
use tonic::Status;

use super::Grace;

/// How long rejections are retried at an address that has worked before. A cached DNS answer can lead to another cluster's pod
/// for this long.
const STALE_ADDRESS: Duration = Duration::from_secs(30);

/// What is known of the server at one address.
#[derive(Debug)]
pub(crate) struct Trust {
    address: String,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Unknown,
    Responded,
    RejectedSince(Instant),
}

impl Trust {
    pub(crate) fn new(address: &str) -> Self {
        Self { address: address.to_owned(), state: Mutex::new(State::Unknown) }
    }

    pub(crate) fn responded(&self) {
        *self.state.lock() = State::Responded;
    }

    /// The status for a transport error that is a TLS rejection.
    pub(crate) fn explain(&self, error: &(dyn Error + 'static), grace: &Grace) -> Option<Status> {
        let rejection = Rejection::find(error)?;
        let may_change = match rejection {
            Rejection::NoTls => false,
            Rejection::ServerCertificate(_) => grace.files.ca,
            Rejection::ClientCertificate(_) => grace.files.certificate,
        };
        if may_change && let Some(retry) = grace.retry(&format!("{}: {rejection}", self.address)) {
            return Some(retry);
        }
        let (code, advice) = match rejection {
            Rejection::NoTls => {
                (ErrorCode::InvalidArgument, "; connect without https://, a CA, a certificate or a token")
            }
            Rejection::ServerCertificate(_) | Rejection::ClientCertificate(_) => {
                (ErrorCode::Unauthenticated, "")
            }
        };
        let mut state = self.state.lock();
        if matches!(*state, State::Responded) {
            *state = State::RejectedSince(Instant::now());
        }
        let may_be_stale = matches!(*state, State::RejectedSince(since) if since.elapsed() < STALE_ADDRESS);
        let code = if may_be_stale { ErrorCode::NotReady } else { code };
        Some(status(code, &format!("{}: {rejection}{advice}", self.address), Details::default()))
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::ClientError;

    #[tokio::test(start_paused = true)]
    async fn a_rejection_is_retried_only_while_a_known_address_may_be_stale() {
        let (trust, grace) = (Trust::new("h:1"), Grace::default());
        let rejected = io::Error::other(Rejection::ServerCertificate("it has expired".to_owned()));
        let is_retried =
            || ClientError::from_status("x", &trust.explain(&rejected, &grace).unwrap()).retryable;
        assert!(trust.explain(&io::Error::other("connection refused"), &grace).is_none());
        assert!(!is_retried());
        trust.responded();
        assert!(is_retried());
        tokio::time::advance(STALE_ADDRESS).await;
        assert!(!is_retried());
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_broker_with_an_unknown_ca_is_retried_if_the_ca_comes_from_a_file() {
        let rejected = io::Error::other(Rejection::ServerCertificate("it is not trusted".to_owned()));
        for ca in [false, true] {
            let grace = Grace::new(crate::security::Files { ca, ..Default::default() });
            grace.worked();
            let status = Trust::new("h:1").explain(&rejected, &grace).unwrap();
            assert_eq!(ClientError::from_status("x", &status).retryable, ca);
        }
    }
}
