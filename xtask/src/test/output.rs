//! What the summary needs from a step's output: test counts, the names of failed tests, and the lines that explain them.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

/// Most lines kept of errors and panics.
const ERROR_LINES: usize = 60;
/// Lines kept from the start of each error or panic.
const LINES_PER_ERROR: usize = 4;
/// Lines kept from the end of the output.
const LAST_LINES: usize = 20;
/// Most characters kept of a line.
const WIDTH: usize = 400;

/// Test counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) passed: u64,
    pub(super) failed: u64,
}

/// Collects from the output of nextest, of Rust's test harness, or of any other program.
#[derive(Default)]
pub(super) struct Output {
    pub(super) totals: Totals,
    pub(super) failed_tests: BTreeSet<String>,
    errors: Vec<String>,
    /// How many more lines belong to the current error.
    rest_of_error: usize,
    last: VecDeque<String>,
}

impl Output {
    /// The start of the first two errors.
    pub(super) fn first_errors(&self) -> impl Iterator<Item = &String> {
        self.errors.iter().take(2 * LINES_PER_ERROR)
    }

    /// Reads the next line.
    pub(super) fn read(&mut self, line: &str) {
        let line: String = line.trim_end().chars().take(WIDTH).collect();
        let text = line.trim_start();
        // nextest indents the harness output of a failed test, so that it is not counted twice.
        if let Some(totals) = harness_totals(&line).or_else(|| nextest_totals(text)) {
            self.totals.passed += totals.passed;
            self.totals.failed += totals.failed;
        }
        self.failed_tests.extend(failed_test(text).map(str::to_owned));
        if ["error", "Error: "].iter().any(|start| text.starts_with(start)) || text.contains(" panicked at ")
        {
            self.rest_of_error = LINES_PER_ERROR;
        }
        if text.is_empty() {
            return;
        }
        if self.rest_of_error > 0 && self.errors.len() < ERROR_LINES {
            self.rest_of_error -= 1;
            self.errors.push(line.clone());
        }
        if self.last.len() == LAST_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line);
    }
}

/// The first errors, then the last lines.
impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let earlier = self.errors.iter().filter(|line| !self.last.contains(line));
        earlier.chain(&self.last).try_for_each(|line| writeln!(f, "  {line}"))
    }
}

/// The number before the first `word`.
fn count(line: &str, word: &str) -> Option<u64> {
    line.split_once(word)?.0.split_whitespace().next_back()?.parse().ok()
}

/// Reads `test result: ok. 3 passed; 0 failed; ...`.
fn harness_totals(line: &str) -> Option<Totals> {
    let line = line.strip_prefix("test result: ")?;
    Some(Totals { passed: count(line, " passed")?, failed: count(line, " failed")? })
}

/// Reads `Summary [ 1.2s] 5 tests run: 3 passed (1 slow), 1 failed, 1 timed out, 2 skipped`.
fn nextest_totals(line: &str) -> Option<Totals> {
    let line = line.strip_prefix("Summary [")?;
    let failed = [" failed", " exec failed", " timed out"]
        .iter()
        .map(|word| line.split(',').filter_map(|part| count(part, word)).sum::<u64>());
    Some(Totals { passed: count(line, " passed")?, failed: failed.sum() })
}

/// Reads `test NAME ... FAILED` and `FAIL [ 0.1s] (1/3) BINARY NAME`.
fn failed_test(line: &str) -> Option<&str> {
    if let Some(rest) = line.strip_prefix("test ") {
        return rest.strip_suffix(" ... FAILED");
    }
    let (status, rest) = line.split_once(" [")?;
    let failed =
        ["FAIL", "XFAIL", "FAIL + LEAK", "TIMEOUT", "ABORT"].contains(&status) || status.starts_with("SIG");
    rest.split_whitespace().next_back().filter(|_| failed && rest.contains("s] "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Output {
        let mut output = Output::default();
        text.lines().for_each(|line| output.read(line));
        output
    }

    #[test]
    fn the_output_of_the_test_harness_is_counted() {
        let output = read(
            "test a::b ... ok\ntest a::c ... FAILED\n\
             test result: FAILED. 1 passed; 1 failed; 3 ignored; 0 measured; 0 filtered out\n\
             test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out",
        );
        assert_eq!(output.totals, Totals { passed: 13, failed: 1 });
        assert_eq!(Vec::from_iter(output.failed_tests), ["a::c"]);
    }

    #[test]
    fn the_output_of_nextest_is_counted_once() {
        // nextest repeats what the harness of a failed test printed, indented.
        let output = read(
            "        FAIL [   0.010s] (2/5) tidemill-types a::c\n\
             \x20   test a::c ... FAILED\n\
             \x20   test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 7 filtered out\n\
             \x20       SLOW [> 60.000s] (───) tidemill-e2e::e2e slow\n\
             \x20    Summary [  61.2s] 5 tests run: 3 passed (1 slow), 1 failed, 1 timed out, 2 skipped\n\
             \x20    TIMEOUT [ 900.000s] (5/5) tidemill-e2e::e2e hangs",
        );
        assert_eq!(output.totals, Totals { passed: 3, failed: 2 });
        assert_eq!(Vec::from_iter(output.failed_tests), ["a::c", "hangs"]);
    }

    #[test]
    fn an_early_panic_is_shown_before_the_last_lines() {
        let noise: String = (0..100).map(|n| format!("line {n}\n")).collect();
        let shown = read(&format!("thread 'a' panicked at a.rs:1:\nthe reason\n{noise}")).to_string();
        assert!(shown.starts_with("  thread 'a' panicked at a.rs:1:\n  the reason\n"), "{shown}");
        assert!(shown.ends_with("  line 99\n"), "{shown}");
        assert_eq!(shown.lines().count(), LINES_PER_ERROR + LAST_LINES);
    }
}
