//! A request from its arrival until it is admitted.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::{Bill, CredentialName, Credentials, Patience, Pause, Principal, Quota, RequestContext},
    deadline::Deadline,
    error::RequestError,
};

use super::{MessageMeter, Meter, Operation, QuotaPolicy, Session};

/// The longest that a request waits under a policy that refuses.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// A request on a [`Session`]. It is counted in the metrics when it is dropped.
pub struct Request<'a> {
    session: &'a Session,
    operation: Operation,
    /// Replaces the operation's name in the audit log.
    audit_name: Option<Arc<str>>,
    principal: Principal,
    /// `None` if the request gets a bill of its own.
    bill: Option<Bill>,
    is_forwarded: bool,
    has_waited: bool,
    has_failed: bool,
}

/// A request that may be served.
pub struct Admitted {
    /// What the core's operations take.
    pub ctx: RequestContext,
    /// Charges the rest of the request, and its response.
    pub meter: Meter,
    /// Under [`QuotaPolicy::RefuseBeforeBody`], the pause before records may be read. Release the request's memory first.
    pub output_pause: Option<Pause>,
}

impl<'a> Request<'a> {
    pub(super) fn new(session: &'a Session, operation: Operation, principal: Principal) -> Self {
        Self {
            session,
            operation,
            audit_name: None,
            principal,
            bill: None,
            is_forwarded: false,
            has_waited: false,
            has_failed: false,
        }
    }

