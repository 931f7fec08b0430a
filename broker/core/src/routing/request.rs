//! The requests of a [`Service`]. [`declare_requests`] declares each one together with its handler.

use std::time::Duration;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use tidemill_types::{ErrorCode, GroupName, PartitionId};

use super::{Call, Remote, Serve};
use crate::{
    access::RequestContext,
    error::RequestError,
    peers::{Forwarded, Service},
};

/// The longest that a request waits for the quorum to report the feature level.
const LEVEL_TIMEOUT: Duration = Duration::from_millis(500);

/// The properties of a request that do not depend on its fields.
pub(crate) struct Declaration {
    pub(crate) name: &'static str,
    pub(crate) service: Service,
    /// The bytes before the scope.
    pub(crate) scope_tag: &'static [u8],
    /// The bytes between the scope and the fields.
    pub(crate) tag: &'static [u8],
    /// The bytes before the value of the response.
    pub(crate) response_tag: &'static [u8],
    /// The feature level at which every broker knows the request, or 0 if it may be sent at any level.
    pub(crate) level: u32,
    /// Whether it may be sent again after an attempt that may have taken effect.
    pub(crate) repeatable: bool,
    /// Whether `DISK_FULL` always ends its retries.
    pub(crate) needs_disk_space: bool,
}

/// Implemented by [`declare_requests`].
pub(crate) trait Request: Clone + Send + Sync + 'static {
    /// The part that runs it.
    type Part: Sync;
    /// What every request of its table applies to, such as a queue, or `()`.
    type Scope: Clone + Serialize + Send + Sync + 'static;
    /// The kind of broker that must run it, such as [`Owner`].
    type Target;
    type Response: Serialize + DeserializeOwned + Send + 'static;

    const DECLARATION: &'static Declaration;

    fn target(&self, scope: &Self::Scope) -> Self::Target;

    fn fields(&self) -> impl Serialize;

    fn decode(fields: &[u8]) -> Result<Self, RequestError>;

    /// Runs it on this broker.
    fn run<'a>(
        self,
        part: &'a Self::Part,
        ctx: &'a RequestContext,
        scope: Self::Scope,
    ) -> Forwarded<'a, Self::Response>;
}

/// A target: any broker that the sender chooses.
pub(crate) struct AnyBroker;

/// A target: the owner of this partition.
pub(crate) struct Owner(pub(crate) PartitionId);

/// A target: the coordinator of this consumer group.
pub(crate) struct GroupCoordinator(pub(crate) GroupName);

