//! `tidemill mirror compare`.

use clap::Args;
use serde_json::{Value, json};
use tidemill_cli_common::{
    connect::failed,
    error::{CliError, Exit},
    output,
    table::{self, Output},
};
use tidemill_client::{Client, ErrorCode, v1};

use super::job::Report;

const HEADS: [&str; 6] = ["TOPIC", "EQUAL", "DIFFERENT", "COMPACTED", "UNVERIFIED", "LAG"];

/// The arguments of `tidemill mirror compare`.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// Mirror name.
    name: String,
    /// Topic names, or prefixes that end in *. Without any, all topics of the mirror.
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Output format. The wide format adds the groups' offsets.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

fn row(topic: &v1::MirrorToolTopic) -> Vec<String> {
    let counts = [topic.records, topic.different, topic.compacted, topic.unverified, topic.lag];
    [topic.name.clone()].into_iter().chain(counts.map(|count| count.to_string())).collect()
}

fn topic_json(topic: &v1::MirrorToolTopic) -> Value {
    json!({
        "name": topic.name,
        "equal": topic.records,
        "different": topic.different,
        "compacted": topic.compacted,
        "unverified": topic.unverified,
        "lag": topic.lag,
    })
}

/// Keeps exit code 4 for differences.
fn not_compared(error: CliError) -> CliError {
    if error.exit == Exit::Conflict { error.exit(Exit::Failed) } else { error }
}

pub(super) async fn run(client: &Client, args: CompareArgs, quiet: bool) -> Result<(), CliError> {
    let CompareArgs { name, topics, output: form } = args;
    let help = format!("`tidemill mirror describe {name}` shows the mirror's problems");
    let request = v1::CompareMirrorRequest { name: name.clone(), topics };
    let events = client.compare_mirror(request).await.map_err(|e| not_compared(failed(&e)))?;
    let report = Report::follow(events, &[], quiet).await.map_err(|e| not_compared(e).help(&help))?;
    let mut text = table::columns(&HEADS, report.topics.iter().map(row).collect());
    if matches!(form, Output::Wide) {
        text += &report.offsets_table();
    }
    table::object(form, &name, &text, &report.json(topic_json))?;
    if report.outcome != "Equal" {
        let error =
            CliError::new(format!("compare mirror {name}"), "the two sides differ", ErrorCode::WrongState);
        return Err(error.list(&report.errors()).help(help));
    }
    if !quiet {
        output::note(&format!("no differences ({})", report.totals()));
    }
    Ok(())
}
