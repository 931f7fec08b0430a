//! Ends a response stream when its caller's authentication ends.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use http::HeaderMap;
use http_body::Frame;
use tidemill_broker_core::Principal;
use tonic::{Status, body::Body};

use super::Render;

pub(super) struct Expiring {
    inner: Body,
    principal: Principal,
    render: Render,
    /// Created when the body first has to wait, which a unary response never does.
    ended: Option<BoxFuture<'static, Status>>,
}

impl Expiring {
    pub(super) fn new(inner: Body, principal: Principal, render: Render) -> Self {
        Self { inner, principal, render, ended: None }
    }
}

impl http_body::Body for Expiring {
    type Data = Bytes;
    type Error = Status;

    /// A stream that never waits ends by itself, because the core authorizes each of its reads.
    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { inner, principal, render, ended } = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(&mut *inner).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        let ended = ended.get_or_insert_with(|| {
            let (principal, render) = (principal.clone(), *render);
            async move { render(principal.ended().await) }.boxed()
        });
        let status = ready!(ended.poll_unpin(cx));
        *inner = Body::empty();
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}
