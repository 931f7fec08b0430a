//! Assembles the pieces of a run: large stretches stay where they were read, and all others share one buffer.

use std::io;

use bytes::{Bytes, BytesMut};
use tidemill_runtime::io::File;
use tidemill_types::RunPiece;

use crate::format::{index::Place, record::RECORD_HEAD};

/// The bytes between two entries of a piece. They are as long as a record header, so a stretch is sent as it is stored.
const GAP: u32 = 8;
const _: () = assert!(GAP as usize == RECORD_HEAD);
/// Smaller stretches are copied, because each piece costs a message and an HTTP/2 frame.
const MIN_SHARED: usize = 64 << 10;

pub(crate) struct RunBuffer {
    pieces: Vec<RunPiece>,
    open: BytesMut,
}

impl RunBuffer {
    /// The capacity that a stretch of `len` bytes needs. `is_in_memory` means that it is added by [`Self::share`].
    pub(crate) fn capacity_for(len: usize, is_in_memory: bool) -> usize {
        if is_in_memory && len >= MIN_SHARED { 0 } else { len + RECORD_HEAD }
    }

    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Self { pieces: Vec::new(), open: BytesMut::with_capacity(capacity) }
    }

    /// Adds a stretch, without a copy if it is large.
    pub(crate) fn share(&mut self, stretch: Bytes) {
        if stretch.len() < MIN_SHARED {
            self.copy(&stretch);
        } else {
            self.close_piece();
            self.pieces.push(RunPiece { bytes: stretch, gap: GAP });
        }
    }

    pub(crate) fn copy(&mut self, stretch: &[u8]) {
        self.separate();
        self.open.extend_from_slice(stretch);
    }

    /// Reads a stretch directly into the buffer. After an error, the buffer is as it was before.
    pub(crate) fn read(&mut self, file: &dyn File, stretch: Place) -> io::Result<()> {
        let before = self.open.len();
        self.separate();
        let start = self.open.len();
        self.open.resize(start + stretch.len as usize, 0);
        let read = file.read_exact_at(&mut self.open[start..], u64::from(stretch.offset));
        read.inspect_err(|_| self.open.truncate(before))
    }

    pub(crate) fn finish(mut self) -> Vec<RunPiece> {
        // A read that stopped early must not keep the unused capacity, for which its response is not charged.
        if self.open.capacity() > 2 * self.open.len() {
            self.open = BytesMut::from(&self.open[..]);
        }
        self.close_piece();
        self.pieces
    }

    fn separate(&mut self) {
        if !self.open.is_empty() {
            self.open.extend_from_slice(&[0; RECORD_HEAD]);
        }
    }

    fn close_piece(&mut self) {
        if !self.open.is_empty() {
            self.pieces.push(RunPiece { bytes: self.open.split().freeze(), gap: GAP });
        }
    }
}
