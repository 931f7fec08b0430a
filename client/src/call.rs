//! Unary calls to any broker, with retries until the deadline.

use std::{any::Any, borrow::Cow, future::Future, sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemill_proto::{
    direct::{self, Sending},
    v1::{
        FetchRequest, FetchResponse, admin_client::AdminClient, consumer_client::ConsumerClient,
        control_client::ControlClient, exchanges_client::ExchangesClient, groups_client::GroupsClient,
        metadata_client::MetadataClient, mirror_tools_client::MirrorToolsClient,
        mirrors_client::MirrorsClient, producer_client::ProducerClient, queues_client::QueuesClient,
        schema_import_client::SchemaImportClient, schemas_client::SchemasClient,
        transactions_client::TransactionsClient, users_client::UsersClient,
    },
};
use tokio::time::{Instant, error::Elapsed, sleep_until, timeout_at};
use tonic::{Request, Response, Status};

use crate::{Client, ClientError, ErrorCode, connection::Connection};

/// A question that is not answered for so long goes to another broker as well.
const IMPATIENCE: Duration = Duration::from_millis(500);

/// The future that a public method returns.
pub(crate) type Reply<'a, T> = BoxFuture<'a, Result<T, ClientError>>;

/// The closure with which a retry loop starts each attempt of `service.method(request)`. The request carries the attempt's timeout,
/// and the operator epoch if one is given.
macro_rules! rpc {
    ($service:ident.$method:ident($request:expr)) => {
        rpc!($crate::epoch::Epoch::default(), $service.$method($request))
    };
    ($epoch:expr, $service:ident.$method:ident($request:expr)) => {{
        let epoch: $crate::epoch::Epoch = $epoch;
        let body = $request;
        move |call: $crate::call::Call| {
            let request = epoch.request(&call, Clone::clone(&body));
            async move { call.$service().$method(request).await }
        }
    }};
}
pub(crate) use rpc;

/// One try: where to and how long.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    channel: Connection,
    timeout: Duration,
    max_answer: usize,
    /// An earlier try of the same operation may have taken effect.
    pub(crate) repeated: bool,
}

impl Call {
    /// The same call over another channel and with another timeout.
    pub(crate) fn over(self, channel: Connection, timeout: Duration) -> Self {
        Self { channel, timeout, ..self }
    }

    /// A request that tells the server the deadline.
    pub(crate) fn request<T>(&self, body: T) -> Request<T> {
        let mut request = Request::new(body);
        request.set_timeout(self.timeout);
        request
    }