/// Declares a table of requests. It defines a struct for each request, and a function that runs an encoded one.
///
/// ```text
/// declare_requests! {
///     service = Service::Mirrors, scope_tag = [];
///     pub(super) fn dispatch(mirrors: &Mirrors, ctx, scope: ());
///
///     /// Counts something.
///     Count { partition: PartitionId } -> u64
///     where tag = [4], response_tag = [4], target = Owner(partition), level = 16, repeatable = true
///     { mirrors.count(ctx, partition).await }
/// }
/// ```
///
/// [`Declaration`] describes the properties. `response_tag` is optional, and `needs_disk_space` may follow `repeatable`. The
/// target's argument is a reference to the scope or to a field. The handler is the body of an async block, and owns both.
///
/// The tags and the order of the fields are the format between brokers of different versions, so never change them. A tag that
/// is used twice causes a warning about an unreachable pattern.
macro_rules! declare_requests {
    (
        service = $service:expr, scope_tag = $scope_tag:expr;
        $vis:vis fn $dispatch:ident($part:ident: &$part_type:ty, $ctx:ident, $scope:ident: $scope_type:ty);
        $(
            $(#[$doc:meta])*
            $name:ident $(($($item:ident: $item_type:ty),+))? $({ $($field:ident: $field_type:ty),+ $(,)? })?
                -> $response:ty
            where
                tag = [$($tag:literal),*],
                $(response_tag = [$($response_tag:literal),+],)?
                target = $target:ident $(($key:expr))?,
                level = $level:expr,
                repeatable = $repeatable:literal
                $(, needs_disk_space = $needs_disk_space:literal)?
            $handler:block
        )+
    ) => {
        $(
            $crate::routing::declare_requests! {
                @struct [$(#[$doc])* #[derive(Clone)] $vis struct $name]
                $(($($vis $item_type),+))? $({ $($vis $field: $field_type),+ })?
            }

            impl $crate::routing::Request for $name {
                type Part = $part_type;
                type Scope = $scope_type;
                type Target = $target;
                type Response = $response;

                const DECLARATION: &'static $crate::routing::Declaration = &$crate::routing::Declaration {
                    name: stringify!($name),
                    service: $service,
                    scope_tag: &$scope_tag,
                    tag: &[$($tag),*],
                    response_tag: &[$($($response_tag),+)?],
                    level: $level,
                    repeatable: $repeatable,
                    needs_disk_space: false $(|| $needs_disk_space)?,
                };

                #[allow(unused_variables, clippy::clone_on_copy)]
                fn target(&self, $scope: &$scope_type) -> $target {
                    let Self $(($($item),+))? $({ $($field),+ })? = self;
                    $target $((Clone::clone($key)))?
                }

                fn fields(&self) -> impl serde::Serialize {
                    let Self $(($($item),+))? $({ $($field),+ })? = self;
                    ($($($item,)+)? $($($field,)+)?)
                }

                fn decode(fields: &[u8]) -> Result<Self, $crate::error::RequestError> {
                    let ($($($item,)+)? $($($field,)+)?) = $service.decode(fields)?;
                    Ok(Self $(($($item),+))? $({ $($field),+ })?)
                }

                fn run<'a>(
                    self,
                    $part: &'a $part_type,
                    $ctx: &'a $crate::access::RequestContext,
                    $scope: $scope_type,
                ) -> $crate::peers::Forwarded<'a, $response> {
                    let _may_be_unused = ($ctx, &$scope);
                    let Self $(($($item),+))? $({ $($field),+ })? = self;
                    Box::pin(async move $handler)
                }
            }
        )+

        /// Starts the request that is encoded after the scope's tag. The future returns the encoded response.
        $vis fn $dispatch<'a>(
            part: &'a $part_type,
            ctx: &'a $crate::access::RequestContext,
            request: &[u8],
        ) -> Result<$crate::peers::Forwarded<'a, bytes::Bytes>, $crate::error::RequestError> {
            let (scope, request) = $service.take::<$scope_type>(request)?;
            match request {
                $([$($tag,)* fields @ ..] => $crate::routing::respond::<$name>(part, ctx, scope, fields),)+
                #[allow(unreachable_patterns)]
                _ => Err($service.malformed("unknown request")),
            }
        }
    };
    (@struct [$($head:tt)+] $(($($items:tt)+))?) => { $($head)+ $(($($items)+))?; };
    (@struct [$($head:tt)+] $fields:tt) => { $($head)+ $fields };
}

pub(crate) use declare_requests;

/// A request with its scope, as the [`Router`](super::Router) takes it.
#[derive(Clone)]
pub(crate) struct Scoped<R: Request>(pub(crate) R::Scope, pub(crate) R);

impl<R: Request> Scoped<R> {
    pub(crate) fn target(&self) -> R::Target {
        self.1.target(&self.0)
    }

    /// Appends the request to `header`.
    pub(super) fn encode(&self, mut header: Vec<u8>) -> Result<Vec<u8>, RequestError> {
        let Declaration { service, scope_tag, tag, .. } = R::DECLARATION;
        header.extend_from_slice(scope_tag);
        let mut bytes = service.append(header, &self.0)?;
        bytes.extend_from_slice(tag);
        service.append(bytes, &self.1.fields())
    }
}

impl<R: Request> Call for Scoped<R> {
    type Response = R::Response;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, R::Response> {
        R::DECLARATION.send(to, self.encode(R::DECLARATION.service.version().to_vec()))
    }
}

impl<R: Request> Serve for Scoped<R> {
    type Part = R::Part;

    fn serve<'a>(self, part: &'a R::Part, ctx: &'a RequestContext) -> Forwarded<'a, R::Response> {
        self.1.run(part, ctx, self.0)
    }
}