    /// The session that it arrived on.
    #[must_use]
    pub fn session(&self) -> &'a Session {
        self.session
    }

    /// Sets the operation, for a protocol that names it in the body.
    pub fn set_operation(&mut self, operation: Operation) {
        self.operation = operation;
    }

    /// Sets the name in the audit log of an operation that the policy does not list.
    pub fn set_audit_name(&mut self, name: &str) {
        self.audit_name = Some(name.into());
    }

    /// Puts the request's bytes on a bill that it shares with others, because the broker stores or delivers their records
    /// together.
    pub fn share_bill(&mut self, bill: &Bill) {
        self.bill = Some(bill.clone());
    }

    /// Counts the request as failed.
    pub fn fail(&mut self) {
        self.has_failed = true;
    }

    /// A context that is denied everything. It describes the request to [`Access`](crate::Access), for the audit log.
    #[must_use]
    pub fn unauthenticated(&self) -> RequestContext {
        let listed = || self.session.listener().operations.get(self.operation).name.clone();
        self.session.context(self.audit_name.clone().or_else(listed))
    }

    /// Verifies the request's credentials and logs its user in. An open connection ignores them.
    ///
    /// # Errors
    /// As [`Access::authenticate`](crate::Access::authenticate) and [`Session::log_in`].
    pub async fn authenticate(&mut self, credentials: Credentials<'_>) -> Result<(), RequestError> {
        if self.session.is_open() {
            return Ok(());
        }
        let (ctx, peer) = (self.unauthenticated(), &self.session.info().peer);
        let principal = self.session.access().authenticate(&ctx, peer, credentials).await?;
        self.log_in(&ctx, principal)
    }

    /// Gives the request a principal that [`Access`](crate::Access) has verified in another way, and logs it in.
    ///
    /// # Errors
    /// As [`Session::log_in`].
    pub fn log_in(&mut self, ctx: &RequestContext, principal: Principal) -> Result<(), RequestError> {
        self.session.log_in(ctx, &principal)?;
        self.principal = principal;
        Ok(())
    }

    /// Applies what another broker says about the request: that it has forwarded it, and whom it has authenticated with what.
    /// Returns `false` and changes nothing if the client is not a broker.
    ///
    /// # Errors
    /// `AUTHENTICATION_EXPIRED` if that user no longer exists.
    pub async fn trust_broker(
        &mut self,
        is_forwarded: bool,
        user: Option<(&str, Option<CredentialName>)>,
    ) -> Result<bool, RequestError> {
        let access = self.session.access();
        if !access.is_broker(&self.session.info().peer) {
            return Ok(false);
        }
        self.is_forwarded = is_forwarded;
        if is_forwarded {
            self.session.client.mark_as_broker();
        }
        if let Some((name, credential)) = user {
            self.principal = access.forwarded(name, credential).await?;
        }
        Ok(true)
    }

    /// Under [`QuotaPolicy::RefuseBeforeBody`], waits until the user may send a body. Nothing is charged. A request that
    /// already holds memory must not wait, so it passes `false`.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`.
    pub async fn await_turn(&mut self, may_wait: bool) -> Result<(), RequestError> {
        await_input(&self.principal, if may_wait { MAX_WAIT } else { Duration::ZERO }).await?;
        self.has_waited = true;
        Ok(())
    }

    /// As [`Self::await_turn`], for a request that claims to be from `user` and is not verified yet. Returns `false` at once
    /// unless that user has a valid authentication on this connection.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`.
    pub async fn await_turn_of(&mut self, user: &str) -> Result<bool, RequestError> {
        let Some(earlier) = self.session.earlier(user) else { return Ok(false) };
        await_input(&earlier, MAX_WAIT).await?;
        self.has_waited = true;
        Ok(true)
    }

    /// Applies the listener's [`QuotaPolicy`] to a request of `bytes`, and returns its context. A front that does not know the
    /// size yet passes 0, and charges it through the [`Meter`].
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`. Nothing is charged then.
    pub async fn admit(&mut self, bytes: usize, deadline: Deadline) -> Result<Admitted, RequestError> {
        let listener = self.session.listener();
        let traffic = listener.operations.get(self.operation).traffic;
        self.principal = self.principal.with_bill(self.bill.as_ref());
        let (meter, mut output_pause) = (Meter::new(self.principal.clone(), traffic), None);
        let briefly = || Patience::Until(Deadline::within(MAX_WAIT));
        match listener.quota {
            _ if !meter.is_active() => {}
            QuotaPolicy::Refuse => {
                let costs = [(Quota::Requests, 1), (Quota::BytesIn, 0), (Quota::BytesOut, 0)];
                self.principal.await_turn(&costs, briefly()).await?;
                meter.charge_body(bytes);
            }
            QuotaPolicy::RefuseBeforeBody => {
                if !self.has_waited {
                    self.await_turn(true).await?;
                }
                if traffic.reads {
                    output_pause = self.principal.pace(&[(Quota::BytesOut, 0)], briefly())?;
                }
                // The user's next requests pay for what this one uses.
                self.principal.charge(Quota::Requests, 1);
                meter.charge_body(bytes);
            }
            QuotaPolicy::Delay => meter.delay(bytes).await,
            // Opening a stream is a request too. Other requests are charged with their message.
            QuotaPolicy::PerMessage if traffic.streams => {
                self.principal.await_turn(&[(Quota::Requests, 1)], Patience::Until(deadline)).await?;
            }
            QuotaPolicy::PerMessage => {}
        }
        let mut ctx = self.unauthenticated();
        (ctx.principal, ctx.deadline, ctx.forwarded) = (self.principal.clone(), deadline, self.is_forwarded);
        Ok(Admitted { ctx, meter, output_pause })
    }

    /// Under [`QuotaPolicy::PerMessage`], what each message of the admitted request must pass.
    #[must_use]
    pub fn message_meter(&self, meter: &Meter, deadline: Deadline) -> MessageMeter {
        MessageMeter::new(meter.clone(), deadline, self.session.window.clone())
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        self.session.listener().operations.count(self.operation, self.has_failed);
    }
}

async fn await_input(principal: &Principal, max_wait: Duration) -> Result<(), RequestError> {
    let costs = [(Quota::Requests, 0), (Quota::BytesIn, 0)];
    principal.await_turn(&costs, Patience::Until(Deadline::within(max_wait))).await
}
