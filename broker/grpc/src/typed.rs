//! Errors that the transport makes before a service sees the request get the form of all others.

use std::task::{Context, Poll};

use futures::{FutureExt, future::BoxFuture};
use http::{HeaderMap, Request, Response};
use tidemill_broker_core::{BrokerSlot, RequestContext, RequestError};
use tidemill_proto::CLUSTER_ID;
use tonic::Status;
use tower::Service;

use crate::convert::error::{status, unreadable};

/// Refuses calls whose deadline has passed or that are meant for another cluster, and replaces the status of a message that is above the size limit or none.
#[derive(Clone)]
pub(crate) struct TypedErrors<S>(pub(crate) S, pub(crate) BrokerSlot);

impl<S, A, B> Service<Request<A>> for TypedErrors<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
    B: Default + Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        let render = renderer(request.uri().path());
        // A call that comes too late goes no further: not even its body is waited for.
        if request.extensions().get::<RequestContext>().is_some_and(|ctx| ctx.deadline.passed()) {
            let late = render(RequestError::deadline_not_written()).into_http();
            return std::future::ready(Ok(late)).boxed();
        }
        if let Some(expected) = request.headers().get(CLUSTER_ID)
            && let Err(error) = self
                .1
                .get_even_if_isolated()
                .and_then(|b| b.node().check_cluster(expected.to_str().unwrap_or_default()))
        {
            return std::future::ready(Ok(render(error).into_http())).boxed();
        }
        let answer = self.0.call(request);
        async move {
            let mut answer = answer.await?;
            retype(answer.headers_mut(), render);
            Ok(answer)
        }
        .boxed()
    }
}

/// The form of errors that the clients of the method at `path` expect.
pub(crate) fn renderer(path: &str) -> fn(RequestError) -> Status {
    let service = path.strip_prefix("/tidemill.v1.").and_then(|rest| rest.split_once('/'));
    match service {
        Some(("Messages" | "Queues" | "Exchanges" | "Transactions", _)) => crate::application_status,
        _ => status,
    }
}

/// An error without a message has its status in the headers.
fn retype(headers: &mut HeaderMap, status: fn(RequestError) -> Status) {
    let Some(error) = Status::from_header_map(headers).as_ref().and_then(unreadable) else { return };
    if let Err(e) = status(error).add_header(headers) {
        tracing::debug!(error = %e, "a status does not fit into headers");
    }
}

#[cfg(test)]
mod tests {
    use tidemill_proto::convert::code_of;
    use tidemill_types::ErrorCode;

    use super::*;

    #[test]
    fn a_message_that_is_none_is_the_callers_fault() {
        for text in ["failed to decode Protobuf message: invalid varint", "Missing request message."] {
            let mut headers = HeaderMap::new();
            Status::internal(text).add_header(&mut headers).unwrap();
            retype(&mut headers, super::status);
            let status = Status::from_header_map(&headers).unwrap();
            assert_eq!(code_of(&status).unwrap().0, ErrorCode::InvalidArgument);
            assert!(status.message().contains(text), "{status:?}");
        }
        let mut headers = HeaderMap::new();
        Status::internal("a bug").add_header(&mut headers).unwrap();
        retype(&mut headers, super::status);
        assert_eq!(Status::from_header_map(&headers).unwrap().code(), tonic::Code::Internal);
    }

    #[test]
    fn the_size_limit_is_a_typed_error_and_others_stay() {
        let mut headers = HeaderMap::new();
        let text = "Error, decoded message length too large: found 9 bytes, the limit is: 8 bytes";
        Status::out_of_range(text).add_header(&mut headers).unwrap();
        retype(&mut headers, super::status);
        let status = Status::from_header_map(&headers).unwrap();
        assert_eq!(code_of(&status).unwrap().0, ErrorCode::MessageTooLarge);
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert!(status.message().contains("8 bytes"), "{status:?}");
        let mut headers = HeaderMap::new();
        Status::out_of_range("offset").add_header(&mut headers).unwrap();
        retype(&mut headers, super::status);
        assert_eq!(Status::from_header_map(&headers).unwrap().message(), "offset");
    }
}
