//! The results of a run.

/// Results as Markdown. Each line is also printed at once.
#[derive(Default)]
pub(super) struct Table(pub(super) String);

impl Table {
    pub(super) fn line(&mut self, line: &str) {
        println!("{line}");
        self.0.extend([line, "\n"]);
    }

    pub(super) fn row(&mut self, step: &str, figure: &str, value: f64) {
        self.line(&format!("| {step} | {figure} | {value:.2} |"));
    }
}
