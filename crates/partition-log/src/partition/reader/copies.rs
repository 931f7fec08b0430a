//! Batches are slices of their run's buffer. Whoever keeps a small part of a run gets a copy, because the slices would keep the
//! whole buffer alive after its memory was given back to the pool.

use bytes::{Bytes, BytesMut};

use crate::StoredBatch;

/// A batch of this size, such as that of a full block, is not copied. It keeps about sixteen times its size alive at most.
const MIN_SHARED: usize = 60 << 10;

/// Call it after batches were removed from a read of `bytes_read`. If less than half is left, the rest stops sharing their memory.
pub fn release_removed(batches: &mut [StoredBatch], bytes_read: usize) {
    if 2 * batches.iter().map(|batch| batch.bytes.len()).sum::<usize>() < bytes_read {
        copy_together(batches);
    }
}

/// Moves the small batches into one buffer of their own.
pub(super) fn copy_together(batches: &mut [StoredBatch]) {
    let sizes = batches.iter().map(|batch| batch.bytes.len());
    let mut buffer = BytesMut::with_capacity(sizes.filter(|size| *size < MIN_SHARED).sum());
    for batch in batches.iter_mut().filter(|batch| batch.bytes.len() < MIN_SHARED) {
        buffer.extend_from_slice(&batch.bytes);
        batch.bytes = buffer.split().freeze();
    }
}

/// Gives each small batch its own buffer, for a reader that keeps some of them and drops the others.
pub(in crate::partition) fn copy_each(batches: &mut [StoredBatch]) {
    for batch in batches.iter_mut().filter(|batch| batch.bytes.len() < MIN_SHARED) {
        batch.bytes = Bytes::copy_from_slice(&batch.bytes);
    }
}
