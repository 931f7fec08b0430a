//! The audit lines that may be thinned: decisions about access, logins and failed logins, and the limit of
//! those about temporary queues. Those of changes are in `crate::audit`.

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_runtime::{
    audit::{Actor, Thinning},
    logs::Line,
};
use tokio::time::Instant;

use super::{
    CredentialName, ListenerName, RequestContext,
    metrics::AccessMetrics,
    principal::{Kind, Principal},
    quota::Bucket,
};
use crate::error::RequestError;

/// Lines per second for each principal and [`Class`].
const RATE: u64 = 20;
/// Lines in a burst.
const BURST: u64 = 200;
/// How long the count of suppressed lines waits for a line to carry it, before it gets one of its own.
const REPORT_DELAY: Duration = Duration::from_secs(1);
/// The console has no connections or sessions. The requests with one credential from one address are one login until they pause
/// for this long.
const CONSOLE_IDLE: Duration = Duration::from_secs(300);
/// The most such logins of one user that are remembered. Each request of a further one counts as a login.
const MAX_CONSOLE_LOGINS: usize = 1_000;

/// The address and the credential of somebody who uses the console.
type ConsoleLogin = (Option<IpAddr>, Option<CredentialName>);

/// Lines that share a limit.
#[derive(Clone, Copy)]
enum Class {
    Allowed,
    Denied,
    Login,
    FailedLogin,
    Temporary,
}

impl Class {
    /// Its name in a count of suppressed lines. A search for its message does not find that line.
    fn name(self) -> &'static str {
        match self {
            Self::Allowed => "requests",
            Self::Denied => "denials",
            Self::Login => "logins",
            Self::FailedLogin => "failed logins",
            Self::Temporary => "temporary queues",
        }
    }
}

/// Limits the lines of one principal, so that it can neither flood the log nor hide the lines of others.
pub(super) struct Auditor {
    metrics: AccessMetrics,
    limit: LineLimit,
    /// When each of its logins last used the console.
    console: Mutex<HashMap<ConsoleLogin, Instant>>,
}

/// A limit for each [`Class`]. Clones share them.
#[derive(Clone, Default)]
pub struct LineLimit(Arc<Mutex<[Limit; 5]>>);

#[derive(Default)]
struct Limit {
    bucket: Bucket,
    suppressed: u64,
    has_report: bool,
}

/// Logs the lines that no later line has counted. It does so when it is dropped, so that a shutdown does not lose them.
struct Report {
    limits: LineLimit,
    class: Class,
    principal: String,
}

impl Drop for Report {
    fn drop(&mut self) {
        let suppressed = {
            let limit = &mut self.limits.0.lock()[self.class as usize];
            limit.has_report = false;
            std::mem::take(&mut limit.suppressed)
        };
        if suppressed > 0 {
            let line = Line::new("lines suppressed").text("principal", &self.principal);
            line.text("kind", self.class.name()).number("suppressed", suppressed).log_thinned();
        }
    }
}

impl LineLimit {
    /// If a line may be written, the number of lines that were suppressed before it and are not reported yet.
    fn pass(&self, class: Class, principal: &Principal) -> Option<u64> {
        let has_report = {
            let limit = &mut self.0.lock()[class as usize];
            if limit.bucket.try_take(RATE, BURST) {
                return Some(std::mem::take(&mut limit.suppressed));
            }
            limit.suppressed += 1;
            std::mem::replace(&mut limit.has_report, true)
        };
        if !has_report {
            let report = Report { limits: self.clone(), class, principal: principal.name().to_owned() };
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(async move {
                    tokio::time::sleep(REPORT_DELAY).await;
                    drop(report);
                });
            }
        }
        None
    }
}

/// A line about the client of `ctx`, which acts as `principal`.
fn line_of(ctx: &RequestContext, principal: &Principal, message: &'static str) -> Line {
    let credential = principal.credential();
    let line = Line::new(message)
        .text("principal", principal.name())
        .text("method", principal.method().as_str())
        .optional("credential", credential.map(|credential| credential.id.as_str()))
        .optional("person", credential.and_then(|credential| credential.person.as_deref()));
    with_client(line, ctx)
}

