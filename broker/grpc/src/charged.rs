//! Keeps a response charged to the broker's memory until HTTP/2 has written its bytes, however slowly the client reads.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::Frame;
use parking_lot::Mutex;
use tidemill_broker_core::ResponseCharge;
use tonic::{Status, body::Body};

/// A response extension: the charges of the messages that a service has yielded and that are not in a frame yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Charges(Arc<Mutex<Vec<ResponseCharge>>>);

impl Charges {
    /// Call it before the message is yielded.
    pub(crate) fn add(&self, charge: ResponseCharge) {
        self.0.lock().push(charge);
    }
}

/// Ties the [`Charges`] and the unsent leases of a response, if it has any, to the frames of its body.
pub(crate) fn attach(mut response: http::Response<Body>) -> http::Response<Body> {
    if let Some(pending) = response.extensions_mut().remove::<Charges>() {
        response = response.map(|inner| Body::new(ChargedBody { inner, pending, current: None }));
    }
    crate::unsent::attach(response)
}

/// Keeps `charge` until the response has ended.
pub(crate) fn keep_until_sent(
    response: http::Response<Body>,
    charge: ResponseCharge,
) -> http::Response<Body> {
    response.map(|body| {
        Body::new(http_body_util::BodyExt::map_err(body, move |status| {
            let _kept = &charge;
            status
        }))
    })
}

struct ChargedBody {
    inner: Body,
    pending: Charges,
    /// The charges of the messages whose frames are being yielded.
    current: Option<Arc<Vec<ResponseCharge>>>,
}

/// HTTP/2 drops a frame's bytes when they are written, or when the stream is reset.
struct ChargedBytes {
    bytes: Bytes,
    _charges: Arc<Vec<ResponseCharge>>,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl http_body::Body for ChargedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match Pin::new(&mut self.inner).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) if frame.is_data() => frame,
            other => {
                self.current = None;
                return other;
            }
        };
        let new = std::mem::take(&mut *self.pending.0.lock());
        if !new.is_empty() {
            self.current = Some(Arc::new(new));
        }
        Poll::Ready(Some(Ok(match self.current.clone() {
            Some(charges) => {
                frame.map_data(|bytes| Bytes::from_owner(ChargedBytes { bytes, _charges: charges }))
            }
            None => frame,
        })))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}
