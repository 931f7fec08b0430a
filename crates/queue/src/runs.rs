//! Ascending offsets as runs.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::FormatError;

/// Ascending offsets. Each pair is the distance from the end of the previous run, or from 0, and a length.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Runs(Vec<(u64, u64)>);

impl Runs {
    /// Takes offsets from `ascending` until it ends or there are `max_runs` runs.
    pub fn take(ascending: &mut impl Iterator<Item = u64>, max_runs: usize) -> Self {
        let (mut runs, mut end) = (Vec::<(u64, u64)>::new(), 0);
        while runs.len() < max_runs
            && let Some(offset) = ascending.next()
        {
            match runs.last_mut() {
                Some((_, len)) if offset == end => *len += 1,
                _ => runs.push((offset - end, 1)),
            }
            end = offset + 1;
        }
        Self(runs)
    }

    /// From ranges in order of their starts. Those that touch or overlap are merged.
    pub fn from_ranges(ranges: impl IntoIterator<Item = Range<u64>>) -> Self {
        let (mut runs, mut end) = (Vec::<(u64, u64)>::new(), 0);
        for range in ranges.into_iter().filter(|range| !range.is_empty()) {
            match runs.last_mut() {
                Some((_, len)) if range.start <= end => *len += range.end.saturating_sub(end),
                _ => runs.push((range.start - end, range.end - range.start)),
            }
            end = end.max(range.end);
        }
        Self(runs)
    }

    /// The offsets within `bounds`.
    #[must_use]
    pub fn within(&self, bounds: Range<u64>) -> Self {
        Self::from_ranges(self.ranges().map(|run| run.start.max(bounds.start)..run.end.min(bounds.end)))
    }

    /// The number of runs and each pair, as unsigned varints.
    ///
    /// # Errors
    /// None in practice.
    pub fn encode(&self) -> Result<Vec<u8>, FormatError> {
        Ok(postcard::to_vec(self)?)
    }

    /// The inverse of [`Self::encode`]. `None` if the bytes are malformed, or have more than `max_runs` runs.
    #[must_use]
    pub fn decode(bytes: &[u8], max_runs: usize) -> Option<Self> {
        let (count, _) = postcard::take_from_bytes::<usize>(bytes).ok()?;
        (count <= max_runs).then(|| postcard::from_bytes(bytes).ok()).flatten()
    }

    /// All of `ascending`, in parts of at most `max_runs` runs.
    pub(crate) fn split(
        mut ascending: impl Iterator<Item = u64>,
        max_runs: usize,
    ) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || Some(Self::take(&mut ascending, max_runs)).filter(|runs| !runs.is_empty()))
    }

    /// The runs in order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().scan(0u64, |end, (gap, len)| {
            let start = end.saturating_add(*gap);
            *end = start.saturating_add(*len);
            Some(start..*end)
        })
    }

    /// The number of runs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no offsets.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_cover_all_offsets() {
        let offsets = [0, 1, 2, 5, 6, 9, 10, 11, 40];
        let parts: Vec<Runs> = Runs::split(offsets.into_iter(), 2).collect();
        assert!(parts.len() > 1 && parts.iter().all(|part| part.len() <= 2));
        assert_eq!(parts.iter().flat_map(Runs::ranges).flatten().collect::<Vec<_>>(), offsets);
    }
}
