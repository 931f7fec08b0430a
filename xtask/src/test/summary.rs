//! The outcome of each step, and the report at the end of a run.

use std::fmt;
use std::time::Duration;

use super::needs::Need;
use super::output::{Output, Totals};

/// Most failed tests that are named per step.
const NAMED_TESTS: usize = 30;

/// The result of one step.
pub(super) struct Outcome {
    pub(super) step: &'static str,
    /// A step that does not report single tests counts as one test.
    pub(super) totals: Totals,
    pub(super) took: Duration,
    /// The CPU time of the step's commands and of the processes that they waited for.
    pub(super) cpu: Duration,
    output: Output,
    error: Option<String>,
    /// The prerequisites whose absence made the step skip.
    missing: Vec<&'static Need>,
}

impl Outcome {
    pub(super) fn new(step: &'static str) -> Self {
        let (totals, took, cpu, output) = Default::default();
        Self { step, totals, took, cpu, output, error: None, missing: Vec::new() }
    }

    pub(super) fn finished(
        step: &'static str,
        took: Duration,
        output: Output,
        result: anyhow::Result<()>,
    ) -> Self {
        let error = result.err().map(|error| format!("{error:#}"));
        let mut totals = output.totals;
        if error.is_some() {
            totals.failed = totals.failed.max(1);
        } else if totals == Totals::default() {
            totals.passed = 1;
        }
        Self { totals, took, output, error, ..Self::new(step) }
    }

    /// A step that could not run because `dependency` failed.
    pub(super) fn blocked(step: &'static str, dependency: &str) -> Self {
        Self::not_run(step, format!("not run because `{dependency}` failed"))
    }

    /// A step whose prerequisites are missing. In CI that is a failure.
    pub(super) fn skipped(step: &'static str, missing: Vec<&'static Need>, in_ci: bool) -> Self {
        let outcome = if in_ci {
            Self::not_run(step, "CI=true allows no skipped step".to_owned())
        } else {
            Self::new(step)
        };
        Self { missing, ..outcome }
    }

    fn not_run(step: &'static str, error: String) -> Self {
        Self { totals: Totals { passed: 0, failed: 1 }, error: Some(error), ..Self::new(step) }
    }

    pub(super) fn failed(&self) -> bool {
        self.totals.failed > 0
    }
}

/// The report. Its last line is `N passed, N failed`, which CI reads.
pub(super) struct Summary {
    outcomes: Vec<Outcome>,
    /// Printed before the last line.
    pub(super) note: Option<String>,
}

impl Summary {
    pub(super) fn new(outcomes: Vec<Outcome>) -> Self {
        Self { outcomes, note: None }
    }

    /// Whether something ran and nothing failed.
    pub(super) fn passed(&self) -> bool {
        self.outcomes.iter().any(|outcome| outcome.totals.passed > 0)
            && !self.outcomes.iter().any(Outcome::failed)
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed = || self.outcomes.iter().filter(|outcome| outcome.failed());
        for outcome in failed().filter(|outcome| !outcome.took.is_zero()) {
            write!(f, "\n== from the output of {}\n{}", outcome.step, outcome.output)?;
        }
        writeln!(f, "\n{:<16} {:>7} {:>7} {:>8} {:>8}", "step", "passed", "failed", "seconds", "CPU")?;
        for Outcome { step, totals: Totals { passed, failed }, took, cpu, missing, .. } in &self.outcomes {
            let (took, cpu) = (took.as_secs_f64(), cpu.as_secs_f64());
            let skipped = if missing.is_empty() { "" } else { "  skipped" };
            writeln!(f, "{step:<16} {passed:>7} {failed:>7} {took:>8.1} {cpu:>8.1}{skipped}")?;
        }
        writeln!(f)?;
        for Outcome { step, missing, .. } in &self.outcomes {
            missing.iter().try_for_each(|need| writeln!(f, "SKIPPED {step}: {need}"))?;
        }
        for Outcome { step, output, error, .. } in failed() {
            let tests = output.failed_tests.iter().take(NAMED_TESTS);
            let error = error.iter().filter(|_| output.failed_tests.is_empty());
            tests.chain(error).try_for_each(|what| writeln!(f, "FAILED {step}: {what}"))?;
            // CI may keep only the last lines of the report.
            output.first_errors().try_for_each(|line| writeln!(f, "  {line}"))?;
        }
        if let Some(note) = &self.note {
            writeln!(f, "{note}\n")?;
        }
        let sum = |count: fn(&Totals) -> u64| {
            self.outcomes.iter().map(|outcome| count(&outcome.totals)).sum::<u64>()
        };
        writeln!(f, "{} passed, {} failed", sum(|totals| totals.passed), sum(|totals| totals.failed))
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::super::needs::VALGRIND;
    use super::*;

    fn finished(step: &'static str, text: &str, result: anyhow::Result<()>) -> Outcome {
        let mut output = Output::default();
        text.lines().for_each(|line| output.read(line));
        Outcome::finished(step, Duration::from_millis(1500), output, result)
    }

    #[test]
    fn the_report_ends_with_the_failed_tests_and_the_totals() {
        let summary = Summary::new(vec![
            finished("lint", "", Ok(())),
            finished(
                "unit",
                "test a ... FAILED\ntest result: FAILED. 4 passed; 1 failed;",
                Err(anyhow!("exit 101")),
            ),
            finished("crash", "test result: ok. 2 passed; 0 failed;", Err(anyhow!("exit 1"))),
        ]);
        let report = summary.to_string();
        assert!(report.ends_with("FAILED unit: a\nFAILED crash: exit 1\n7 passed, 2 failed\n"), "{report}");
        assert!(report.contains(" 1.5      0.0\n") && !summary.passed(), "{report}");
    }

    #[test]
    fn a_skipped_step_names_its_command_and_fails_only_in_ci() {
        for (in_ci, last) in [(false, "1 passed, 0 failed\n"), (true, "1 passed, 1 failed\n")] {
            let skipped = Outcome::skipped("instructions", vec![&VALGRIND], in_ci);
            let summary = Summary::new(vec![finished("lint", "", Ok(())), skipped]);
            let report = summary.to_string();
            assert!(report.contains(VALGRIND.command) && report.ends_with(last), "{report}");
            assert_eq!(summary.passed(), !in_ci);
        }
    }

    #[test]
    fn a_run_in_which_nothing_ran_does_not_pass() {
        assert!(!Summary::new(vec![Outcome::skipped("instructions", vec![&VALGRIND], false)]).passed());
    }
}
