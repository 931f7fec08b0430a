//! Charges the bytes of a response, and holds back a large one that the core has not paced.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::FutureExt;
use http_body::Frame;
use tidemill_broker_core::{Pause, listener::Meter};
use tonic::{Status, body::Body};

use crate::convert::error::status;

pub(crate) struct ThrottledResponse {
    inner: Body,
    meter: Meter,
    waiting: Option<(Pause, Frame<Bytes>)>,
}

impl ThrottledResponse {
    pub(crate) fn new(inner: Body, meter: Meter) -> Self {
        Self { inner, meter, waiting: None }
    }
}

impl http_body::Body for ThrottledResponse {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            if let Some((pause, _)) = &mut this.waiting {
                ready!(pause.poll_unpin(cx));
                return Poll::Ready(this.waiting.take().map(|(_, frame)| Ok(frame)));
            }
            let Some(frame) = ready!(Pin::new(&mut this.inner).poll_frame(cx)?) else {
                return Poll::Ready(None);
            };
            match this
                .meter
                .charge_response_part(frame.data_ref().map_or(0, Bytes::len) as u64)
                .map_err(status)?
            {
                Some(pause) => this.waiting = Some((pause, frame)),
                None => return Poll::Ready(Some(Ok(frame))),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.inner.is_end_stream()
    }
}
