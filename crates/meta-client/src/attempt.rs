//! The attempts at a request that only the leader serves.

use std::time::Duration;

use tidemill_proto::{
    convert::code_of,
    meta::{LeaderHint, meta_client::MetaClient as Stub},
};
use tidemill_types::ErrorCode;
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status, metadata::MetadataValue, transport::Channel};

use crate::{
    MetaError,
    client::Inner,
    forwarding::{FORWARD, LEADER},
    quorum::Quorum,
    retry::BACKOFF,
    routes::Route,
};

/// Hints that are followed without a pause; two members that name each other must not spin.
const FREE_HINTS: u32 = 3;

/// Why an attempt brought no response. Each text starts with the member's address.
#[derive(Debug)]
pub(crate) enum Failure {
    /// There was no connection, so nothing was sent.
    NotSent(String),
    /// The member returned an error.
    Error(ErrorCode, String),
    /// The request may have arrived.
    NoResponse(String),
}

impl Failure {
    pub(crate) fn into_text(self) -> String {
        match self {
            Self::NotSent(why) | Self::Error(_, why) | Self::NoResponse(why) => why,
        }
    }
}

/// An attempt, and the member that it goes to.
pub(crate) struct Attempt<'a> {
    quorum: &'a Quorum,
    route: Route,
    /// The leader that a follower forwarded the request to.
    forwarded_to: Option<String>,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(quorum: &'a Quorum) -> Result<Self, String> {
        let route = quorum.route().ok_or_else(|| "no address of a quorum member is known".to_owned())?;
        Ok(Self { quorum, route, forwarded_to: None })
    }

    pub(crate) fn address(&self) -> &str {
        &self.route.address
    }

    /// Sends the request, and waits for up to `limit` while the member shows that it is alive. Slow work is not abandoned earlier, because
    /// a retry would only add to it.
    pub(crate) async fn send<Q, R, F>(
        &mut self,
        message: Q,
        limit: Duration,
        rpc: impl FnOnce(Stub<Channel>, Request<Q>) -> F,
    ) -> Result<R, Failure>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let (quorum, address) = (self.quorum, self.route.address.as_str());
        let generation = quorum.generation(address);
        let stub = quorum.stub(address).await.map_err(|why| {
            quorum.avoid(address);
            Failure::NotSent(why)
        })?;
        let mut request = Request::new(message);
        if self.route.forward {
            request.metadata_mut().insert(FORWARD, MetadataValue::from_static("1"));
        }
        let no_response = |why: &str| {
            quorum.failed_on(address, generation);
            Failure::NoResponse(format!("{address}: {why}"))
        };
        let sent = Instant::now();
        let result = tokio::select! {
            biased;
            result = Box::pin(rpc(stub, request)) => result,
            () = quorum.falls_silent(address) => return Err(no_response("the request timed out")),
            // The member is alive, so the other requests keep their connection.
            () = sleep(limit) => {
                quorum.avoid(address);
                return Err(Failure::NoResponse(format!("{address}: the request timed out")));
            }
        };
        match result {
            Ok(response) => {
                quorum.responded(address, sent);
                let leader = response.metadata().get(LEADER).and_then(|leader| leader.to_str().ok());
                self.forwarded_to = leader.map(str::to_owned);
                Ok(response.into_inner())
            }
            Err(status) => {
                let (code, _) = code_of(&status).ok_or_else(|| no_response(status.message()))?;
                quorum.responded(address, sent);
                quorum.declined(address);
                Err(Failure::Error(code, format!("{address}: {}", status.message())))
            }
        }
    }

    /// The response came from the leader, so later requests take the same route.
    pub(crate) fn served(&self) {
        self.quorum.served(self.address(), self.forwarded_to.as_deref());
    }

    /// The response names another leader. Returns true if that is worth an immediate retry.
    pub(crate) fn redirected(&self, hint: &LeaderHint) -> bool {
        self.quorum.hint(self.address(), hint)
    }
}

/// What one attempt brought.
pub(crate) enum Try<T> {
    Done(T),
    /// Not the leader; nothing was done.
    Elsewhere {
        news: bool,
    },
    /// It failed, and is known to have had no effect.
    Again(String),
    /// It may have had an effect.
    Unknown(String),
    /// Refused for good, without an effect.
    Refused(MetaError),
}

/// Makes attempts until one is served or the time is over. Also returns the last failure that may have had an effect.
pub(crate) async fn until_served<T, F: Future<Output = Try<T>>>(
    inner: &Inner,
    one_try: impl Fn() -> F,
) -> Result<(T, Option<String>), MetaError> {
    let mut backoff = BACKOFF.start_for(inner.config.give_up_after);
    // Once a try of unknown outcome was sent, no later refusal proves that the command was not applied.
    let mut unsettled: Option<String> = None;
    let mut free_hints = FREE_HINTS;
    loop {
        let last = match one_try().await {
            Try::Done(value) => return Ok((value, unsettled)),
            Try::Elsewhere { news: true } if free_hints > 0 => {
                free_hints -= 1;
                continue;
            }
            Try::Elsewhere { .. } => "no leader is known".to_owned(),
            Try::Again(why) => why,
            Try::Unknown(why) => {
                unsettled = Some(why.clone());
                why
            }
            Try::Refused(e) => {
                return Err(unsettled.map_or(e, |why| MetaError::OutcomeUnknown { why }));
            }
        };
        if !inner.quorum.retries.pause(&mut backoff).await {
            return Err(match unsettled {
                Some(why) => MetaError::OutcomeUnknown { why },
                None => MetaError::Unavailable { why: last },
            });
        }
    }
}
