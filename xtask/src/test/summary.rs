//! The table at the end of a run, and its closing line.

use std::fmt;

use super::run::Outcome;
use super::totals::Totals;

/// The outcomes of the steps that ran.
#[derive(Default)]
pub(super) struct Summary {
    steps: Vec<(&'static str, Outcome)>,
}

impl Summary {
    pub(super) fn add(&mut self, name: &'static str, outcome: Outcome) {
        self.steps.push((name, outcome));
    }

    /// Whether something ran and nothing failed.
    pub(super) fn passed(&self) -> bool {
        !self.steps.is_empty() && self.steps.iter().all(|(_, outcome)| outcome.passed())
    }
}

/// The last line is `N passed, N failed`, summed over the steps: continuous integration reads it.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sum = Totals::default();
        let failed = || self.steps.iter().filter(|(_, outcome)| !outcome.passed());
        for (name, outcome) in failed() {
            write!(f, "\n{name} failed\n{}", outcome.failures)?;
        }
        // Once more and short, for whoever sees only the last lines.
        for (name, outcome) in failed() {
            outcome.failures.headlines().try_for_each(|line| write!(f, "\nFAILED {name} {line}"))?;
        }
        writeln!(f, "\n{:<16} {:>7} {:>7} {:>7} {:>9}", "step", "passed", "failed", "ignored", "seconds")?;
        for (name, outcome) in &self.steps {
            let Totals { passed, failed, ignored } = outcome.totals;
            let seconds = outcome.took.as_secs_f64();
            write!(f, "{name:<16} {passed:>7} {failed:>7} {ignored:>7} {seconds:>9.1}")?;
            match &outcome.why {
                Some(why) => writeln!(f, "  {why}")?,
                None => writeln!(f)?,
            }
            sum += outcome.totals;
        }
        writeln!(f, "\n{} passed, {} failed", sum.passed, sum.failed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::failures::Failures;
    use super::*;

    fn outcome(passed: u64, failed: u64) -> Outcome {
        Outcome {
            totals: Totals { passed, failed, ignored: 0 },
            took: Duration::from_millis(1500),
            why: None,
            failures: Failures::default(),
        }
    }

    #[test]
    fn the_closing_line_sums_over_the_steps() {
        let mut summary = Summary::default();
        summary.add("one", outcome(3, 0));
        assert!(summary.passed());
        summary.add("two", outcome(4, 1));
        assert!(!summary.passed());
        assert_eq!(summary.to_string().lines().last(), Some("7 passed, 1 failed"));
    }

    #[test]
    fn a_failed_test_is_named_right_above_the_table() {
        let mut failed = outcome(0, 1);
        ["---- two stdout ----", "why", "and where", "a log"].iter().for_each(|l| failed.failures.take(l));
        let mut summary = Summary::default();
        summary.add("one", failed);
        assert!(summary.to_string().contains("\nFAILED one two: why and where\nstep "), "{summary}");
    }

    #[test]
    fn the_error_of_a_step_whose_tests_passed_stands_right_above_the_table() {
        let mut summary = Summary::default();
        for (name, failed) in [("one", 1), ("two", 0)] {
            let mut step = outcome(3, failed);
            step.failures.take("error: no end");
            (0..100).for_each(|_| step.failures.take("a report"));
            summary.add(name, step);
        }
        assert!(summary.to_string().contains("\nFAILED one error: no end\nstep "), "{summary}");
    }

    #[test]
    fn nothing_run_is_not_a_success() {
        assert!(!Summary::default().passed());
    }
}
