//! The macros that declare requests between brokers and their handlers.

/// Declares a table of requests. It defines a struct for each request, and a function that runs an encoded one.
///
/// ```text
/// declare_requests! {
///     service = Service::Mirrors, scope_tag = [];
///     pub(super) fn dispatch(mirrors: &Mirrors, ctx, scope: ());
///
///     /// Counts something.
///     Count { partition: PartitionId } -> u64
///     where tag = [4], response_tag = [4], target = Owner(partition), repeatable = true
///     { mirrors.count(ctx, partition).await }
/// }
/// ```
///
/// [`Declaration`](crate::routing::Declaration) describes the properties. `response_tag` is optional, and `needs_disk_space` may follow `repeatable`. The
/// target's argument is a reference to the scope or to a field. The handler is the body of an async block, and owns both.
///
/// If the senders are in a lower layer than the handlers, leave the handlers out and implement them with [`handle_requests`].
/// `handlers = Name` after `scope_tag` then defines a trait that requires all of them.
///
/// The tags and the order of the fields are the format between brokers of different versions, so never change them. A table does not
/// compile if a tag begins with an earlier one.
#[macro_export]
macro_rules! declare_requests {
    (
        service = $service:expr, scope_tag = $scope_tag:expr $(, handlers = $handlers:ident)?;
        $vis:vis fn $dispatch:ident($part:ident: &$part_type:ty, $ctx:ident, $scope:ident: $scope_type:ty);
        $(
            $(#[$doc:meta])*
            $name:ident $(($($item:ident: $item_type:ty),+))?
                $({ $($(#[$field_doc:meta])* $field:ident: $field_type:ty),+ $(,)? })?
                -> $response:ty
            where
                tag = [$($tag:literal),*],
                $(response_tag = [$($response_tag:literal),+],)?
                target = $target:ident $(($key:expr))?,
                repeatable = $repeatable:literal
                $(, needs_disk_space = $needs_disk_space:literal)?
            $($handler:block)?
        )+
    ) => {
        $(
            $crate::routing::declare_requests! {
                @struct [$(#[$doc])* #[derive(Clone)] $vis struct $name]
                $(($($vis $item_type),+))? $({ $($(#[$field_doc])* $vis $field: $field_type),+ })?
            }

            impl $crate::routing::Request for $name {
                type Part = $part_type;
                type Scope = $scope_type;
                type Target = $target;
                type Response = $response;

                const DECLARATION: &'static $crate::routing::Declaration = &$crate::routing::Declaration {
                    service: $service,
                    scope_tag: &$scope_tag,
                    tag: &[$($tag),*],
                    response_tag: &[$($($response_tag),+)?],
                    repeatable: $repeatable,
                    needs_disk_space: false $(|| $needs_disk_space)?,
                };

                #[allow(unused_variables, clippy::clone_on_copy)]
                fn target(&self, $scope: &$scope_type) -> $target {
                    let Self $(($($item),+))? $({ $($field),+ })? = self;
                    $target $((Clone::clone($key)))?
                }

                #[allow(clippy::unused_unit)]
                fn fields(&self) -> impl serde::Serialize {
                    let Self $(($($item),+))? $({ $($field),+ })? = self;
                    ($($($item,)+)? $($($field,)+)?)
                }

                fn decode(fields: &[u8]) -> Result<Self, $crate::error::RequestError> {
                    let ($($($item,)+)? $($($field,)+)?) = $service.decode(fields)?;
                    Ok(Self $(($($item),+))? $({ $($field),+ })?)
                }
            }

            $crate::routing::declare_requests! {
                @handler [($part: &$part_type, $ctx, $scope); $name => |$name $(($($item),+))? $({ $($field),+ })?|]
                $($handler)?
            }
        )+

        $crate::routing::declare_requests! {
            @trait [$(+ $crate::routing::Handler<$name>)+] $($vis trait $handlers)?
        }

        const _: () = assert!(
            $crate::routing::are_reachable(&[$(&[$($tag),*]),+]),
            "a request's tag begins with the tag of an earlier request"
        );

        /// Starts the request that is encoded after the scope's tag. The future returns the encoded response.
        #[allow(clippy::redundant_at_rest_pattern)]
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
    (@handler $head:tt) => {};
    (@handler [$($head:tt)+] $handler:block) => { $crate::routing::handle_requests! { $($head)+ $handler } };
    (@trait $bounds:tt) => {};
    (@trait [$($bounds:tt)+] $($head:tt)+) => { $($head)+: Send $($bounds)+ {} };
}

/// Whether no tag begins with an earlier one, whose request would get its bytes. The compiler does not report unreachable
/// patterns in the macros of another crate.
#[must_use]
pub const fn are_reachable(mut tags: &[&[u8]]) -> bool {
    while let [first, rest @ ..] = tags {
        tags = rest;
        let mut later = rest;
        while let [tag, others @ ..] = later {
            if begins_with(tag, first) {
                return false;
            }
            later = others;
        }
    }
    true
}

const fn begins_with(tag: &[u8], start: &[u8]) -> bool {
    match (tag, start) {
        (_, []) => true,
        ([a, tag @ ..], [b, start @ ..]) => *a == *b && begins_with(tag, start),
        ([], _) => false,
    }
}

/// Implements the handlers of requests that were declared without them.
///
/// ```text
/// handle_requests! {
///     (queues: &Queues, ctx, queue);
///
///     Peek => |Peek(max)| { queues.peek(ctx, &queue, max).await }
/// }
/// ```
#[macro_export]
macro_rules! handle_requests {
    (
        ($part:ident: &$part_type:ty, $ctx:ident, $scope:ident);
        $($name:ident => |$request:pat_param| $handler:block)+
    ) => {$(
        impl $crate::routing::Handler<$name> for $part_type {
            fn handle<'a>(
                &'a self,
                $ctx: &'a $crate::access::RequestContext,
                $scope: <$name as $crate::routing::Request>::Scope,
                request: $name,
            ) -> $crate::peers::Forwarded<'a, <$name as $crate::routing::Request>::Response> {
                let _may_be_unused = ($ctx, &$scope);
                let ($part, $request) = (self, request);
                Box::pin(async move $handler)
            }
        }
    )+};
}

pub use {declare_requests, handle_requests};

#[cfg(test)]
mod tests {
    use tidemill_types::ErrorCode;

    use crate::{
        node::test_support::system,
        peers::Service,
        routing::{
            AnyBroker,
            test_support::{response, scoped_bytes},
        },
    };

    declare_requests! {
        service = Service::Mirrors, scope_tag = [9];
        fn dispatch(base: &u32, ctx, factor: u32);

        Scale -> u32
        where tag = [0], target = AnyBroker, repeatable = true
        { Ok(base * factor) }

        Adjust { plus: u32, minus: u32 } -> u32
        where tag = [1, 2], response_tag = [3], target = AnyBroker, repeatable = false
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
    fn a_tag_may_not_begin_with_an_earlier_one() {
        assert!(super::are_reachable(&[&[0], &[1, 2], &[1, 3], &[1], &[]]));
        assert!(!super::are_reachable(&[&[0], &[1], &[0]]));
        assert!(!super::are_reachable(&[&[0], &[1], &[1, 2]]));
    }

    #[test]
    fn an_unknown_or_incomplete_request_is_refused() {
        for request in [&[][..], &[4], &[4, 2], &[4, 1, 3, 7, 5], &[4, 1, 2, 7]] {
            let code = dispatch(&10, &system(), request).err().map(|error| error.code());
            assert_eq!(code, Some(ErrorCode::InvalidArgument), "{request:?}");
        }
    }
}
