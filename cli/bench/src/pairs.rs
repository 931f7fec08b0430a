//! Two things that are compared are measured in turn, again and again: what else changes on a machine meets both.

use serde_json::{Value, json};

/// With and without, pair by pair: 1 = no difference.
#[derive(Clone, Debug, Default)]
pub(super) struct Ratios(Vec<f64>);

impl Ratios {
    /// One pair; a side without a figure makes none.
    pub(super) fn push(&mut self, with: f64, without: f64) {
        if with > 0.0 && without > 0.0 {
            self.0.push(with / without);
        }
    }

    /// The middle one.
    pub(super) fn median(&self) -> Option<f64> {
        median(self.0.clone())
    }

    /// Where the median of very many pairs lies in 19 of 20 cases, whatever their distribution; of less than six pairs the lowest and
    /// the highest.
    pub(super) fn range(&self) -> Option<(f64, f64)> {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        // Of n pairs fewer than k lie below the median with the chance of fewer than k heads in n throws.
        let n = sorted.len();
        let (mut chance, mut below, mut cut) = (0.5f64.powi(i32::try_from(n).ok()?), 0.0, 0);
        while cut < n / 2 {
            below += chance;
            if below > 0.025 {
                break;
            }
            chance *= (n - cut) as f64 / (cut + 1) as f64;
            cut += 1;
        }
        let cut = cut.saturating_sub(1);
        Some((*sorted.get(cut)?, *sorted.get(n - 1 - cut)?))
    }

    /// For a report.
    pub(super) fn json(&self) -> Value {
        let (low, high) = self.range().unzip();
        json!({ "median": self.median(), "low": low, "high": high, "pairs": self.0 })
    }
}

/// The middle one of these.
pub(super) fn median(mut of: Vec<f64>) -> Option<f64> {
    of.sort_by(f64::total_cmp);
    let n = of.len();
    Some(f64::midpoint(*of.get(n / 2)?, *of.get(n.checked_sub(1)? / 2)?))
}

/// A ratio of a report in per cent of change, with its range.
pub(super) fn change(ratio: &Value) -> String {
    let percent =
        |v: &Value| v.as_f64().map_or_else(|| "?".to_owned(), |r| format!("{:+.1} %", (r - 1.0) * 1e2));
    format!("{} ({} to {})", percent(&ratio["median"]), percent(&ratio["low"]), percent(&ratio["high"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: impl IntoIterator<Item = u32>) -> Ratios {
        let mut all = Ratios::default();
        pairs.into_iter().for_each(|n| all.push(f64::from(n), 1.0));
        all
    }

    #[test]
    fn the_middle_and_how_sure_it_is() {
        assert_eq!((of([]).median(), of([]).range()), (None, None));
        assert_eq!((of([7]).median(), of([7]).range()), (Some(7.0), Some((7.0, 7.0))));
        assert_eq!((of([9, 1, 2, 4]).median(), of([9, 1, 2, 4]).range()), (Some(3.0), Some((1.0, 9.0))));
        // The tables of the sign test: the 1st of 6, the 2nd of 10, the 3rd of 12, the 6th of 20.
        for (n, at) in [(6, 1), (10, 2), (12, 3), (20, 6)] {
            let want = (f64::from(at), f64::from(n + 1 - at));
            assert_eq!(of((1..=n).rev()).range(), Some(want), "{n}");
        }
    }

    #[test]
    fn a_side_without_a_figure_is_no_pair() {
        let mut r = Ratios::default();
        r.push(1.0, 0.0);
        r.push(0.0, 1.0);
        assert_eq!(r.median(), None);
        assert_eq!(change(&r.json()), "? (? to ?)");
        r.push(103.0, 100.0);
        assert_eq!(change(&r.json()), "+3.0 % (+3.0 % to +3.0 %)");
    }
}
