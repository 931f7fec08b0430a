//! Prints a plan.

use clap::ValueEnum;
use serde_json::{Value, json};
use tidemill_cli_common::{error::CliError, output, table};
use tidemill_types::text::escape;

use super::{
    finding::{Effect, Finding, Findings, Level},
    markdown, repeats,
};

/// Pods that a line for people names.
const MAX_PODS: usize = 40;

/// `-o`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Plain text.
    Text,
    /// Markdown for a comment on a pull request.
    Markdown,
    /// One JSON document.
    Json,
}

pub(super) fn print(findings: &Findings, format: Format) -> Result<(), CliError> {
    let document = match format {
        Format::Text => text(findings),
        Format::Markdown => markdown::document(findings),
        Format::Json => table::json_text(&json(findings))?,
    };
    output::write(document.as_bytes())
}

pub(super) fn json(findings: &Findings) -> Value {
    // Warnings do not change the exit code.
    let result = if findings.worst() == Level::Warning { Level::Safe } else { findings.worst() };
    json!({"result": result, "objects": findings.objects, "skipped": findings.skipped, "findings": findings.all})
}

pub(super) fn text(findings: &Findings) -> String {
    let mut text = String::new();
    for section in repeats::left_out(&findings.all).chunk_by(|a, b| heading(a) == heading(b)) {
        text += &format!("{}:\n", heading(&section[0]));
        for finding in section {
            text += &format!("  - {}: {}\n", escape(&subject(finding, findings)), escape(&finding.message));
            let lines = lines_below(finding, findings);
            text.extend(lines.iter().map(|line| format!("      - {}\n", escape(line))));
        }
        text.push('\n');
    }
    format!("{text}{} {}\n", verdict(findings), totals(findings))
}

pub(super) fn heading(finding: &Finding) -> &'static str {
    match finding.level {
        Level::Refused => "Invalid or refused",
        Level::Destructive => "Destructive",
        Level::Warning => "Warnings",
        // These list the changed fields that no other finding names, whatever their effect.
        Level::Safe if finding.effect == Effect::Updated => "Updated objects",
        Level::Safe => "Safe changes",
    }
}

pub(super) fn verdict(findings: &Findings) -> &'static str {
    let destructive = || findings.all.iter().filter(|finding| finding.level == Level::Destructive);
    let are_all = |effects: &[Effect]| destructive().all(|finding| effects.contains(&finding.effect));
    match findings.worst() {
        Level::Refused => "The change is invalid or would be refused.",
        Level::Destructive if are_all(&[Effect::ClusterOpened, Effect::ClusterExposed]) => {
            "The change can give full access to clients without credentials."
        }
        Level::Destructive if are_all(&[Effect::UnknownDeletion]) => {
            "The plan cannot rule out that the change destroys data or access."
        }
        Level::Destructive => "The change destroys data or access.",
        // `examples/plan/check.sh` looks for the beginning of this sentence.
        Level::Warning if findings.all.iter().any(|finding| finding.effect == Effect::EmptyBase) => {
            "The base is empty, so the plan cannot tell what the change destroys."
        }
        Level::Warning => "The change destroys nothing, but has warnings.",
        Level::Safe if findings.all.is_empty() => "Nothing changes.",
        Level::Safe => "The change is safe.",
    }
}

pub(super) fn totals(findings: &Findings) -> String {
    format!("Tidemill objects: {}. Other documents: {}.", findings.objects, findings.skipped)
}

/// The file of a finding, as a path in its repository.
fn file<'a>(finding: &'a Finding, findings: &Findings) -> &'a str {
    let source = finding.source.as_str();
    let inner = findings.roots.iter().find_map(|root| source.strip_prefix(root.to_str()?)?.strip_prefix('/'));
    inner.unwrap_or(source)
}

/// The object of a finding, or else its file.
pub(super) fn subject(finding: &Finding, findings: &Findings) -> String {
    match &finding.object {
        Some(object) => object.to_string(),
        None => file(finding, findings).to_owned(),
    }
}

/// The pods and the details of a finding, and the file of its object.
pub(super) fn lines_below(finding: &Finding, findings: &Findings) -> Vec<String> {
    let pods = match finding.pods.split_at_checked(MAX_PODS) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => finding.pods.join(", "),
    };
    let mut lines = Vec::from_iter((!pods.is_empty()).then_some(pods));
    lines.extend_from_slice(&finding.details);
    if finding.object.is_some() {
        let file = file(finding, findings);
        lines.push(format!("in {}", file.strip_suffix(" document 1").unwrap_or(file)));
    }
    lines
}