    pub(crate) fn metadata(&self) -> MetadataClient<Connection> {
        MetadataClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn admin(&self) -> AdminClient<Connection> {
        AdminClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn control(&self) -> ControlClient<Connection> {
        ControlClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn consumer(&self) -> ConsumerClient<Connection> {
        ConsumerClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    /// The batches of the answer are slices of what the transport received.
    pub(crate) async fn fetch(&self, request: FetchRequest) -> Result<FetchResponse, tonic::Status> {
        let path = "/tidemill.v1.Consumer/Fetch";
        direct::ask(self.channel.clone(), path, self.request(request), self.max_answer).await?.only().await
    }

    pub(crate) fn queues(&self) -> QueuesClient<Connection> {
        QueuesClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn exchanges(&self) -> ExchangesClient<Connection> {
        ExchangesClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn mirrors(&self) -> MirrorsClient<Connection> {
        MirrorsClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn schemas(&self) -> SchemasClient<Connection> {
        SchemasClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn mirror_tools(&self) -> MirrorToolsClient<Connection> {
        MirrorToolsClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn schema_import(&self) -> SchemaImportClient<Connection> {
        SchemaImportClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn users(&self) -> UsersClient<Connection> {
        UsersClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn groups(&self) -> GroupsClient<Connection> {
        GroupsClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    pub(crate) fn transactions(&self) -> TransactionsClient<Connection> {
        TransactionsClient::new(self.channel.clone()).max_decoding_message_size(self.max_answer)
    }

    /// What is made by [`tidemill_proto::direct::outbound`] goes over it without a copy.
    pub(crate) fn producer(&self) -> ProducerClient<Sending<Connection>> {
        ProducerClient::new(Sending(self.channel.clone())).max_decoding_message_size(self.max_answer)
    }
}

/// A response whose type is hidden, so that the retry loops are compiled once and not for every method.
struct Answer(Box<dyn Any + Send>);

/// Starts one attempt.
type Make<'a> = dyn Fn(Call) -> BoxFuture<'a, Result<Answer, Status>> + Sync + 'a;

impl Answer {
    fn of<'a, T: Send + 'static>(
        attempt: impl Future<Output = Result<Response<T>, Status>> + Send + 'a,
    ) -> BoxFuture<'a, Result<Self, Status>> {
        Box::pin(async move { Ok(Self(Box::new(attempt.await?.into_inner()))) })
    }

    fn into_message<T: 'static>(self) -> Result<T, ClientError> {
        match self.0.downcast() {
            Ok(message) => Ok(*message),
            Err(_) => Err(ClientError::new(
                ErrorCode::Internal,
                "a response has another type than its method returns",
            )),
        }
    }
}

impl Client {
    /// A call to one address with a time-out of its own.
    pub(crate) fn call_to(&self, address: &str, timeout: Duration) -> Result<Call, ClientError> {
        let channel = self.inner.pool.channel(address)?;
        Ok(Call { channel, timeout, max_answer: self.inner.config.max_answer_bytes, repeated: false })
    }

    /// Tries one broker after the other until one answers, the failure is not retryable, or the deadline passes.
    pub(crate) fn call_any<'a, T, F, A>(&'a self, what: impl Into<Cow<'a, str>>, make: F) -> Reply<'a, T>
    where
        T: Send + 'static,
        F: Fn(Call) -> A + Send + Sync + 'a,
        A: Future<Output = Result<Response<T>, Status>> + Send + 'a,
    {
        self.call_within(what.into(), Duration::ZERO, self.inner.config.attempt_timeout, make)
    }

    /// As [`Self::call_any`] for a request that the broker retries itself. One attempt can take all the time; keepalive detects a
    /// broker that is dead or frozen.
    pub(crate) fn call_patiently<'a, T, F, A>(
        &'a self,
        what: impl Into<Cow<'a, str>>,
        make: F,
    ) -> Reply<'a, T>
    where
        T: Send + 'static,
        F: Fn(Call) -> A + Send + Sync + 'a,
        A: Future<Output = Result<Response<T>, Status>> + Send + 'a,
    {
        self.call_within(what.into(), Duration::ZERO, Duration::MAX, make)
    }

    /// As [`Self::call_any`], with `wait` added to the deadline and with its own limit for one attempt.
    pub(crate) fn call_within<'a, T, F, A>(
        &'a self,
        what: Cow<'a, str>,
        wait: Duration,
        attempt_timeout: Duration,
        make: F,
    ) -> Reply<'a, T>
    where
        T: Send + 'static,
        F: Fn(Call) -> A + Send + Sync + 'a,
        A: Future<Output = Result<Response<T>, Status>> + Send + 'a,
    {
        Box::pin(async move {
            let deadline = self.deadline() + wait;
            self.call_any_until(&what, deadline, attempt_timeout, &|call| Answer::of(make(call)))
                .await?
                .into_message()
        })
    }

    fn call_any_until<'a>(
        &'a self,
        what: &'a str,
        deadline: Instant,
        attempt_timeout: Duration,
        make: &'a Make<'a>,
    ) -> Reply<'a, Answer> {
        Box::pin(async move {
            let mut last: Option<ClientError> = None;
            let mut repeated = false;
            let mut attempt = 0u32;
            loop {
                let servers = self.inner.topology.servers();
                for server in &servers {
                    let left = deadline.saturating_duration_since(Instant::now());
                    if left.is_zero() {
                        return Err(ClientError::deadline(what, last.as_ref()));
                    }
                    let timeout = left.min(attempt_timeout);
                    let mut call = match self.call_to(server, timeout) {
                        Ok(call) => call,
                        Err(e) => {
                            last = Some(e);
                            continue;
                        }
                    };
                    call.repeated = repeated;
                    let error = match self.once(what, server, call, make).await {
                        Ok(answer) => return Ok(answer),
                        Err(error) => error,
                    };
                    if !error.retryable {
                        return Err(error);
                    }
                    repeated |= error.outcome_unknown();
                    let pause = error.retry_after;
                    note(&mut last, error, deadline);
                    if let Some(pause) = pause {
                        tokio::time::sleep(pause.min(left)).await;
                    }
                }
                let pause = self.backoff().delay(attempt);
                attempt += 1;
                tokio::time::sleep(pause.min(deadline.saturating_duration_since(Instant::now()))).await;
            }
        })
    }

    /// As [`Self::call_any`] for a question that changes nothing: when a broker takes long the next one is asked too, and the first
    /// answer counts. A frozen broker, or an address that leads nowhere any more, then holds nobody up.
    pub(crate) async fn ask_any<T, F, A>(&self, what: &str, make: F) -> Result<T, ClientError>
    where
        T: Send + 'static,
        F: Fn(Call) -> A + Sync,
        A: Future<Output = Result<Response<T>, Status>> + Send,
    {
        self.ask_each(what, &|call| Answer::of(make(call))).await?.into_message()
    }

    fn ask_each<'a>(&'a self, what: &'a str, make: &'a Make<'a>) -> Reply<'a, Answer> {
        Box::pin(async move {
            let deadline = self.deadline();
            let mut last: Option<ClientError> = None;
            let mut attempt = 0u32;
            loop {
                let mut servers = self.inner.topology.servers().into_iter();
                let mut asked = FuturesUnordered::new();
                let mut next = Instant::now();
                loop {
                    tokio::select! {
                        biased;
                        Some::<Result<Answer, ClientError>>(answer) = asked.next() => match answer {
                            Ok(answer) => return Ok(answer),
                            Err(error) if !error.retryable => return Err(error),
                            Err(error) => {
                                next = Instant::now() + error.retry_after.unwrap_or_default();
                                note(&mut last, error, deadline);
                            }
                        },
                        () = sleep_until(next.min(deadline)), if servers.len() > 0 => {
                            next = Instant::now() + IMPATIENCE;
                            let left = deadline.saturating_duration_since(Instant::now());
                            if left.is_zero() {
                                return Err(ClientError::deadline(what, last.as_ref()));
                            }
                            let Some(server) = servers.next() else { continue };
                            match self.call_to(&server, left.min(self.inner.config.attempt_timeout)) {
                                Ok(call) => {
                                                                    asked.push(async move { self.once(what, &server, call, make).await });
                                }
                                Err(error) => {
                                    last = Some(error);
                                    next = Instant::now();
                                }
                            }
                        }
                        else => break,
                    }
                }
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(ClientError::deadline(what, last.as_ref()));
                }
                tokio::time::sleep(self.backoff().delay(attempt).min(left)).await;
                attempt += 1;
            }
        })
    }

    /// One try.
    async fn once(
        &self,
        what: &str,
        server: &Arc<str>,
        call: Call,
        make: &Make<'_>,
    ) -> Result<Answer, ClientError> {
        let answer = flatten(what, timeout_at(Instant::now() + call.timeout, make(call)).await)?;
        self.inner.topology.answered(server);
        Ok(answer)
    }
}

/// The result of a gRPC call that ran under a timeout.
pub(crate) fn flatten<T>(what: &str, result: Result<Result<T, Status>, Elapsed>) -> Result<T, ClientError> {
    let result = result.map_err(|_| ClientError::deadline(what, None))?;
    result.map_err(|status| ClientError::from_status(what, &status))
}

/// Keeps the reason to tell at the deadline. A try that the deadline itself cut off says less than the one before it. A broker
/// reports that shortly before the client's own deadline.
fn note(last: &mut Option<ClientError>, error: ClientError, deadline: Instant) {
    let timed_out = error.code == Some(ErrorCode::DeadlineExceeded);
    let has_reason = last.as_ref().is_some_and(|e| e.code.is_some());
    if last.is_none() || (Instant::now() < deadline && !(timed_out && has_reason)) {
        *last = Some(error);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::ErrorCode;

    use super::*;

    #[test]
    fn a_try_that_was_cut_off_hides_no_reason() {
        let mut last = None;
        note(&mut last, ClientError::new(ErrorCode::NotReady, "no route"), Instant::now());
        note(&mut last, ClientError::deadline("connect", None), Instant::now());
        let later = Instant::now() + Duration::from_secs(3_600);
        note(&mut last, ClientError::new(ErrorCode::DeadlineExceeded, "the broker gave up"), later);
        assert_eq!(last.unwrap().code, Some(ErrorCode::NotReady));
    }
}
