//! The lines of one change.

use std::{
    fmt::{self, Display},
    net::SocketAddr,
    sync::Arc,
};

use futures::future::BoxFuture;
use tidemill_types::ErrorCode;

use crate::{
    logs::{self, Line, MAX_FIELD_BYTES, Priority, printable},
    net::{ConnectionInfo, tls::Peer},
};

const SEPARATOR: &str = "; ";

/// Who makes a change, and through which request.
#[derive(Clone, Debug)]
pub struct Actor {
    /// A user's name, or one that starts with `system:`.
    pub principal: String,
    /// How it authenticated.
    pub method: &'static str,
    /// The public name of what it authenticated with.
    pub credential: Option<String>,
    /// The name of the person in its OIDC token.
    pub person: Option<String>,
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
        Self {
            principal,
            method: "role",
            credential: None,
            person: None,
            listener: None,
            remote: None,
            operation: None,
        }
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
            credential: None,
            person: None,
            listener: Some(listener),
            remote: info.and_then(|info| info.remote_addr),
            operation: Some(operation.into()),
        }
    }

    /// A line whose first fields say who sent which request from where.
    pub fn line(&self, message: &'static str) -> Line {
        Line::new(message)
            .text("principal", &self.principal)
            .text("method", self.method)
            .optional("credential", self.credential.as_deref())
            .optional("person", self.person.as_deref())
            .optional("listener", self.listener)
            .address("remote", self.remote)
            .optional("operation", self.operation.as_deref())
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
    pub fn begin(self, actor: Actor) -> BoxFuture<'static, PendingChanges> {
        PendingChanges::begin(vec![Some(self)], &move || actor.clone())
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

/// Decides whether a line is written. If so, it returns the number of lines that were suppressed before it.
pub type Thinning = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// The changes of a request that is in progress. Dropping it, as happens when the client hangs up, logs that their outcome is unknown.
#[must_use = "dropping it logs an unknown outcome"]
pub struct PendingChanges {
    /// `None` stands for an item that is not worth a line.
    records: Vec<Option<Record>>,
    thinning: Option<Thinning>,
}

impl PendingChanges {
    /// Logs that `actor` is about to make the changes.
    pub fn begin(changes: Vec<Option<Change>>, actor: &dyn Fn() -> Actor) -> BoxFuture<'static, Self> {
        let pending = Self::new(changes, actor, None);
        let mut has_lines = false;
        for record in pending.records.iter().flatten().filter(|record| record.change.is_expected) {
            has_lines |= pending.write(record, "change requested", None);
        }
        let written = written(has_lines);
        Box::pin(async move {
            written.await;
            pending
        })
    }

    /// For changes that are part of a client's data traffic. Only their effects are logged, as far as `thinning` allows, and they
    /// never wait for a destination.
    pub fn thinned(changes: Vec<Change>, actor: &dyn Fn() -> Actor, thinning: Thinning) -> Self {
        let unexpected = |change: Change| Some(Change { is_expected: false, ..change });
        Self::new(changes.into_iter().map(unexpected).collect(), actor, Some(thinning))
    }

    fn new(changes: Vec<Option<Change>>, actor: &dyn Fn() -> Actor, thinning: Option<Thinning>) -> Self {
        let record = |change: Change| Record { id: rand::random(), actor: actor(), change };
        Self { records: changes.into_iter().map(|change| change.map(record)).collect(), thinning }
    }

    /// Logs the same outcome for all changes. Respond only after the result has resolved.
    pub fn finish(self, outcome: &Outcome) -> BoxFuture<'static, ()> {
        self.finish_each(&|_, _| outcome.clone())
    }

    /// As [`Self::finish`], with the outcome of the change with each index. `outcome` may add what only the result shows.
    pub fn finish_each(mut self, outcome: &dyn Fn(usize, &mut Change) -> Outcome) -> BoxFuture<'static, ()> {
        let mut has_lines = false;
        for (index, record) in std::mem::take(&mut self.records).into_iter().enumerate() {
            let Some(mut record) = record else { continue };
            // A request that was logged gets its outcome too.
            let was_logged = record.change.is_expected;
            has_lines |= match outcome(index, &mut record.change) {
                Outcome::Changed => self.write(&record, "changed", None),
                Outcome::Unknown(code, reason) => self.write(&record, UNKNOWN, Some((code, &reason))),
                Outcome::Unchanged | Outcome::Failed(..) if !was_logged => false,
                Outcome::Unchanged => self.write(&record, "nothing to change", None),
                Outcome::Failed(code, reason) => self.write(&record, "change failed", Some((code, &reason))),
            };
        }
        written(has_lines)
    }

    /// Returns whether the request is to wait for the lines.
    fn write(&self, record: &Record, message: &'static str, error: Option<(ErrorCode, &str)>) -> bool {
        let Some(thinning) = &self.thinning else {
            for line in record.lines(message, error) {
                logs::audit(&line, Priority::Change);
            }
            return true;
        };
        if let Some(mut suppressed) = thinning() {
            for line in record.lines(message, error) {
                line.number("suppressed", std::mem::take(&mut suppressed)).log_thinned();
            }
        }
        false
    }
}

fn written(has_lines: bool) -> BoxFuture<'static, ()> {
    if has_lines { logs::audit_written() } else { Box::pin(std::future::ready(())) }
}

const UNKNOWN: &str = "change outcome unknown";

impl Drop for PendingChanges {
    fn drop(&mut self) {
        for record in self.records.iter().flatten() {
            let reason = "the request ended before the outcome was known";
            self.write(record, UNKNOWN, Some((ErrorCode::OutcomeUnknown, reason)));
        }
    }
}

impl fmt::Debug for PendingChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.records, f)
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
    fn lines(&self, message: &'static str, error: Option<(ErrorCode, &str)>) -> Vec<Line> {
        let parts = parts(&self.change.details);
        let line = |(index, details): (usize, &String)| {
            let part = (parts.len() > 1).then(|| format!("{}/{}", index + 1, parts.len()));
            self.actor
                .line(message)
                .text("change", &format!("{:016x}", self.id))
                .text("action", self.change.action)
                .text("resource", &self.change.resource)
                .optional("details", (!details.is_empty()).then_some(details.as_str()))
                .optional("part", part.as_deref())
                .optional("code", error.map(|(code, _)| code.wire()))
                .optional("reason", error.map(|(_, reason)| reason))
        };
        parts.iter().enumerate().map(line).collect()
    }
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
