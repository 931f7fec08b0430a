//! Reads entries that are scattered over a segment through one reusable buffer.

use std::io;

use tidemill_runtime::io::File;

use crate::format::index::Place;

/// A gap of up to this many bytes between two entries is read instead of starting another read.
pub(crate) const MAX_GAP: u64 = 16 << 10;
/// The size of the buffer in bytes, unless a single entry is larger. Every concurrent read has one.
const MAX_WINDOW: u64 = 256 << 10;

/// The offsets at which an entry starts and ends.
pub(crate) fn bounds(place: Place) -> (u64, u64) {
    let start = u64::from(place.offset);
    (start, start + u64::from(place.len))
}

/// The part of a segment that was read last.
#[derive(Default)]
pub(crate) struct Window {
    buffer: Vec<u8>,
    start: u64,
}

impl Window {
    /// Reads the first place and those that follow it closely. Returns their number and the bytes read.
    pub(crate) fn fill(
        &mut self,
        file: &dyn File,
        mut places: impl Iterator<Item = Place>,
    ) -> io::Result<(usize, u64)> {
        let Some((start, mut end)) = places.next().map(bounds) else { return Ok((0, 0)) };
        let mut count = 1;
        for (from, to) in places.map(bounds) {
            if from < end || from - end > MAX_GAP || to - start > MAX_WINDOW {
                break;
            }
            end = to;
            count += 1;
        }
        let len = usize::try_from(end - start).map_err(io::Error::other)?;
        if self.buffer.len() < len {
            self.buffer.reserve_exact(len.next_multiple_of(64 << 10) - self.buffer.len());
            self.buffer.resize(len, 0);
        }
        self.start = start;
        file.read_exact_at(&mut self.buffer[..len], start)?;
        Ok((count, end - start))
    }

    /// The bytes of a place that the last [`Self::fill`] has read.
    pub(crate) fn get(&self, place: Place) -> &[u8] {
        let from = usize::try_from(u64::from(place.offset) - self.start).unwrap_or(0);
        &self.buffer[from..from + place.len as usize]
    }
}
