//! The figures of one section, round by round, and their table.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};

use crate::outcome::median;

/// The titles of columns.
pub(super) const OURS: &str = "Tidemill";
pub(super) const BASELINE: &str = "Baseline";
pub(super) const KAFKA: &str = "Kafka";
pub(super) const SYNCING_KAFKA: &str = "Kafka that syncs";
/// The names of the figures that the summary compares.
pub(super) const RATE: &str = "records/s";
pub(super) const CPU: &str = "server CPU";

/// A section stops at this many failures, because each can take minutes.
const MAX_FAILURES: usize = 10;

/// What one load showed: names with their units, and values.
pub(super) type Figures = Vec<(&'static str, f64)>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Sheet {
    /// The build and the machine.
    setup: String,
    /// The timing and the selection of loads, which can differ between the sections of a page.
    #[serde(default)]
    pub(super) options: String,
    /// Where it is saved after every load, so that an interrupted section keeps its figures.
    #[serde(skip)]
    file: Option<PathBuf>,
    #[serde(default)]
    is_unfinished: bool,
    cells: Vec<Cell>,
    #[serde(default)]
    notes: Vec<String>,
    failures: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Cell {
    row: String,
    column: String,
    rounds: Vec<f64>,
}

impl Sheet {
    pub(super) fn new(setup: &str) -> Self {
        Self { setup: setup.to_owned(), ..Self::default() }
    }

    /// An empty sheet that replaces the section's saved one.
    pub(super) fn begin(dir: &Path, name: &str, setup: &str, options: &str) -> anyhow::Result<Self> {
        let file = Some(dir.join(format!("{name}.json")));
        let sheet = Self { options: options.to_owned(), file, is_unfinished: true, ..Self::new(setup) };
        sheet.save()?;
        Ok(sheet)
    }

    /// Takes over what another process has saved in its file.
    pub(super) fn reload(&mut self) -> anyhow::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        *self = Self { file: Some(file.clone()), ..Self::parse(&fs::read_to_string(file)?, file)? };
        Ok(())
    }

    fn parse(text: &str, file: &Path) -> anyhow::Result<Self> {
        serde_json::from_str(text).with_context(|| format!("cannot read {}", file.display()))
    }

    /// Saves it with the section's result.
    pub(super) fn finish(&mut self, result: anyhow::Result<()>) -> anyhow::Result<()> {
        if let Err(error) = result {
            self.fail(format!("{error:#}"));
        }
        self.is_unfinished = false;
        self.save()
    }

    pub(super) fn has_succeeded(&self) -> bool {
        !self.is_unfinished && self.failures.is_empty()
    }

    /// `None` if the section has not been measured with this setup.
    pub(super) fn load(dir: &Path, name: &str, setup: &str) -> anyhow::Result<Option<Self>> {
        let file = dir.join(format!("{name}.json"));
        let text = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        let sheet = Self::parse(&text, &file)?;
        Ok((sheet.setup == setup).then_some(sheet))
    }

    fn save(&self) -> anyhow::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let text = serde_json::to_string_pretty(self)?;
        fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
    }

    fn fail(&mut self, why: String) {
        eprintln!("  failed: {why}");
        self.failures.push(why);
    }

    /// Adds an item to the list below the table.
    pub(super) fn note(&mut self, text: String) {
        println!("  {text}");
        self.notes.push(text);
    }

    /// Adds a round of a case, or its failure. Returns an error only if the section should stop.
    pub(super) fn add(
        &mut self,
        case: &str,
        column: &str,
        figures: anyhow::Result<Figures>,
    ) -> anyhow::Result<()> {
        match figures {
            Ok(figures) if figures.iter().all(|(_, value)| value.is_finite()) => {
                for (name, value) in figures {
                    self.push(format!("{case}: {name}"), column, value);
                }
            }
            Ok(figures) => self.fail(format!("{case}, {column}: not a number in {figures:?}")),
            Err(error) => self.fail(format!("{case}, {column}: {error:#}")),
        }
        self.save()?;
        ensure!(self.failures.len() < MAX_FAILURES, "the section stopped after {MAX_FAILURES} failures");
        Ok(())
    }

    fn push(&mut self, row: String, column: &str, value: f64) {
        println!("  {row}, {column}: {}", rounded(value));
        match self.cells.iter_mut().find(|cell| cell.row == row && cell.column == column) {
            Some(cell) => cell.rounds.push(value),
            None => self.cells.push(Cell { row, column: column.to_owned(), rounds: vec![value] }),
        }
    }

    fn rounds(&self, row: &str, column: &str) -> &[f64] {
        let cell = self.cells.iter().find(|cell| cell.row == row && cell.column == column);
        cell.map(|cell| cell.rounds.as_slice()).unwrap_or_default()
    }

    /// In the order of their first appearance.
    fn distinct(&self, part: fn(&Cell) -> &str) -> Vec<&str> {
        let mut all = Vec::new();
        for text in self.cells.iter().map(part) {
            if !all.contains(&text) {
                all.push(text);
            }
        }
        all
    }

    /// One column divided by another, within each round.
    fn ratio(&self, row: &str, column: &str, divisor: &str) -> String {
        let values = self.rounds(row, column);
        let divisors = self.rounds(row, divisor);
        // If one system missed a round, the pairs are not from the same rounds.
        if values.len() != divisors.len() {
            return String::new();
        }
        let ratios = values.iter().zip(divisors).map(|(value, divisor)| value / divisor);
        spread(&ratios.filter(|ratio| ratio.is_finite()).collect::<Vec<f64>>())
    }

    /// The rate and the CPU of each load in which the baseline took part. Empty if there is none.
    fn summary(&self) -> String {
        let mut rows = String::new();
        for Cell { row: cpu, rounds, .. } in self.cells.iter().filter(|cell| cell.column == BASELINE) {
            let Some(case) = cpu.strip_suffix(&format!(": {CPU}")) else { continue };
            let rate = format!("{case}: {RATE}");
            let cells = [
                self.ratio(&rate, OURS, KAFKA),
                self.ratio(&rate, BASELINE, KAFKA),
                spread(self.rounds(cpu, OURS)),
                spread(rounds),
                self.ratio(cpu, OURS, BASELINE),
            ];
            rows += &format!("| {case} | {} |\n", cells.join(" | "));
        }
        if rows.is_empty() {
            return rows;
        }
        format!(
            "\n| Summary | Rate / Kafka's | Baseline's rate / Kafka's | CPU | Baseline's CPU | CPU / baseline's |\n| --- |{}\n{rows}",
            " ---: |".repeat(5)
        )
    }

    /// Markdown. With several systems, the last columns have the ratios of the first to each other one.
    pub(super) fn table(&self) -> String {
        let columns = self.distinct(|cell| cell.column.as_str());
        let (first, others) = columns.split_first().unwrap_or((&OURS, &[]));
        let mut head: Vec<String> = columns.iter().map(|column| (*column).to_owned()).collect();
        head.extend(others.iter().map(|other| format!("{first} / {other}")));
        let mut text =
            format!("| Workload | {} |\n| --- |{}\n", head.join(" | "), " ---: |".repeat(head.len()));
        for row in self.distinct(|cell| cell.row.as_str()) {
            let mut cells: Vec<String> =
                columns.iter().map(|column| spread(self.rounds(row, column))).collect();
            cells.extend(others.iter().map(|other| self.ratio(row, first, other)));
            text += &format!("| {row} | {} |\n", cells.join(" | "));
        }
        text += &self.summary();
        for note in &self.notes {
            text += &format!("\n- {note}\n");
        }
        for why in &self.failures {
            text += &format!("\n**Failed:** {}\n", why.lines().next().unwrap_or_default());
        }
        if self.is_unfinished {
            text += "\n**Interrupted:** some cells have fewer rounds.\n";
        }
        text
    }
}

