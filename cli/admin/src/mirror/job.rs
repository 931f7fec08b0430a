//! Follows a comparison or a revert, which runs in a broker.

use std::collections::BTreeSet;

use futures::StreamExt;
use serde_json::{Value, json};
use tidemill_cli_common::{connect::failed, error::CliError, output, table};
use tidemill_client::{ClientError, ErrorCode, MirrorEvents, v1};

use super::show::offsets;

/// Everything that a job has reported.
#[derive(Default)]
pub(super) struct Report {
    pub(super) outcome: String,
    pub(super) topics: Vec<v1::MirrorToolTopic>,
    pub(super) findings: Vec<v1::MirrorToolFinding>,
    offsets: Vec<v1::MirrorToolOffset>,
}

fn finding_text(finding: &v1::MirrorToolFinding) -> String {
    let topic = if finding.topic.is_empty() { String::new() } else { format!("topic {}: ", finding.topic) };
    format!("{}: {topic}{}", finding.reason, finding.message)
}

fn progress_text(v1::MirrorToolProgress { activity, done, total }: v1::MirrorToolProgress) -> String {
    match (u128::from(done) * 100).checked_div(total.into()) {
        Some(percent) => format!("{activity}: {percent}% of {}", offsets(total)),
        None => activity,
    }
}

/// An error without a code comes from the transport, whose own text does not help the user.
fn stream_failed(error: &ClientError) -> CliError {
    match error.code {
        Some(_) => failed(error),
        None => CliError { why: "the connection to the broker was lost".to_owned(), ..failed(error) },
    }
}

impl Report {
    /// Prints the progress unless `quiet`, and the warnings that are not among those already `shown`.
    pub(super) async fn follow(
        mut events: MirrorEvents,
        shown: &[v1::MirrorToolFinding],
        quiet: bool,
    ) -> Result<Self, CliError> {
        let (mut report, mut last) = (Self::default(), String::new());
        while let Some(event) = events.next().await {
            let v1::MirrorToolEvent { progress, finding, topic, offset, outcome } =
                event.map_err(|e| stream_failed(&e))?;
            if let Some(text) = progress.map(progress_text).filter(|text| !quiet && *text != last) {
                output::note(&text);
                last = text;
            }
            output::warn(finding.iter().filter(|f| !f.is_error && !shown.contains(f)).map(finding_text));
            report.findings.extend(finding);
            report.topics.extend(topic);
            report.offsets.extend(offset);
            if !outcome.is_empty() {
                return Ok(Self { outcome, ..report });
            }
        }
        Err(CliError::new("mirror", "the broker has stopped without a result", ErrorCode::OutcomeUnknown))
    }

    pub(super) fn errors(&self) -> Vec<String> {
        self.findings.iter().filter(|finding| finding.is_error).map(finding_text).collect()
    }

    pub(super) fn totals(&self) -> String {
        let records = self.topics.iter().fold(0, |sum: u64, topic| sum.saturating_add(topic.records));
        let groups: BTreeSet<_> = self.offsets.iter().map(|offset| &offset.group).collect();
        format!("topics: {}, records: {records}, groups: {}", self.topics.len(), groups.len())
    }

    /// The table of the groups' offsets, after an empty line.
    pub(super) fn offsets_table(&self) -> String {
        if self.offsets.is_empty() {
            return String::new();
        }
        let cell = |offset: Option<i64>| offset.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        let row = |o: &v1::MirrorToolOffset| {
            vec![o.group.clone(), o.topic.clone(), o.partition.to_string(), cell(o.here), cell(o.source)]
        };
        let heads = ["GROUP", "TOPIC", "PARTITION", "HERE", "SOURCE"];
        format!("\n{}", table::columns(&heads, self.offsets.iter().map(row).collect()))
    }

    pub(super) fn json(&self, topic: fn(&v1::MirrorToolTopic) -> Value) -> Value {
        let finding = |f: &v1::MirrorToolFinding| {
            let (severity, topic) =
                (if f.is_error { "error" } else { "warning" }, Some(&f.topic).filter(|t| !t.is_empty()));
            json!({"severity": severity, "reason": f.reason, "topic": topic, "message": f.message})
        };
        let offset = |o: &v1::MirrorToolOffset| {
            let v1::MirrorToolOffset { group, topic, partition, here, source } = o;
            json!({"group": group, "topic": topic, "partition": partition, "here": here, "source": source})
        };
        json!({
            "outcome": self.outcome,
            "topics": self.topics.iter().map(topic).collect::<Value>(),
            "offsets": self.offsets.iter().map(offset).collect::<Value>(),
            "findings": self.findings.iter().map(finding).collect::<Value>(),
        })
    }
}
