//! Chooses the runs of small ledgers that are merged.
//!
//! No ledger is more than a quarter of its run, so a byte is rewritten at most once each time that its ledger grows fourfold.

use std::ops::Range;

use tidemill_types::meta::MAX_BATCH;

/// A run that can still grow is merged once it has this many ledgers.
const MIN_RUN: usize = 32;
/// A run has at least this many times the bytes of its largest ledger.
const MIN_GROWTH: u64 = 4;

/// A closed ledger that may be merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The offsets that it covers.
    pub records: u64,
    /// The bytes of its entries.
    pub bytes: u64,
    /// The append times of its first and last entry, in ms. `None` if they do not count.
    pub times_ms: Option<(i64, i64)>,
}

/// The limits of a merged ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Its size.
    pub bytes: u64,
    /// The time between its first and last entry, in ms.
    pub span_ms: u64,
}

/// The runs to merge, in order. `None` in `ledgers` is one that must stay as it is.
#[must_use]
pub fn runs(ledgers: &[Option<Candidate>], limits: Limits) -> Vec<Range<usize>> {
    let (mut found, mut start) = (Vec::new(), 0);
    while start < ledgers.len() {
        match longest_run(&ledgers[start..], limits) {
            0 => start += 1,
            len => {
                found.push(start..start + len);
                start += len;
            }
        }
    }
    found
}

/// How many ledgers at the front are worth merging.
fn longest_run(ledgers: &[Option<Candidate>], limits: Limits) -> usize {
    let (mut records, mut bytes, mut largest, mut first_ms) = (0, 0, 0, None);
    let (mut best, mut is_worthwhile) = (0, false);
    for (count, ledger) in ledgers.iter().enumerate() {
        let fitting = ledger.filter(|ledger| {
            let span_ms = ledger.times_ms.map_or(0, |(first, last)| last.abs_diff(first_ms.unwrap_or(first)));
            count < MAX_BATCH && bytes + ledger.bytes <= limits.bytes && span_ms <= limits.span_ms
        });
        let Some(ledger) = fitting else {
            // The run cannot grow, so waiting would not make it longer.
            return if is_worthwhile { count } else { best };
        };
        records += ledger.records;
        bytes += ledger.bytes;
        largest = ledger.bytes.max(largest);
        first_ms = first_ms.or(ledger.times_ms.map(|(first, _)| first));
        is_worthwhile = count > 0 && records > 0 && largest.saturating_mul(MIN_GROWTH) <= bytes;
        if is_worthwhile && count + 1 >= MIN_RUN {
            best = count + 1;
        }
    }
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    const WIDE: Limits = Limits { bytes: 1 << 30, span_ms: u64::MAX };
    const SMALL: Candidate = Candidate { records: 1, bytes: 100, times_ms: None };

    fn bounds(ledgers: &[Option<Candidate>], limits: Limits) -> Vec<(usize, usize)> {
        runs(ledgers, limits).into_iter().map(|run| (run.start, run.end)).collect()
    }

    #[test]
    fn a_large_ledger_is_not_rewritten_for_small_ones() {
        let mut ledgers = vec![Some(SMALL); 41];
        ledgers[0] = Some(Candidate { bytes: 1 << 20, ..SMALL });
        assert_eq!(bounds(&ledgers, WIDE), [(1, 41)]);
        assert!(runs(&ledgers[..32], WIDE).is_empty(), "the run can still grow");
        ledgers.reverse();
        assert_eq!(bounds(&ledgers, WIDE), [(0, 40)]);
    }

    #[test]
    fn a_run_ends_at_a_fixed_ledger_and_at_each_limit() {
        let mut ledgers: Vec<_> =
            (0..12).map(|n| Some(Candidate { times_ms: Some((n, n + 1)), ..SMALL })).collect();
        assert_eq!(bounds(&ledgers, Limits { bytes: 500, ..WIDE }), [(0, 5), (5, 10)]);
        assert_eq!(bounds(&ledgers, Limits { span_ms: 4, ..WIDE }), [(0, 4), (4, 8)]);
        assert!(runs(&ledgers, Limits { bytes: 399, ..WIDE }).is_empty());
        ledgers[6] = None;
        assert_eq!(bounds(&ledgers, WIDE), [(0, 6)]);
        assert_eq!(bounds(&vec![Some(SMALL); MAX_BATCH + 1], WIDE), [(0, MAX_BATCH)]);
        assert!(runs(&[Some(Candidate { records: 0, ..SMALL }); 40], WIDE).is_empty());
    }

    #[test]
    fn a_ledger_every_quarter_of_an_hour_keeps_the_chain_short_for_three_years() {
        const LEDGERS: u64 = 3 * 365 * 96;
        let (mut chain, mut rewritten, mut longest) = (Vec::new(), 0, 0);
        for _ in 0..LEDGERS / 16 {
            chain.extend([Some(SMALL); 16]);
            longest = chain.len().max(longest);
            for run in runs(&chain, WIDE).into_iter().rev() {
                let bytes: u64 = chain[run.clone()].iter().flatten().map(|ledger| ledger.bytes).sum();
                rewritten += bytes;
                chain.splice(run, [Some(Candidate { bytes, ..SMALL })]);
            }
        }
        assert!(longest < 100, "{longest} ledgers");
        assert!(rewritten <= 8 * LEDGERS * SMALL.bytes, "{rewritten} bytes");
    }
}
