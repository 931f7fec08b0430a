//! An encoded message as pieces: small ones share a frame, and large payloads stay as they are.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};

/// Payloads below this are copied at once, to the fields around them.
const COPY_BELOW: usize = 4 << 10;
/// A smaller payload is cheaper to copy than to send as its own HTTP/2 frame, which takes one write and two or three reads.
pub(super) const LARGE: usize = 64 << 10;
/// A frame takes no further piece once it has this many bytes.
pub(super) const JOINED: usize = 256 << 10;

/// The compressed flag and the length in front of each message.
const PREFIX: usize = 5;

/// What goes to the transport, in order.
#[derive(Debug, Default)]
pub struct Pieces {
    small: BytesMut,
    ready: VecDeque<Piece>,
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

    /// A payload. One of 64 KiB or more is never copied.
    pub fn payload(&mut self, bytes: &Bytes) {
        if bytes.len() < COPY_BELOW {
            self.small.extend_from_slice(bytes);
        } else {
            self.cut();
            self.push(bytes.clone());
        }
    }

    /// Keeps `guard` until the transport has let go of all that was put so far. It takes pieces long before it sends them, but in order.
    pub fn hold(&mut self, guard: impl Send + 'static) {
        self.cut();
        // Or this call would keep the memory of those pieces.
        self.small = BytesMut::new();
        if let Some(piece) = self.ready.back_mut() {
            piece.guard = Some(Box::new((piece.guard.take(), guard)));
        }
    }

    fn cut(&mut self) {
        if !self.small.is_empty() {
            let bytes = self.small.split().freeze();
            self.push(bytes);
        }
    }

    fn push(&mut self, bytes: Bytes) {
        self.waiting += bytes.len();
        self.ready.push_back(Piece { bytes, guard: None });
    }

    /// Bytes that were not taken yet.
    pub(super) fn waiting(&self) -> usize {
        self.waiting + self.small.len()
    }

    /// The next frame. Small pieces are joined only now, so a slow receiver holds few copies.
    pub fn take(&mut self) -> Option<Bytes> {
        self.cut();
        let (count, len) = self.joinable();
        let Piece { bytes, guard } = if count > 1 {
            let (mut joined, mut guard) = (Vec::with_capacity(len), None);
            for piece in self.ready.drain(..count) {
                joined.extend_from_slice(&piece.bytes);
                guard = piece.guard;
            }
            Piece { bytes: joined.into(), guard }
        } else {
            self.ready.pop_front()?
        };
        self.waiting -= bytes.len();
        Some(match guard {
            Some(guard) => Bytes::from_owner(Guarded { piece: bytes, _guard: guard }),
            None => bytes,
        })
    }

    /// The number and the bytes of the leading pieces that share a frame. Only the last of them can have a guard.
    fn joinable(&self) -> (usize, usize) {
        let (mut count, mut len) = (0, 0);
        for piece in self.ready.iter().take_while(|piece| piece.bytes.len() < LARGE) {
            (count, len) = (count + 1, len + piece.bytes.len());
            if len >= JOINED || piece.guard.is_some() {
                break;
            }
        }
        (count, len)
    }
}

struct Piece {
    bytes: Bytes,
    guard: Option<Box<dyn Send>>,
}

impl std::fmt::Debug for Piece {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Piece({} bytes)", self.bytes.len())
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
        for (len, pieces) in [(COPY_BELOW - 1, 1), (LARGE - 1, 1), (LARGE, 2)] {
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
