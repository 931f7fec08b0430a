//! Tells how much larger a request's messages have become through decompression.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// The bytes of a request's messages that were charged on the wire and are not decoded yet. Clones share the value.
#[derive(Clone, Default)]
pub(crate) struct ChargedBytes(Arc<AtomicUsize>);

impl ChargedBytes {
    pub(super) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Uses them up for a message of `bytes` after decompression, and returns the part that they do not cover.
    pub(crate) fn missing(&self, bytes: usize) -> usize {
        // One task reads and decodes a request.
        let covered = self.0.load(Ordering::Relaxed).min(bytes);
        self.0.fetch_sub(covered, Ordering::Relaxed);
        bytes - covered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_is_charged_once() {
        let charged = ChargedBytes::default();
        charged.add(30);
        charged.add(50);
        assert_eq!([30, 4_000, 7].map(|bytes| charged.missing(bytes)), [0, 3_950, 7]);
    }
}