fn with_client(line: Line, ctx: &RequestContext) -> Line {
    line.text("listener", ctx.listener.0)
        .address("remote", ctx.remote)
        .optional("operation", ctx.operation.as_deref())
}

impl Auditor {
    pub(super) fn new(metrics: &AccessMetrics) -> Self {
        Self { metrics: metrics.clone(), limit: LineLimit::default(), console: Mutex::default() }
    }

    pub(super) fn decision(
        &self,
        ctx: &RequestContext,
        permission: &str,
        resource: impl FnOnce() -> String,
        error: Option<&RequestError>,
    ) {
        self.metrics.denials.inc_by(error.is_some().into());
        let (class, message) =
            if error.is_some() { (Class::Denied, "denied") } else { (Class::Allowed, "allowed") };
        let Some(suppressed) = self.limit.pass(class, &ctx.principal) else { return };
        line_of(ctx, &ctx.principal, message)
            .text("permission", permission)
            .text("resource", &resource())
            .optional("code", error.map(|e| e.code().wire()))
            .number("suppressed", suppressed)
            .log_thinned();
    }

    pub(super) fn login(&self, ctx: &RequestContext, principal: &Principal) {
        if ctx.listener == ListenerName::CONSOLE
            && !self
                .is_new_console_login((ctx.remote.map(|remote| remote.ip()), principal.credential().cloned()))
        {
            return;
        }
        let Some(suppressed) = self.limit.pass(Class::Login, principal) else { return };
        line_of(ctx, principal, "authenticated").number("suppressed", suppressed).log_thinned();
    }

    fn is_new_console_login(&self, login: ConsoleLogin) -> bool {
        let (mut all, now) = (self.console.lock(), Instant::now());
        if let Some(last) = all.get_mut(&login) {
            return now - std::mem::replace(last, now) >= CONSOLE_IDLE;
        }
        all.retain(|_, last| now - *last < CONSOLE_IDLE);
        if all.len() < MAX_CONSOLE_LOGINS {
            all.insert(login, now);
        }
        true
    }

    /// `user` must exist. Any other name could be a password that was typed into the wrong field.
    pub(super) fn failed_authentication(
        &self,
        ctx: &RequestContext,
        user: Option<&str>,
        error: &RequestError,
    ) {
        self.metrics.failed_authentications.inc();
        let Some(suppressed) = self.limit.pass(Class::FailedLogin, &Principal::default()) else { return };
        with_client(Line::new("authentication failed").optional("user", user), ctx)
            .text("code", error.code().wire())
            .text("reason", &error.to_string())
            .number("suppressed", suppressed)
            .log_thinned();
    }
}

impl RequestContext {
    /// Thins this caller's lines about temporary queues. Callers that are no users share the limit `shared`.
    pub(crate) fn temporary_thinning(&self, shared: &LineLimit) -> Thinning {
        let limit = match &self.principal.0 {
            Kind::User(caller) => caller.account.auditor.limit.clone(),
            Kind::Unauthenticated | Kind::System | Kind::Trusted(_) => shared.clone(),
        };
        let principal = self.principal.clone();
        Box::new(move || limit.pass(Class::Temporary, &principal))
    }

    /// Who makes this request's changes.
    pub(crate) fn actor(&self) -> Actor {
        let is_own_work = self.client.is_none();
        let credential = self.principal.credential();
        Actor {
            principal: self.principal.name().to_owned(),
            method: self.principal.method().as_str(),
            credential: credential.map(|credential| credential.id.clone()),
            person: credential.and_then(|credential| credential.person.clone()),
            listener: (!is_own_work).then_some(self.listener.0),
            remote: self.remote,
            operation: self.operation.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn suppressed_lines_are_counted_once_by_the_next_line_or_a_report() {
        let limit = LineLimit::default();
        let pass = || limit.pass(Class::Denied, &Principal::default());
        assert_eq!((0..BURST + 7).filter_map(|_| pass()).count() as u64, BURST);
        assert_eq!(limit.pass(Class::Login, &Principal::default()), Some(0));
        tokio::time::advance(Duration::from_millis(110)).await;
        assert_eq!([pass(), pass(), pass()], [Some(7), Some(0), None]);
        tokio::time::sleep(2 * REPORT_DELAY).await;
        assert_eq!(pass(), Some(0));
    }
}
