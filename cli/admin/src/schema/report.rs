//! The results of compatibility checks.

use serde_json::{Value, json};
use tidemill_cli_common::{
    error::{CliError, Exit},
    output,
    table::{self, Output, Row},
};
use tidemill_client::v1;
use tidemill_schema::Finding;
use tidemill_types::text::escape;

use super::{names, set::Entry};

/// The result for one schema.
pub(super) struct Checked<'a> {
    pub(super) entry: &'a Entry,
    pub(super) level: v1::SchemaCompatibility,
    /// There is no earlier version.
    pub(super) is_new: bool,
    /// Each with the earlier version or file.
    pub(super) findings: Vec<(String, Finding)>,
}

pub(super) fn of_cluster(findings: Vec<v1::SchemaFinding>) -> Vec<(String, Finding)> {
    let convert = |v1::SchemaFinding { version, path, message, fix }| {
        (format!("version {version}"), Finding { path, message, fix })
    };
    findings.into_iter().map(convert).collect()
}

/// One line for each of the cluster's findings.
pub(super) fn lines(findings: Vec<v1::SchemaFinding>) -> Vec<String> {
    of_cluster(findings).iter().map(line).collect()
}

fn line((against, finding): &(String, Finding)) -> String {
    format!("{finding} (against {against})")
}

impl Checked<'_> {
    fn name(&self) -> &str {
        if self.entry.subject.is_empty() { &self.entry.at } else { &self.entry.subject }
    }

    fn result(&self) -> &'static str {
        match self.findings[..] {
            [] if self.is_new => "new",
            [] => "compatible",
            _ => "incompatible",
        }
    }

    fn text(&self) -> String {
        let detail = if self.is_new { "no earlier version" } else { names::level(self.level) };
        let findings: String =
            self.findings.iter().map(|finding| format!("  {}\n", escape(&line(finding)))).collect();
        format!("{}: {} ({detail})\n{findings}", escape(self.name()), self.result())
    }

    fn row(&self) -> Row {
        let finding = |(against, f): &(String, Finding)| json!({"against": against, "path": f.path, "message": f.message, "fix": f.fix});
        let json = json!({
            "subject": (!self.entry.subject.is_empty()).then_some(&self.entry.subject),
            "file": self.entry.at,
            "compatibility": names::level(self.level),
            "result": self.result(),
            "findings": self.findings.iter().map(finding).collect::<Value>(),
        });
        Row { name: self.name().to_owned(), columns: Vec::new(), wide: Vec::new(), json }
    }
}

/// Prints the results. An incompatible one gives exit code 4, even if the output is a closed pipe.
pub(super) fn print(all: &[Checked<'_>], form: Output) -> Result<(), CliError> {
    let printed = match form {
        Output::Table | Output::Wide => output::print(&all.iter().map(Checked::text).collect::<String>()),
        _ => table::print(form, &[], &[], all.iter().map(Checked::row).collect()),
    };
    if all.iter().all(|checked| checked.findings.is_empty()) {
        return printed;
    }
    Err(printed
        .err()
        .filter(|error| error.exit != Exit::Done)
        .unwrap_or_else(|| CliError::quiet(Exit::Conflict)))
}
