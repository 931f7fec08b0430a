//! Zeros ahead of small groups.
//!
//! The first write into a preallocated block changes the file's extents, and its sync waits for that change too; a second write into the
//! same block does not. So one small group brings zeros along for the next ones. A scan reads them as it reads what was never written (R19).

/// Up to this length, bytes, the extents cost a group more than its bytes would cost a second time.
pub(super) const SMALL: u64 = 16 << 10;
/// Small groups in a row before the first zeros: a lane under full load, which has a small one now and then, writes none.
const STREAK: u32 = 8;
/// Short, since the group that brings them waits for them.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// What was written ahead in one segment.
#[derive(Debug, Default)]
pub(crate) struct Runway {
    end: u64,
    small_in_a_row: u32,
}

impl Runway {
    /// For a file whose blocks up to `end` were written before, and so need no zeros.
    pub(super) fn written_up_to(end: u64) -> Self {
        Self { end, small_in_a_row: 0 }
    }

    /// What to write behind a group of `len` bytes at `at`, in a file of `file_len`: whole blocks, mostly none.
    pub(super) fn behind(&mut self, at: u64, len: u64, file_len: u64) -> &'static [u8] {
        self.small_in_a_row = if len <= SMALL { self.small_in_a_row.saturating_add(1) } else { 0 };
        let end = at + len + ZEROS.len() as u64;
        if self.small_in_a_row <= STREAK || at + len <= self.end || end > file_len {
            return &[];
        }
        self.end = end;
        &ZEROS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups that bring zeros.
    fn bringing(lengths: &[u64], file_len: u64) -> Vec<usize> {
        let (mut runway, mut at) = (Runway::default(), 0);
        let brings = |i: &usize| {
            at += lengths[*i];
            !runway.behind(at - lengths[*i], lengths[*i], file_len).is_empty()
        };
        (0..lengths.len()).filter(brings).collect()
    }

    #[test]
    fn one_small_group_pays_for_sixteen_and_no_file_grows() {
        assert_eq!(bringing(&[4_096; 50], 1 << 20), [8, 25, 42]);
        assert_eq!(bringing(&[4_096; 50], 58 * 4_096), [8, 25]);
    }

    #[test]
    fn a_full_load_is_written_once() {
        assert!(bringing(&[1 << 20, 4_096, 4_096].repeat(50), 1 << 30).is_empty());
    }
}
