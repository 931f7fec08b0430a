//! What failed steps said, shown again before the closing table: thousands of lines lie between a failed test and the end of a run.

use std::collections::VecDeque;
use std::fmt;

/// Lines kept of one failed test from its start (the message of its panic), and as many more from its end.
const OF_A_TEST: usize = 12;
/// Lines kept of the end of a step whose tests nobody counts one by one.
const OF_A_STEP: usize = 25;
/// Characters shown of one line.
const WIDTH: usize = 400;
/// Tests whose output is shown.
const TESTS: usize = 10;

/// Gathers, line by line, what explains a failure of one step.
#[derive(Default)]
pub(super) struct Failures {
    /// The last lines of all, for a step that is one test.
    last: VecDeque<String>,
    /// The last line that begins with `error`. Errors come by a pipe of their own, and may overtake all of `last`.
    error: Option<String>,
    tests: Vec<Excerpt>,
    /// Whether the lines that come belong to the last of `tests`.
    inside: bool,
}

/// The output of one failed test: its beginning and its end.
struct Excerpt {
    name: String,
    first: Vec<String>,
    last: VecDeque<String>,
    left_out: usize,
}

impl Failures {
    /// Takes the next line of the step's output.
    pub(super) fn take(&mut self, line: &str) {
        let line = line.trim_end();
        push(&mut self.last, line, OF_A_STEP);
        if line.starts_with("error") {
            self.error = Some(cut(line));
        }
        // The test harness closes with the output of each failed test, in which a second `failures:` begins the list of their names.
        let begins = line.strip_prefix("---- ").and_then(|rest| rest.strip_suffix(" ----"));
        if let Some(name) = begins {
            self.inside = true;
            let name = name.strip_suffix(" stdout").unwrap_or(name).to_owned();
            self.tests.push(Excerpt { name, first: Vec::new(), last: VecDeque::new(), left_out: 0 });
        } else if line == "failures:" || line.starts_with("test result: ") || is_backtrace(line) {
            // The message stands in front of a backtrace, and the whole of it in the log.
            self.inside = false;
        } else if !line.is_empty()
            && let Some(test) = self.tests.last_mut().filter(|_| self.inside)
        {
            test.take(line);
        }
    }

    /// One line for each failed test that is shown: its name and the beginning of what it said. Without any, the step's error.
    pub(super) fn headlines(&self) -> impl Iterator<Item = String> {
        let error = self.error.clone().filter(|_| !self.names_tests());
        let tests = self.tests.iter().take(TESTS).map(|test| {
            let said = test.first.iter().take(2).map(|line| line.trim()).collect::<Vec<_>>().join(" ");
            format!("{}: {said}", test.name).chars().take(WIDTH / 2).collect()
        });
        tests.chain(error)
    }

    /// Whether single tests were seen to fail.
    pub(super) fn names_tests(&self) -> bool {
        !self.tests.is_empty()
    }
}

impl Excerpt {
    fn take(&mut self, line: &str) {
        if self.first.len() < OF_A_TEST {
            self.first.push(cut(line));
        } else if push(&mut self.last, line, OF_A_TEST) {
            self.left_out += 1;
        }
    }
}

fn is_backtrace(line: &str) -> bool {
    line.eq_ignore_ascii_case("stack backtrace:")
}

/// Appends a line and drops the first one when there are more than `most`; says whether it did.
fn push(lines: &mut VecDeque<String>, line: &str, most: usize) -> bool {
    lines.push_back(cut(line));
    let full = lines.len() > most;
    if full {
        lines.pop_front();
    }
    full
}

fn cut(line: &str) -> String {
    line.chars().take(WIDTH).collect()
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.names_tests() {
            return self.last.iter().try_for_each(|line| writeln!(f, "  {line}"));
        }
        for test in self.tests.iter().take(TESTS) {
            writeln!(f, "  {}", test.name)?;
            test.first.iter().try_for_each(|line| writeln!(f, "    {line}"))?;
            if test.left_out > 0 {
                writeln!(f, "    ({} lines left out)", test.left_out)?;
            }
            test.last.iter().try_for_each(|line| writeln!(f, "    {line}"))?;
        }
        match self.tests.len().saturating_sub(TESTS) {
            0 => Ok(()),
            more => writeln!(f, "  and {more} more"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(lines: impl IntoIterator<Item = String>) -> String {
        let mut failures = Failures::default();
        lines.into_iter().for_each(|line| failures.take(&line));
        failures.to_string()
    }

    #[test]
    fn a_failed_test_is_shown_with_the_beginning_and_the_end_of_its_output() {
        let mut lines =
            vec!["test one ... ok".to_owned(), "failures:".into(), "---- two stdout ----\n".into()];
        lines.extend((0..100).map(|n| format!("said {n}")));
        lines.extend(
            ["", "failures:", "    two", "test result: FAILED. 1 passed; 1 failed", "after"]
                .map(String::from),
        );
        let text = shown(lines);
        assert!(text.starts_with("  two\n    said 0\n"), "{text}");
        assert!(text.contains("(76 lines left out)") && text.ends_with("said 99\n"), "{text}");
        let text = shown(["---- three stdout ----", "why", "stack backtrace:", "0: where"].map(String::from));
        assert_eq!(text, "  three\n    why\n");
    }

    #[test]
    fn a_step_without_counted_tests_shows_its_last_lines() {
        let text = shown((0..100).map(|n| format!("line {n}")));
        assert_eq!(text.lines().count(), OF_A_STEP);
        assert!(text.ends_with("  line 99\n"));
    }

    #[test]
    fn many_failures_are_counted_and_not_all_shown() {
        let text = shown((0..TESTS + 3).map(|n| format!("---- test_{n} stdout ----")));
        assert!(text.contains("test_9\n") && !text.contains("test_10"), "{text}");
        assert!(text.ends_with("and 3 more\n"));
    }
}
