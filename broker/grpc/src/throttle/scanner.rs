//! Finds the gRPC messages in the frames of a body.

/// The prefix of a gRPC message: a compression flag and the length.
pub(super) const PREFIX: usize = 5;

#[derive(Default)]
pub(super) struct Scanner {
    prefix: [u8; PREFIX],
    known: usize,
    /// Bytes of the current message that have not been seen.
    missing: usize,
}

impl Scanner {
    /// Consumes `data` up to the end of the next prefix. Returns the bytes consumed and that message's length, or `None` if
    /// it has consumed all of `data` without completing a prefix.
    pub(super) fn next_message(&mut self, data: &[u8]) -> Option<(usize, usize)> {
        let skipped = self.missing.min(data.len());
        self.missing -= skipped;
        let taken = (data.len() - skipped).min(PREFIX - self.known);
        self.prefix[self.known..self.known + taken].copy_from_slice(&data[skipped..skipped + taken]);
        self.known += taken;
        if self.known < PREFIX {
            return None;
        }
        let [_, length @ ..] = self.prefix;
        (self.known, self.missing) = (0, u32::from_be_bytes(length) as usize);
        Some((skipped + taken, self.missing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_is_found_wherever_the_body_is_cut() {
        let lengths = [3_u8, 0, 0, 11, 1];
        let message = |length: u8| [vec![0, 0, 0, 0, length], vec![0xff; length.into()]].concat();
        let body = lengths.map(message).concat();
        for size in 1..=body.len() {
            let (mut scanner, mut found) = (Scanner::default(), Vec::new());
            for mut frame in body.chunks(size) {
                while let Some((consumed, length)) = scanner.next_message(frame) {
                    found.push(length);
                    frame = &frame[consumed..];
                }
            }
            assert_eq!(found, lengths.map(usize::from), "frames of {size}");
        }
    }
}
