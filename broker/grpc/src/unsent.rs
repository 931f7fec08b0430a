//! Keeps the leases of a response only if HTTP/2 gets all of it. A client cannot decode a part of a message.
//!
//! The server takes one frame ahead, and passes it on when the client's window has room. So the end of a large message is held
//! back in two pieces: by the time that the second is asked for, the window has had room for everything before the first.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::Frame;
use parking_lot::Mutex;
use tidemill_broker_core::UnsentLeases;
use tonic::{Status, body::Body};

/// The size of a piece, in bytes. Clients treat many smaller frames as an attack.
const PIECE: usize = 1 << 10;

/// A response extension: the leases of the last message that a service has yielded, until it is in a frame.
#[derive(Clone, Default)]
pub(crate) struct Unsent(Arc<Mutex<Option<UnsentLeases>>>);

impl Unsent {
    /// Call it right before the message is yielded.
    pub(crate) fn set(&self, leases: UnsentLeases) {
        // An earlier message in the same frame is complete before the frame's end.
        if let Some(earlier) = self.0.lock().replace(leases) {
            earlier.keep();
        }
    }
}

/// Ties the [`Unsent`] leases of a response, if it has any, to the frames of its body.
pub(crate) fn attach(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<Unsent>() {
        Some(pending) => response.map(|inner| Body::new(LeasedBody { inner, pending, held: None })),
        None => response,
    }
}

struct LeasedBody {
    inner: Body,
    pending: Unsent,
    /// The end of a frame, and the leases of its last message.
    held: Option<(Bytes, UnsentLeases)>,
}

impl LeasedBody {
    fn next_piece(&mut self, mut data: Bytes, leases: UnsentLeases) -> Bytes {
        match [2 * PIECE, PIECE].into_iter().find(|end| data.len() >= end + PIECE) {
            Some(end) => self.held = Some((data.split_off(data.len() - end), leases)),
            None => leases.keep(),
        }
        data
    }
}

impl http_body::Body for LeasedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if let Some((data, leases)) = this.held.take() {
            return Poll::Ready(Some(Ok(Frame::data(this.next_piece(data, leases)))));
        }
        let frame = ready!(Pin::new(&mut this.inner).poll_frame(cx)?);
        let first_piece = |data| {
            let leases = this.pending.0.lock().take();
            this.next_piece(data, leases.unwrap_or_default())
        };
        Poll::Ready(frame.map(|frame| Ok(frame.map_data(first_piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_none() && self.inner.is_end_stream()
    }
}
