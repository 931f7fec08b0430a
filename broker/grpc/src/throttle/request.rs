//! Holds back each message of a request until the user's quotas allow it.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::FutureExt;
use http_body::Frame;
use tidemill_broker_core::{Pause, RequestError, listener::MessageMeter};
use tonic::{Status, body::Body};

use super::scanner::{PREFIX, Scanner};
use crate::request_body::LARGEST;

pub(crate) struct ThrottledRequest {
    inner: Body,
    meter: MessageMeter,
    render: fn(RequestError) -> Status,
    scanner: Scanner,
    /// The part of the latest frame that is not passed on yet, and how much of it the scanner has seen.
    held: Bytes,
    scanned: usize,
    /// What stops the message at the start of `held`.
    obstacle: Option<Result<Pause, RequestError>>,
}

impl ThrottledRequest {
    pub(crate) fn new(inner: Body, meter: MessageMeter, render: fn(RequestError) -> Status) -> Self {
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
            // The decoder refuses a larger message from its prefix alone.
            let bytes = PREFIX + if length > LARGEST { 0 } else { length };
            self.obstacle = self.meter.charge(bytes as u64).transpose();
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