/// The median and the range.
fn spread(rounds: &[f64]) -> String {
    let Some(middle) = median(rounds.iter().copied()) else { return String::new() };
    let (low, high) = rounds.iter().fold((middle, middle), |(low, high), v| (low.min(*v), high.max(*v)));
    format!("{} ({}–{})", rounded(middle), rounded(low), rounded(high))
}

/// Three significant digits, and at most two decimals.
pub(super) fn rounded(value: f64) -> String {
    if value < 100.0 {
        let decimals = if value < 10.0 { 2 } else { 1 };
        return format!("{value:.decimals$}");
    }
    let unit = 10_f64.powf(value.log10().floor() - 2.0);
    let mut text = format!("{:.0}", (value / unit).round() * unit);
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_median_and_the_range_and_ratios_pair_the_rounds() {
        let mut sheet = Sheet::new("build");
        for (ours, peer) in [(1_234_567.0, 1e6), (900_000.0, 3e5), (1e6, 5e5)] {
            sheet.add("Write", "Tidemill", Ok(vec![("records/s", ours)])).unwrap();
            sheet.add("Write", "Kafka", Ok(vec![("records/s", peer)])).unwrap();
        }
        sheet.add("Read", "Tidemill", Ok(vec![("ms", 12.34)])).unwrap();
        sheet.add("Read", "Kafka", Err(anyhow::anyhow!("no result\nlog"))).unwrap();
        assert_eq!(
            sheet.table(),
            "| Workload | Tidemill | Kafka | Tidemill / Kafka |\n| --- | ---: | ---: | ---: |\n\
             | Write: records/s | 1,000,000 (900,000–1,230,000) | 500,000 (300,000–1,000,000) | 2.00 (1.23–3.00) |\n\
             | Read: ms | 12.3 (12.3–12.3) |  |  |\n\n**Failed:** Read, Kafka: no result\n"
        );
    }

    #[test]
    fn a_baseline_adds_a_ratio_and_a_summary() {
        let mut sheet = Sheet::new("build");
        for (column, rate, cpu) in [(OURS, 8.0, 0.5), (BASELINE, 2.0, 2.0), (KAFKA, 10.0, 0.1)] {
            sheet.add("Replay", column, Ok(vec![(RATE, rate), (CPU, cpu)])).unwrap();
        }
        sheet.add("Without the baseline", OURS, Ok(vec![(CPU, 1.0)])).unwrap();
        let table = sheet.table();
        assert!(table.contains("| Kafka | Tidemill / Baseline | Tidemill / Kafka |\n"), "{table}");
        let summary = "| Replay | 0.80 (0.80–0.80) | 0.20 (0.20–0.20) | 0.50 (0.50–0.50) | 2.00 (2.00–2.00) | 0.25 (0.25–0.25) |\n";
        assert!(table.ends_with(summary), "{table}");
    }

    #[test]
    fn saved_results_count_only_for_their_setup() {
        let dir = tempfile::tempdir().unwrap();
        let load = || Sheet::load(dir.path(), "kafka", "build").unwrap().unwrap();
        let mut sheet = Sheet::begin(dir.path(), "kafka", "build", "3 rounds").unwrap();
        sheet.add("Write", "Tidemill", Ok(vec![("ms", 1.5)])).unwrap();
        let interrupted = load();
        assert!(interrupted.table().contains("1.50") && !interrupted.has_succeeded());
        sheet.finish(Ok(())).unwrap();
        assert!(load().has_succeeded());
        sheet.add("Read", "Tidemill", Ok(vec![("ms", f64::NAN)])).unwrap();
        let loaded = load();
        assert_eq!((loaded.table(), loaded.failures.len()), (sheet.table(), 1));
        assert!(Sheet::load(dir.path(), "kafka", "another build").unwrap().is_none());
        assert!(Sheet::load(dir.path(), "tls", "build").unwrap().is_none());
    }
}
