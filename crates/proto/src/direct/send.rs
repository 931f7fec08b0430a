//! The sending side: a body whose large payloads are not copied.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::Frame;
use tonic::{
    Request, Status,
    body::Body,
    codegen::{
        Service, http,
        tokio_stream::{Stream, StreamExt},
    },
};

use super::{Pieces, pieces::JOINED, swap::Swap};

/// A message that can say its bytes piece by piece. What it says MUST be what `prost` would encode, up to the order of
/// fields.
pub trait Pieced {
    /// Appends the whole message, length prefix included.
    fn put(self, out: &mut Pieces);
}

/// The request of a streaming call whose messages come from `messages`. Goes to a stub over [`Sending`]; the stub's own
/// stream of messages is empty.
pub fn outbound<S, M, G>(messages: S) -> Request<NoMessages<G>>
where
    S: Stream<Item = M> + Send + 'static,
    M: Pieced + 'static,
{
    let mut request = Request::new(NoMessages(std::marker::PhantomData));
    request.extensions_mut().insert(Swap::new(body(messages, None)));
    request
}

/// Stands where the stub wants a stream of messages.
#[derive(Debug)]
pub struct NoMessages<G>(std::marker::PhantomData<fn() -> G>);

impl<G> Stream for NoMessages<G> {
    type Item = G;

    fn poll_next(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<G>> {
        Poll::Ready(None)
    }
}

/// A channel that exchanges the body of requests made by [`outbound`] and leaves others alone.
#[derive(Clone, Debug)]
pub struct Sending<S>(pub S);

impl<S> Service<http::Request<Body>> for Sending<S>
where
    S: Service<http::Request<Body>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> S::Future {
        if let Some(body) = request.extensions_mut().remove::<Swap>().and_then(|s| s.take()) {
            *request.body_mut() = body;
        }
        self.0.call(request)
    }
}

/// The messages, and then the trailers that an answer ends with.
pub(super) fn body<M: Pieced + 'static>(
    messages: impl Stream<Item = M> + Send + 'static,
    trailers: Option<http::HeaderMap>,
) -> Body {
    fallible_body(messages.map(Ok), trailers)
}

/// Like [`body`], but the first error ends the messages, and replaces the trailers.
pub(super) fn fallible_body<M: Pieced + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
    trailers: Option<http::HeaderMap>,
) -> Body {
    let trailers = trailers.map(Ok);
    Body::new(PiecedBody { messages: Box::pin(messages), pieces: Pieces::default(), ended: false, trailers })
}

struct PiecedBody<S> {
    trailers: Option<Result<http::HeaderMap, Status>>,
    messages: Pin<Box<S>>,
    pieces: Pieces,
    ended: bool,
}

impl<S, M> http_body::Body for PiecedBody<S>
where
    S: Stream<Item = Result<M, Status>>,
    M: Pieced,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let me = &mut *self;
        while !me.ended && me.pieces.waiting() < JOINED {
            match me.messages.as_mut().poll_next(cx) {
                Poll::Ready(Some(Ok(message))) => message.put(&mut me.pieces),
                Poll::Ready(Some(Err(status))) => {
                    let mut trailers = http::HeaderMap::new();
                    me.trailers = Some(status.add_header(&mut trailers).map(|()| trailers));
                    me.ended = true;
                }
                Poll::Ready(None) => me.ended = true,
                Poll::Pending => break,
            }
        }
        match me.pieces.take() {
            Some(piece) => Poll::Ready(Some(Ok(Frame::data(piece)))),
            None if me.ended => Poll::Ready(me.trailers.take().map(|t| t.map(Frame::trailers))),
            None => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body::Body as _;
    use tonic::codegen::tokio_stream;

    use super::*;
    use crate::{
        bookie::{ReadResponse, ReadResult},
        v1::ProduceFrame,
    };

    async fn frames<M: Pieced + Send + 'static>(messages: Vec<M>) -> Vec<Bytes> {
        let (mut body, mut frames) = (body(tokio_stream::iter(messages), None), Vec::new());
        while let Some(frame) = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            frames.push(frame.unwrap().into_data().unwrap());
        }
        frames
    }

    /// The frames of 1 MiB, as one response and as a message for each batch.
    async fn one_mebibyte(batch: &Bytes) -> [Vec<Bytes>; 2] {
        let count = (1 << 20) / batch.len();
        let results = vec![ReadResult { entry: 1, code: 1, bytes: batch.clone() }; count];
        let request = ProduceFrame { batches: batch.clone(), ..ProduceFrame::default() };
        [frames(vec![ReadResponse { results }]).await, frames(vec![request; count]).await]
    }

    /// A frame costs one write and at most three reads.
    #[tokio::test]
    async fn a_mebibyte_of_small_batches_takes_at_most_five_frames() {
        for len in [16 << 10, 32 << 10] {
            for frames in one_mebibyte(&vec![7; len].into()).await {
                assert!((4..=5).contains(&frames.len()), "{} frames for batches of {len}", frames.len());
            }
        }
    }

    #[tokio::test]
    async fn an_error_follows_the_messages_before_it_and_ends_the_body() {
        let message = || Ok(ProduceFrame { correlation: 1, ..ProduceFrame::default() });
        let messages = tokio_stream::iter([message(), Err(Status::aborted("why")), message()]);
        let (mut body, mut frames) = (fallible_body(messages, Some(http::HeaderMap::new())), Vec::new());
        while let Some(frame) = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            frames.push(frame.unwrap());
        }
        assert_eq!((frames.len(), frames[0].data_ref().unwrap().len()), (2, 7));
        let status = Status::from_header_map(frames[1].trailers_ref().unwrap()).unwrap();
        assert_eq!((status.code(), status.message()), (tonic::Code::Aborted, "why"));
    }

    #[tokio::test]
    async fn large_batches_are_not_copied() {
        let batch = Bytes::from(vec![7; 256 << 10]);
        for frames in one_mebibyte(&batch).await {
            assert_eq!(frames.iter().filter(|frame| frame.as_ptr() == batch.as_ptr()).count(), 4);
        }
    }
}
