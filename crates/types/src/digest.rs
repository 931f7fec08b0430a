//! CRC-32C of pieces, some of whose own CRCs are known: those need not be read again (docs/data-path.md).
//!
//! The CRC of `a` followed by `b` is `crc(a) · x^(8·len(b)) + crc(b)` modulo the polynomial; zlib's `crc32_combine` rests on the same.
//! The combination of `crc-fast` squares matrices in each call, which takes longer than to read an entry.

use crate::entry::crc32c;

/// Castagnoli's polynomial without its highest term (RFC 3720, 12.1). As in all values here, the highest bit is that of x⁰.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const X_TO_THE_8: u32 = 1 << (31 - 8);

/// Bytes from which [`Digest::known`] is worth it; a shorter piece is read about as fast.
pub const WORTH_COMBINING: usize = 32 << 10;

/// What moves a CRC past 2ⁿ bytes.
const SHIFTS: [u32; usize::BITS as usize] = {
    let mut all = [X_TO_THE_8; usize::BITS as usize];
    let mut n = 1;
    while n < all.len() {
        all[n] = times(all[n - 1], all[n - 1]);
        n += 1;
    }
    all
};

/// The product modulo the polynomial.
const fn times(mut a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    while a != 0 {
        product ^= b * (a >> 31);
        a <<= 1;
        b = (b >> 1) ^ (POLYNOMIAL * (b & 1));
    }
    product
}

/// The CRC of what was given so far.
#[derive(Debug, Default)]
pub struct Digest<'a> {
    crc: u32,
    /// Behind what `crc` covers. They are summed together, so that small pieces cost no combination each.
    unread: Vec<&'a [u8]>,
}

impl<'a> Digest<'a> {
    /// Bytes that have to be read.
    pub fn bytes(&mut self, bytes: &'a [u8]) {
        self.unread.push(bytes);
    }

    /// `len` bytes that have this CRC.
    pub fn known(&mut self, crc: u32, len: usize) {
        self.crc = combine(self.finish(), crc, len);
    }

    /// CRC-32C of all pieces in their order.
    pub fn finish(&mut self) -> u32 {
        self.crc = combine(self.crc, crc32c(&self.unread), self.unread.iter().map(|p| p.len()).sum());
        self.unread.clear();
        self.crc
    }
}

fn combine(first: u32, second: u32, second_len: usize) -> u32 {
    let (mut moved, mut bits) = (first, second_len);
    while bits != 0 {
        moved = times(moved, SHIFTS[bits.trailing_zeros() as usize]);
        bits &= bits - 1;
    }
    moved ^ second
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn it_is_the_crc_of_all_whatever_is_known(pieces in vec((vec(any::<u8>(), 0..300), any::<bool>()), 0..8)) {
            let mut digest = Digest::default();
            for (bytes, known) in &pieces {
                if *known { digest.known(crc32c(&[bytes]), bytes.len()) } else { digest.bytes(bytes) }
            }
            let all: Vec<&[u8]> = pieces.iter().map(|(bytes, _)| &bytes[..]).collect();
            prop_assert_eq!(digest.finish(), crc32c(&all));
        }
    }

    #[test]
    fn every_shift_that_an_entry_can_need_is_right() {
        let zeros = vec![0; crate::entry::MAX_BODY_LEN as usize];
        for n in 0..=zeros.len().ilog2() {
            let body = &zeros[..1 << n];
            assert_eq!(
                combine(crc32c(&[b"head"]), crc32c(&[body]), body.len()),
                crc32c(&[b"head", body]),
                "2^{n}"
            );
        }
    }
}
