//! Holds back each message of a request until the user's quotas allow it.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt;
use http_body::Frame;
use tidemill_broker_core::{Deadline, Patience, Pause, Principal, Quota, RequestError};
use tonic::{Status, body::Body};

use super::{
    Method, SMALL,
    scanner::{PREFIX, Scanner},
    window::{Window, stream_credit},
};
use crate::request_body::LARGEST;

/// The longest wait of a message for which its connection's window has no room.
const CROWDED_WAIT: Duration = Duration::from_millis(100);

/// Charges the messages of one call.
pub(super) struct Meter {
    principal: Principal,
    writes: bool,
    /// For the next message.
    patience: Patience,
    window: Window,
    /// The bytes that the client may send behind a waiting message.
    backlog: u64,
}

impl Meter {
    pub(super) fn new(principal: Principal, method: Method, deadline: Deadline, window: Window) -> Self {
        let patience = if method.streams { Patience::Unlimited } else { Patience::Until(deadline) };
        let backlog = if method.streams && method.writes { stream_credit(&principal) } else { 0 };
        Self { principal, writes: method.writes, patience, window, backlog }
    }

    fn charge(&mut self, length: usize) -> Result<Option<Pause>, RequestError> {
        let patience = std::mem::replace(&mut self.patience, Patience::Unlimited);
        // The decoder refuses a larger message from its prefix alone.
        let bytes = (PREFIX + if length > LARGEST { 0 } else { length }) as u64;
        if (!self.writes && bytes <= SMALL) || self.principal.rate(Quota::BytesIn).is_none() {
            let pause = self.principal.pace(&[(Quota::Requests, 1)], patience)?;
            self.principal.charge_without_wait(Quota::BytesIn, bytes);
            return Ok(pause);
        }
        let share = self.window.share(bytes.max(self.backlog));
        let patience = match (&share, patience) {
            (Some(_), _) => patience,
            (None, Patience::Until(deadline)) => Patience::Until(deadline.at_most(CROWDED_WAIT)),
            (None, Patience::Unlimited) => Patience::Until(Deadline::within(CROWDED_WAIT)),
        };
        let pause = self.principal.pace(&[(Quota::Requests, 1), (Quota::BytesIn, bytes)], patience)?;
        Ok(pause.map(|pause| pause.map(move |()| drop(share)).boxed()))
    }
}

pub(super) struct ThrottledRequest {
    inner: Body,
    meter: Meter,
    render: fn(RequestError) -> Status,
    scanner: Scanner,
    /// The part of the latest frame that is not passed on yet, and how much of it the scanner has seen.
    held: Bytes,
    scanned: usize,
    /// What stops the message at the start of `held`.
    obstacle: Option<Result<Pause, RequestError>>,
}

impl ThrottledRequest {
    pub(super) fn new(inner: Body, meter: Meter, render: fn(RequestError) -> Status) -> Self {
        Self {
            inner,
            meter,
            render,
            scanner: Scanner::default(),
            held: Bytes::new(),
            scanned: 0,
            obstacle: None,
        }
    }

    /// Takes the held bytes up to the first message that has to wait or is refused.
    fn release(&mut self) -> Bytes {
        while let Some((consumed, length)) = self.scanner.next_message(&self.held[self.scanned..]) {
            self.scanned += consumed;
            self.obstacle = self.meter.charge(length).transpose();
            if self.obstacle.is_some() {
                let before = self.scanned.saturating_sub(PREFIX);
                self.scanned -= before;
                return self.held.split_to(before);
            }
        }
        self.scanned = 0;
        std::mem::take(&mut self.held)
    }
}

impl http_body::Body for ThrottledRequest {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            match &mut this.obstacle {
                Some(Ok(pause)) => ready!(pause.poll_unpin(cx)),
                Some(Err(error)) => {
                    // Dropping the body gives its part of the window back.
                    this.inner = Body::empty();
                    return Poll::Ready(Some(Err((this.render)(error.clone()))));
                }
                None => {}
            }
            this.obstacle = None;
            if this.held.is_empty() {
                match ready!(Pin::new(&mut this.inner).poll_frame(cx)?).map(Frame::into_data) {
                    Some(Ok(data)) => this.held = data,
                    Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                    None => return Poll::Ready(None),
                }
            }
            let data = this.release();
            if !data.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
        }
    }
}