/// Starts a request that another broker has sent.
pub(crate) fn respond<'a, R: Request>(
    part: &'a R::Part,
    ctx: &'a RequestContext,
    scope: R::Scope,
    fields: &[u8],
) -> Result<Forwarded<'a, Bytes>, RequestError> {
    Ok(R::DECLARATION.encode_when_ready(R::decode(fields)?.run(part, ctx, scope)))
}

// These methods are not generic over the request, so that requests with the same type of response share their code.
impl Declaration {
    fn send<'a, T: DeserializeOwned>(
        &'static self,
        to: Remote<'a>,
        request: Result<Vec<u8>, RequestError>,
    ) -> Forwarded<'a, T> {
        Box::pin(async move { self.decode_response(&self.exchange(to, request?.into()).await?) })
    }

    async fn exchange(&self, to: Remote<'_>, request: Bytes) -> Result<Bytes, RequestError> {
        if to.metadata.known_level() < self.level {
            let ctx = RequestContext::system(to.ctx.deadline.at_most(LEVEL_TIMEOUT));
            self.check_level(Box::pin(to.metadata.feature_level(&ctx)).await)?;
        }
        to.peers.request(to.ctx, to.address, self.service, request).await
    }

    /// Fails if the quorum has reported a lower feature level than the request needs.
    fn check_level(&self, reported: Result<u32, RequestError>) -> Result<(), RequestError> {
        let Self { name, level: needed, .. } = *self;
        match reported {
            Ok(level) if level < needed => {
                let why = format!(
                    "request {name} needs feature level {needed}, but the cluster is at level {level}"
                );
                return Err(RequestError::new(ErrorCode::FeatureLevelTooLow, why));
            }
            Ok(_) => {}
            // Brokers must reach each other without the quorum, and one that does not know the request refuses it.
            Err(error) => tracing::debug!(%error, request = name, "cannot check the feature level"),
        }
        Ok(())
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

    pub(crate) fn decode_response<T: DeserializeOwned>(&self, response: &[u8]) -> Result<T, RequestError> {
        let value = self.service.after_version(response)?.strip_prefix(self.response_tag);
        self.service.decode(value.ok_or_else(|| self.service.wrong_response())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        node::test_support::system,
        routing::test_support::{response, scoped_bytes},
    };

    declare_requests! {
        service = Service::Mirrors, scope_tag = [9];
        fn dispatch(base: &u32, ctx, factor: u32);

        Scale -> u32
        where tag = [0], target = AnyBroker, level = 0, repeatable = true
        { Ok(base * factor) }

        Adjust { plus: u32, minus: u32 } -> u32
        where tag = [1, 2], response_tag = [3], target = AnyBroker, level = 12, repeatable = false
        { Ok(base * factor + plus - minus) }
    }

    #[tokio::test]
    async fn an_encoded_request_reaches_its_handler_with_its_scope_and_fields() {
        let ctx = system();
        let request = scoped_bytes(4, Adjust { plus: 7, minus: 5 });
        assert_eq!(request, [1, 9, 4, 1, 2, 7, 5]);
        let encoded = dispatch(&10, &ctx, &request[2..]).unwrap().await.unwrap();
        assert_eq!(encoded[..], [1, 3, 42]);
        assert_eq!(response::<Adjust>(&encoded), 42);
        assert_eq!(dispatch(&10, &ctx, &[4, 0]).unwrap().await.unwrap()[..], [1, 40]);
    }

    #[test]
    fn an_unknown_or_incomplete_request_is_refused() {
        for request in [&[][..], &[4], &[4, 2], &[4, 1, 3, 7, 5], &[4, 1, 2, 7]] {
            let code = dispatch(&10, &system(), request).err().map(|error| error.code());
            assert_eq!(code, Some(ErrorCode::InvalidArgument), "{request:?}");
        }
    }

    #[test]
    fn a_request_is_held_back_only_if_the_level_is_known_to_be_too_low() {
        let check = |reported| Adjust::DECLARATION.check_level(reported).map_err(|error| error.code());
        assert_eq!(check(Ok(11)), Err(ErrorCode::FeatureLevelTooLow));
        assert_eq!(check(Ok(12)), Ok(()));
        assert_eq!(check(Err(RequestError::deadline())), Ok(()));
    }
}
