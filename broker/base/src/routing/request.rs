//! The requests of a [`Service`]. `declare.rs` has the macros that declare them.

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidemill_types::{GroupName, PartitionId};

use super::{Call, Remote, Serve};
use crate::{
    access::RequestContext,
    error::RequestError,
    peers::{Forwarded, Service},
};

/// The properties of a request that do not depend on its fields.
pub struct Declaration {
    /// The service that carries it.
    pub service: Service,
    /// The bytes before the scope.
    pub scope_tag: &'static [u8],
    /// The bytes between the scope and the fields.
    pub tag: &'static [u8],
    /// The bytes before the value of the response.
    pub response_tag: &'static [u8],
    /// Whether it may be sent again after an attempt that may have taken effect.
    pub repeatable: bool,
    /// Whether `DISK_FULL` always ends its retries.
    pub needs_disk_space: bool,
}

/// Implemented by [`declare_requests`](super::declare_requests).
pub trait Request: Clone + Send + Sync + 'static {
    /// The part that runs it.
    type Part: Handler<Self> + ?Sized;
    /// What every request of its table applies to, such as a queue, or `()`.
    type Scope: Clone + Serialize + Send + Sync + 'static;
    /// The kind of broker that must run it, such as [`Owner`].
    type Target;
    /// What its handler returns.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Its tags, and how it is retried.
    const DECLARATION: &'static Declaration;

    /// The broker that must run it.
    fn target(&self, scope: &Self::Scope) -> Self::Target;

    /// Its fields, in the order in which they are sent.
    fn fields(&self) -> impl Serialize;

    /// Reads the encoded [`Self::fields`].
    fn decode(fields: &[u8]) -> Result<Self, RequestError>;

    /// Runs it on this broker.
    fn run<'a>(
        self,
        part: &'a Self::Part,
        ctx: &'a RequestContext,
        scope: Self::Scope,
    ) -> Forwarded<'a, Self::Response> {
        part.handle(ctx, scope, self)
    }
}

/// What the request `R` does on its target.
pub trait Handler<R: Request>: Send + Sync {
    /// Runs the request on this broker.
    fn handle<'a>(
        &'a self,
        ctx: &'a RequestContext,
        scope: R::Scope,
        request: R,
    ) -> Forwarded<'a, R::Response>;
}

/// Follows the version in a request to [`Service::Queues`].
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct QueueHeader {
    /// The target first waits for this revision of the metadata, so it knows what the sender knows.
    pub revision: u64,
    /// The time until the sender's deadline, or `u64::MAX` if it has none.
    pub timeout_ms: u64,
}

impl QueueHeader {
    fn of(service: Service, to: Remote<'_>) -> Option<Self> {
        (service == Service::Queues).then(|| {
            let timeout_ms =
                to.ctx.deadline.remaining().and_then(|left| u64::try_from(left.as_millis()).ok());
            let revision = to.metadata.mirror().table().last_change().0;
            Self { revision, timeout_ms: timeout_ms.unwrap_or(u64::MAX) }
        })
    }
}

/// A target: any broker that the sender chooses.
pub struct AnyBroker;

/// A target: the owner of this partition.
pub struct Owner(pub PartitionId);

/// A target: the coordinator of this consumer group.
pub struct GroupCoordinator(pub GroupName);

/// A request with its scope, as the [`Router`](super::Router) takes it.
#[derive(Clone)]
pub struct Scoped<R: Request>(pub R::Scope, pub R);

impl<R: Request> Scoped<R> {
    /// The broker that must run it.
    pub fn target(&self) -> R::Target {
        self.1.target(&self.0)
    }

    /// The bytes that are sent to another broker.
    pub fn encode(&self, header: Option<QueueHeader>) -> Result<Vec<u8>, RequestError> {
        R::DECLARATION.service.append(R::DECLARATION.encode_start(header, &self.0)?, &self.1.fields())
    }
}

impl<R: Request> Call for Scoped<R> {
    type Response = R::Response;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, R::Response> {
        R::DECLARATION.send(to, self.encode(QueueHeader::of(R::DECLARATION.service, to)))
    }
}

impl<R: Request> Serve for Scoped<R> {
    type Part = R::Part;

    fn serve<'a>(self, part: &'a R::Part, ctx: &'a RequestContext) -> Forwarded<'a, R::Response> {
        self.1.run(part, ctx, self.0)
    }
}

/// Starts a request that another broker has sent.
pub fn respond<'a, R: Request>(
    part: &'a R::Part,
    ctx: &'a RequestContext,
    scope: R::Scope,
    fields: &[u8],
) -> Result<Forwarded<'a, Bytes>, RequestError> {
    Ok(R::DECLARATION.encode_when_ready(R::decode(fields)?.run(part, ctx, scope)))
}

// These methods are not generic over the request, so that requests with the same type of response share their code.
impl Declaration {
    /// The bytes before the fields.
    fn encode_start(
        &self,
        header: Option<QueueHeader>,
        scope: &impl Serialize,
    ) -> Result<Vec<u8>, RequestError> {
        let mut bytes = self.service.version().to_vec();
        if let Some(header) = header {
            bytes = self.service.append(bytes, &header)?;
        }
        bytes.extend_from_slice(self.scope_tag);
        bytes = self.service.append(bytes, scope)?;
        bytes.extend_from_slice(self.tag);
        Ok(bytes)
    }

    fn send<'a, T: DeserializeOwned>(
        &'static self,
        to: Remote<'a>,
        request: Result<Vec<u8>, RequestError>,
    ) -> Forwarded<'a, T> {
        Box::pin(async move { self.decode_response(&self.exchange(to, request?.into()).await?) })
    }

    async fn exchange(&self, to: Remote<'_>, request: Bytes) -> Result<Bytes, RequestError> {
        // Only the requests about queues carry records.
        let count = |payload: &Bytes| {
            if self.service == Service::Queues {
                to.count_bytes(payload.len());
            }
        };
        count(&request);
        to.peers.request(to.ctx, to.address, self.service, request).await.inspect(count)
    }

    fn encode_when_ready<'a, T: Serialize + 'a>(
        &'static self,
        response: Forwarded<'a, T>,
    ) -> Forwarded<'a, Bytes> {
        Box::pin(async move { self.encode_response(&response.await?) })
    }

    pub(super) fn encode_response(&self, value: &impl Serialize) -> Result<Bytes, RequestError> {
        Ok(self.service.append([self.service.version(), self.response_tag].concat(), value)?.into())
    }

    /// Reads a response. Fails if its version or its tag is another.
    pub fn decode_response<T: DeserializeOwned>(&self, response: &[u8]) -> Result<T, RequestError> {
        let value = self.service.after_version(response)?.strip_prefix(self.response_tag);
        self.service.decode(value.ok_or_else(|| self.service.wrong_response())?)
    }
}
