//! Charges a large unary request to the broker's memory before it is received, and until it has been answered.
//!
//! The messages of a stream are not charged here: its method has responded before it reads one, and it reads one at a time.
//! Every request and stream also has a fixed charge until its response has ended.

use std::{
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use http_body::Frame;
use parking_lot::Mutex;
use tidemill_broker_core::{BrokerSlot, Deadline, RequestCharge, RequestError, listener::SessionMemory};
use tonic::{Status, body::Body};
use tower::Service;

use crate::{charged, context, service::producer, typed};

/// The prefix of a gRPC message: a compression flag and the length.
const PREFIX: usize = 5;
/// A request up to this size is not charged, so that heartbeats and fetches never wait behind writes.
const SMALL: usize = 64 << 10;
/// The memory of a running request or an open stream, without its messages.
const CALL_BYTES: usize = 16 << 10;
/// No method accepts a larger message. The decoder refuses it from its prefix alone.
pub(crate) const LARGEST: usize =
    if producer::MAX_MESSAGE > 16 << 20 { producer::MAX_MESSAGE } else { 16 << 20 };
/// The highest ratio that gzip can reach.
const MAX_GZIP_RATIO: usize = 1_032;
/// How long a request waits for memory. Waiting requests fill their connection's window and can hold up the admitted ones, so this is short.
const WAIT: Duration = Duration::from_secs(2);

type Held = Mutex<Option<RequestCharge>>;

/// The wrapped services.
#[derive(Clone)]
pub(crate) struct ChargedRequests<S>(pub(crate) S, pub(crate) BrokerSlot, pub(crate) Arc<SessionMemory>);

impl<S> Service<http::Request<Body>> for ChargedRequests<S>
where
    S: Service<
            http::Request<Body>,
            Response = http::Response<Body>,
            Error: Send + 'static,
            Future: Send + 'static,
        >,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        // The forwarding broker has charged the request. Two brokers must not wait for each other's memory.
        if self.1.get_even_if_isolated().is_err() || request.headers().contains_key(context::FORWARDED) {
            return self.0.call(request).boxed();
        }
        let render = typed::renderer(request.uri().path());
        let open = match self.2.keep_open("requests and streams", CALL_BYTES) {
            Ok(open) => open,
            Err(error) => return std::future::ready(Ok(render(error).into_http())).boxed(),
        };
        let held = Arc::new(Held::default());
        let request = request.map(|inner| {
            let (memory, held) = (self.2.clone(), Arc::downgrade(&held));
            Body::new(ChargedBody { inner, memory, held, render, stage: Stage::Prefix([0; PREFIX], 0) })
        });
        let finish = move |response: Result<S::Response, S::Error>| {
            drop(held);
            response.map(|response| charged::keep_until_sent(response, open))
        };
        self.0.call(request).map(finish).boxed()
    }
}

enum Stage {
    /// The bytes of the prefix that have arrived, and their number.
    Prefix([u8; PREFIX], usize),
    /// The frame that completed the prefix waits for memory. So many bytes follow it.
    Waiting(BoxFuture<'static, Result<RequestCharge, RequestError>>, Bytes, usize),
    /// So many bytes of the charged message are missing.
    Receiving(usize),
    Done,
}

struct ChargedBody {
    inner: Body,
    memory: Arc<SessionMemory>,
    held: Weak<Held>,
    render: fn(RequestError) -> Status,
    stage: Stage,
}

/// The length of a message on the wire, and the memory that it can need once it is decompressed.
fn sizes([compressed, length @ ..]: [u8; PREFIX]) -> (usize, usize) {
    let length = u32::from_be_bytes(length) as usize;
    (length, if compressed == 0 { length } else { length.saturating_mul(MAX_GZIP_RATIO).min(LARGEST) })
}

impl ChargedBody {
    /// Returns `data`, unless it has to wait for memory.
    fn admit(&mut self, data: Bytes) -> Option<Bytes> {
        match &mut self.stage {
            Stage::Prefix(prefix, known) => {
                let taken = data.len().min(PREFIX - *known);
                prefix[*known..*known + taken].copy_from_slice(&data[..taken]);
                *known += taken;
                if *known < PREFIX {
                    return Some(data);
                }
                let (length, memory) = sizes(*prefix);
                if memory > SMALL && length <= LARGEST && self.held.strong_count() > 0 {
                    let (budget, deadline) = (self.memory.clone(), Deadline::within(WAIT));
                    let charge =
                        async move { budget.reserve_buffered_request(memory, length, deadline).await }
                            .boxed();
                    let missing = length.saturating_sub(data.len() - taken);
                    self.stage = Stage::Waiting(charge, data, missing);
                    return None;
                }
                self.stage = Stage::Done;
            }
            Stage::Receiving(missing) => {
                let missing = missing.saturating_sub(data.len());
                self.expect(missing);
            }
            Stage::Waiting(..) | Stage::Done => {}
        }
        Some(data)
    }

    fn expect(&mut self, missing: usize) {
        self.stage = if missing == 0 { Stage::Done } else { Stage::Receiving(missing) };
        if missing == 0
            && let Some(held) = self.held.upgrade()
            && let Some(charge) = held.lock().as_mut()
        {
            charge.unwatch();
        }
    }
}

impl http_body::Body for ChargedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Stage::Waiting(charge, data, missing) = &mut self.stage {
                let charge = ready!(charge.poll_unpin(cx));
                let (data, missing) = (std::mem::take(data), *missing);
                self.stage = Stage::Done;
                let charge = charge.map_err(self.render)?;
                if let Some(held) = self.held.upgrade() {
                    *held.lock() = Some(charge);
                }
                self.expect(missing);
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            let frame = match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
                Some(Ok(frame)) => {
                    frame.into_data().map(|data| self.admit(data).map(Frame::data)).unwrap_or_else(Some)
                }
                other => return Poll::Ready(other),
            };
            if let Some(frame) = frame {
                return Poll::Ready(Some(Ok(frame)));
            }
        }
    }
}
