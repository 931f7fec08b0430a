//! Charges the bytes of a response, and holds back a large one that the core has not paced.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::FutureExt;
use http_body::Frame;
use tidemill_broker_core::{Patience, Pause, Principal, Quota, RequestError};
use tonic::{Status, body::Body};

use super::{Method, SMALL};
use crate::convert::error::status;

pub(super) struct ThrottledResponse {
    inner: Body,
    principal: Principal,
    method: Method,
    waiting: Option<(Pause, Frame<Bytes>)>,
}

impl ThrottledResponse {
    pub(super) fn new(inner: Body, principal: Principal, method: Method) -> Self {
        Self { inner, principal, method, waiting: None }
    }

    fn charge(&self, bytes: u64) -> Result<Option<Pause>, RequestError> {
        if self.method.reads {
            self.principal.charge_sent(bytes);
        } else if self.method.writes || bytes <= SMALL {
            self.principal.charge_without_wait(Quota::BytesOut, bytes);
        } else {
            // The request has been carried out, so it is too late to refuse it.
            return self.principal.pace(&[(Quota::BytesOut, bytes)], Patience::Unlimited);
        }
        Ok(None)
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
            match this.charge(frame.data_ref().map_or(0, Bytes::len) as u64).map_err(status)? {
                Some(pause) => this.waiting = Some((pause, frame)),
                None => return Poll::Ready(Some(Ok(frame))),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.waiting.is_none() && self.inner.is_end_stream()
    }
}
