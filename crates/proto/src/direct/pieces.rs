//! An encoded message as pieces: small fields together, payloads as they are.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};

/// Payloads below this are copied: a piece of its own costs more.
const COPY_BELOW: usize = 4 << 10;

/// The compressed flag and the length in front of each message.
const PREFIX: usize = 5;

/// What goes to the transport, in order.
#[derive(Debug, Default)]
pub struct Pieces {
    small: BytesMut,
    ready: VecDeque<Bytes>,
    waiting: usize,
}

impl Pieces {
    /// Begins a message of so many encoded bytes (at most 2^32 - 1; more is cut off by the receiver's check).
    pub fn begin(&mut self, len: usize) {
        self.small.reserve(PREFIX);
        self.small.put_u8(0);
        self.small.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
    }

    /// Where the fields around the payloads go.
    pub fn fields(&mut self) -> &mut BytesMut {
        &mut self.small
    }

    /// A payload, shared when it is large.
    pub fn payload(&mut self, bytes: &Bytes) {
        if bytes.len() < COPY_BELOW {
            self.small.extend_from_slice(bytes);
        } else {
            self.cut();
            self.waiting += bytes.len();
            self.ready.push_back(bytes.clone());
        }
    }

    /// Keeps `guard` until the transport has let go of all that was put so far. It takes pieces long before it sends them, but in order.
    pub fn hold(&mut self, guard: impl Send + 'static) {
        self.cut();
        // Or this call would keep the memory of those pieces.
        self.small = BytesMut::new();
        if let Some(piece) = self.ready.pop_back() {
            self.ready.push_back(Bytes::from_owner(Guarded { piece, _guard: guard }));
        }
    }

    fn cut(&mut self) {
        if !self.small.is_empty() {
            self.waiting += self.small.len();
            self.ready.push_back(self.small.split().freeze());
        }
    }

    /// Bytes that were not taken yet.
    pub(super) fn waiting(&self) -> usize {
        self.waiting + self.small.len()
    }

    /// The next piece.
    pub fn take(&mut self) -> Option<Bytes> {
        if self.ready.is_empty() {
            self.cut();
        }
        let piece = self.ready.pop_front()?;
        self.waiting -= piece.len();
        Some(piece)
    }
}

struct Guarded<G> {
    piece: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for Guarded<G> {
    fn as_ref(&self) -> &[u8] {
        &self.piece
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_guard_lives_as_long_as_the_last_piece_whether_that_is_copied_or_shared() {
        for (len, pieces) in [(COPY_BELOW - 1, 1), (COPY_BELOW, 2)] {
            let (mut out, guard, payload) = (Pieces::default(), Arc::new(()), Bytes::from(vec![7; len]));
            out.begin(len);
            out.payload(&payload);
            out.hold(guard.clone());
            let mut taken: Vec<_> = std::iter::from_fn(|| out.take()).collect();
            assert_eq!((taken.len(), out.waiting()), (pieces, 0));
            assert_eq!(taken.concat()[PREFIX..], payload);
            let last = taken.pop();
            drop((out, taken));
            assert_eq!(Arc::strong_count(&guard), 2);
            drop(last);
            assert_eq!(Arc::strong_count(&guard), 1);
        }
    }
}
