//! The frames of a produce stream that have arrived while it is blocked.
//!
//! The transport buffers what a client sends, up to its window, and does not say how much that is. So a blocked stream keeps
//! reading. Once the client has exceeded its credit, the whole window is charged and the stream stops reading.

use std::collections::VecDeque;

use tidemill_broker_base::{api::ProduceFrame, error::RequestError, memory::Charge};
use tidemill_runtime::defaults::STREAM_WINDOW;

/// The memory of a frame besides its batches and its topic's name.
const FRAME_BYTES: usize = 256;

pub(super) struct ReadAhead {
    frames: VecDeque<ProduceFrame>,
    /// The bytes of their batches, which is what a credit limits.
    bytes: usize,
    /// The rest of their memory.
    overhead: usize,
    /// For the transport's window. It is empty until the client exceeds its credit, and again once the frames are processed.
    window: Charge,
}

impl ReadAhead {
    pub(super) fn new(window: Charge) -> Self {
        Self { frames: VecDeque::new(), bytes: 0, overhead: 0, window }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Whether further frames must wait in the transport.
    pub(super) fn is_full(&self) -> bool {
        self.window.bytes() > 0
    }

    /// Keeps a frame, also after an error. A client may send one frame of any size, and more only within `credit`.
    pub(super) fn push(&mut self, frame: ProduceFrame, credit: usize) -> Result<(), RequestError> {
        self.bytes += frame.batches.len();
        self.overhead += FRAME_BYTES + frame.topic.len();
        self.frames.push_back(frame);
        let is_within_credit =
            self.frames.len() == 1 || (self.bytes <= credit && self.overhead <= 8 * credit);
        if is_within_credit || self.window.try_resize(STREAM_WINDOW as usize) {
            return Ok(());
        }
        Err(RequestError::overloaded(format!(
            "the stream has exceeded its credit of {credit} bytes, and the broker has no memory for more: wait for results before sending"
        )))
    }

    pub(super) fn pop(&mut self) -> Option<ProduceFrame> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.batches.len();
        self.overhead -= FRAME_BYTES + frame.topic.len();
        if self.frames.is_empty() {
            self.frames.shrink_to(16);
            self.window.set(0);
        }
        Some(frame)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::memory::Pool;
    use tidemill_types::{Epoch, ErrorCode};

    use super::*;

    const CREDIT: usize = 64 << 10;

    fn frame(bytes: usize) -> ProduceFrame {
        let batches = vec![0; bytes].into();
        ProduceFrame {
            correlation: 0,
            topic: "t".to_owned(),
            topic_id: None,
            partition: 0,
            epoch: Epoch(0),
            batches,
            routed_over: 0,
        }
    }

    #[test]
    fn a_client_beyond_its_credit_is_charged_the_window_or_refused() {
        let pool = Pool::fixed(u64::from(STREAM_WINDOW));
        let [mut first, mut second] = [(); 2].map(|()| ReadAhead::new(pool.empty(None)));
        for stream in [&mut first, &mut second] {
            stream.push(frame(CREDIT / 2), CREDIT).unwrap();
            stream.push(frame(CREDIT / 2), CREDIT).unwrap();
        }
        assert_eq!((pool.used(), first.is_full()), (0, false));
        first.push(frame(1), CREDIT).unwrap();
        assert_eq!((pool.room(), first.is_full()), (0, true));
        assert_eq!(second.push(frame(1), CREDIT).unwrap_err().code(), ErrorCode::Overloaded);
        assert_eq!(std::iter::from_fn(|| second.pop()).count(), 3);
        assert_eq!(std::iter::from_fn(|| first.pop()).count(), 3);
        assert_eq!((pool.used(), first.is_full()), (0, false));
    }
}
