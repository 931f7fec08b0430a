//! What was done, how long it took, what was seen.

use std::fmt;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use serde::Deserialize;

/// The report of a run.
#[derive(Default)]
pub(super) struct Report {
    steps: Vec<(String, Duration, bool)>,
    seen: Vec<Line>,
    failed: Vec<String>,
}

/// What a test wrote down.
#[derive(Deserialize)]
struct Line {
    test: String,
    text: String,
    /// How long the test had been at work, s.
    took: f64,
}

impl Report {
    /// Does one step and notes how long it took.
    pub(super) fn step<T>(
        &mut self,
        name: &str,
        work: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        println!("== {name}");
        let started = Instant::now();
        let done = work();
        self.steps.push((name.to_owned(), started.elapsed(), done.is_ok()));
        done.with_context(|| name.to_owned())
    }

    /// Notes the tests that failed.
    pub(super) fn failed(&mut self, tests: Vec<String>) {
        self.failed = tests;
    }

    /// Takes in what the tests wrote down: one JSON object per line. Without a file they wrote nothing.
    pub(super) fn seen(&mut self, lines: &Path) -> anyhow::Result<()> {
        if !lines.exists() {
            return Ok(());
        }
        for line in fs::read_to_string(lines)?.lines() {
            self.seen
                .push(serde_json::from_str(line).with_context(|| format!("line {line:?} of the report"))?);
        }
        // They ran side by side.
        self.seen.sort_by(|a, b| a.test.cmp(&b.test));
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nSteps")?;
        for (name, took, done) in &self.steps {
            let failed = if *done { "" } else { "  FAILED" };
            writeln!(f, "  {:>7.1} s  {name}{failed}", took.as_secs_f64())?;
        }
        if !self.seen.is_empty() {
            writeln!(f, "Test results and durations")?;
        }
        for lines in self.seen.chunk_by(|a, b| a.test == b.test) {
            let (Some(first), Some(last)) = (lines.first(), lines.last()) else { continue };
            writeln!(f, "  {:>7.1} s  {}", last.took, first.test)?;
            for line in lines {
                writeln!(f, "             {}", line.text)?;
            }
        }
        if !self.failed.is_empty() {
            writeln!(f, "What failed")?;
        }
        for test in &self.failed {
            writeln!(f, "             {test}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_and_what_was_seen_are_shown() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("lines");
        let line = |test: &str, text: &str, took: u8| {
            format!("{{\"test\":\"{test}\",\"text\":\"{text}\",\"took\":{took}}}\n")
        };
        fs::write(&file, line("a", "1", 2) + &line("b", "3", 7) + &line("a", "2", 3)).unwrap();
        let mut report = Report::default();
        report.step("good", || Ok(())).unwrap();
        assert!(report.step("bad", || -> anyhow::Result<()> { anyhow::bail!("why") }).is_err());
        report.seen(&file).unwrap();
        report.failed(vec!["c::d".to_owned()]);
        let shown = report.to_string();
        assert!(shown.contains("s  good\n") && shown.contains("s  bad  FAILED\n"), "{shown}");
        let seen = shown.split_once("Test results and durations\n").unwrap().1;
        let seen: Vec<&str> = seen.lines().map(str::trim).collect();
        assert_eq!(seen, ["3.0 s  a", "1", "2", "7.0 s  b", "3", "What failed", "c::d"]);
    }
}
