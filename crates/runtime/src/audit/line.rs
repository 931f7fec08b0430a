//! The lines of one change.

use std::{fmt::Display, net::SocketAddr, sync::Arc};

use tidemill_types::{ErrorCode, text::escape};

use super::TARGET;
use crate::net::{ConnectionInfo, tls::Peer};

/// The most bytes of `details` in one line, and of any other field. Container runtimes split lines of more than 16 KiB.
pub(super) const MAX_FIELD_BYTES: usize = 4 << 10;
const SEPARATOR: &str = "; ";

/// Who makes a change, and through which request.
#[derive(Clone, Debug)]
pub struct Actor {
    /// A user's name, or one that starts with `system:`.
    pub principal: String,
    /// How it authenticated.
    pub method: &'static str,
    /// Where the request arrived. `None` if the cluster acts by itself.
    pub listener: Option<&'static str>,
    /// The client's address.
    pub remote: Option<SocketAddr>,
    /// The request's name in its protocol.
    pub operation: Option<Arc<str>>,
}

impl Actor {
    /// The cluster itself.
    #[must_use]
    pub fn internal() -> Self {
        let principal = "system:internal".to_owned();
        Self { principal, method: "role", listener: None, remote: None, operation: None }
    }

    /// The sender of a request to the quorum or a bookie, which know their callers only by the roles in a certificate.
    #[must_use]
    pub fn of_request<T>(request: &tonic::Request<T>, listener: &'static str, operation: &str) -> Self {
        let info = request.extensions().get::<ConnectionInfo>();
        let (name, method) = match info.map(|info| &info.peer) {
            Some(Peer::Internal(roles)) => {
                (roles.iter().map(|role| role.as_str()).collect::<Vec<_>>().join("+"), "role")
            }
            _ => ("anonymous".to_owned(), "none"),
        };
        Self {
            principal: format!("system:{name}"),
            method,
            listener: Some(listener),
            remote: info.and_then(|info| info.remote_addr),
            operation: Some(operation.into()),
        }
    }
}

/// A change of one resource. Its texts must hold no secret. They are escaped when they are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// What is done, such as `delete topic`.
    pub action: &'static str,
    /// What it is done to, such as `topic:orders`.
    pub resource: String,
    /// What changes, such as `partitions: 1 -> 4`.
    pub details: Vec<String>,
    /// False if the resource seems to be in the desired state already. Clients repeat such requests all the time, so they are logged
    /// only if they turn out to change something, or may have.
    pub is_expected: bool,
}

impl Change {
    /// A change without details.
    #[must_use]
    pub fn new(action: &'static str, resource: String) -> Self {
        Self { action, resource, details: Vec::new(), is_expected: true }
    }

    /// Adds the detail `key: value`.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Display) -> Self {
        self.details.push(format!("{key}: {value}"));
        self
    }

    /// Logs that `actor` is about to make the change.
    pub fn begin(self, actor: Actor) -> PendingChange {
        let record = Box::new(Record { id: rand::random(), actor, change: self });
        if record.change.is_expected {
            record.write("change requested", None);
        }
        PendingChange(Some(record))
    }
}

/// How a change has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It took effect.
    Changed,
    /// There was nothing to do.
    Unchanged,
    /// It was refused, for this reason.
    Failed(ErrorCode, String),
    /// It may have taken effect, or may still do so.
    Unknown(ErrorCode, String),
}

impl Outcome {
    /// The outcome of a change whose request has failed.
    #[must_use]
    pub fn of_error(code: ErrorCode, reason: String) -> Self {
        use ErrorCode::{DeadlineExceeded, Internal, NotWritten, QuorumUnavailable, SessionExpired};
        match code {
            NotWritten | QuorumUnavailable | SessionExpired => Self::Failed(code, reason),
            DeadlineExceeded | Internal => Self::Unknown(code, reason),
            // It may be the error of a retry, after an attempt whose response was lost.
            _ if code.retryable() => Self::Unknown(code, reason),
            _ => Self::Failed(code, reason),
        }
    }

    /// [`Self::Changed`] or [`Self::Unchanged`].
    #[must_use]
    pub fn changed_if(is_changed: bool) -> Self {
        if is_changed { Self::Changed } else { Self::Unchanged }
    }
}

/// A change that is in progress. Dropping it, as happens when its client hangs up, logs that the outcome is unknown.
/// The default is no change, and logs nothing.
#[derive(Debug, Default)]
#[must_use = "dropping it logs an unknown outcome"]
pub struct PendingChange(Option<Box<Record>>);

impl PendingChange {
    /// The description, for adding what only the result shows.
    pub fn change_mut(&mut self) -> Option<&mut Change> {
        self.0.as_mut().map(|record| &mut record.change)
    }

    /// Logs the outcome.
    pub fn finish(mut self, outcome: &Outcome) {
        let Some(record) = self.0.take() else { return };
        match outcome {
            Outcome::Changed => record.write("changed", None),
            Outcome::Unknown(code, reason) => record.write(UNKNOWN, Some((*code, reason))),
            Outcome::Unchanged | Outcome::Failed(..) if !record.change.is_expected => {}
            Outcome::Unchanged => record.write("nothing to change", None),
            Outcome::Failed(code, reason) => record.write("change failed", Some((*code, reason))),
        }
    }
}

const UNKNOWN: &str = "change outcome unknown";

impl Drop for PendingChange {
    fn drop(&mut self) {
        if let Some(record) = self.0.take() {
            let reason = "the request ended before the outcome was known";
            record.write(UNKNOWN, Some((ErrorCode::OutcomeUnknown, reason)));
        }
    }
}

#[derive(Debug)]
struct Record {
    /// Random, so that it also tells apart the changes of different processes.
    id: u64,
    actor: Actor,
    change: Change,
}

impl Record {
    fn write(&self, message: &str, error: Option<(ErrorCode, &str)>) {
        let (actor, parts) = (&self.actor, parts(&self.change.details));
        for (index, details) in parts.iter().enumerate() {
            tracing::info!(
                target: TARGET,
                principal = actor.principal,
                method = actor.method,
                listener = actor.listener,
                remote = actor.remote.map(tracing::field::display),
                operation = actor.operation.as_deref().map(printable),
                change = format!("{:016x}", self.id),
                action = self.change.action,
                resource = printable(&self.change.resource),
                details = Some(details.as_str()).filter(|details| !details.is_empty()),
                part = (parts.len() > 1).then(|| format!("{}/{}", index + 1, parts.len())),
                code = error.map(|(code, _)| code.wire()),
                reason = error.map(|(_, reason)| printable(reason)),
                "{message}",
            );
        }
    }
}

fn printable(text: &str) -> String {
    let text = escape(text);
    if text.len() <= MAX_FIELD_BYTES {
        return text.into_owned();
    }
    format!("{}...", &text[..text.floor_char_boundary(MAX_FIELD_BYTES - 3)])
}

/// Spreads the details over as many lines as they need, and at least one.
fn parts(details: &[String]) -> Vec<String> {
    let (mut parts, mut part) = (Vec::new(), String::new());
    for detail in details.iter().map(|detail| printable(detail)) {
        if part.is_empty() {
            part = detail;
        } else if part.len() + SEPARATOR.len() + detail.len() <= MAX_FIELD_BYTES {
            part.extend([SEPARATOR, &detail]);
        } else {
            parts.push(std::mem::replace(&mut part, detail));
        }
    }
    parts.push(part);
    parts
}
