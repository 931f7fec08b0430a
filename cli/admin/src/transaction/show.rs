//! `transaction list`, `transaction describe`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output,
    progress::span,
    table::{self, Output, Row},
};
use tidemill_client::{Client, v1};
use tidemill_types::{text::escape, units::format_millis};

pub(super) async fn list(client: &Client, form: Output) -> Result<(), CliError> {
    let all = client.transactions().list().await?;
    if !all.missing.is_empty() {
        let n = all.missing.len();
        output::note(&format!("warning: the list is incomplete for {n} coordinators"));
    }
    let row = |t: &v1::TransactionDescription| Row {
        name: t.transactional_id.clone(),
        columns: vec![
            t.transactional_id.clone(),
            t.state.clone(),
            open_for(t),
            format_millis(t.timeout_ms.into()),
        ],
        wide: vec![t.producer_id.to_string(), t.epoch.to_string(), t.flow.clone(), t.coordinator.clone()],
        json: summary(t),
    };
    table::print(
        form,
        &["ID", "STATE", "OPEN-FOR", "TIMEOUT"],
        &["PRODUCER", "EPOCH", "FLOW", "COORDINATOR"],
        all.transactions.iter().map(row).collect(),
    )
}

pub(super) async fn describe(client: &Client, id: &str, form: Output) -> Result<(), CliError> {
    let t = client.transactions().describe(id).await?;
    let list = |items: &[String]| if items.is_empty() { "-".to_owned() } else { items.join(", ") };
    let partitions: Vec<String> =
        t.partitions.iter().map(|p| format!("{}/{}", p.topic, p.partition)).collect();
    let fields = [
        ("transactional id", t.transactional_id.clone()),
        ("state", t.state.clone()),
        ("open for", open_for(&t)),
        ("timeout", format_millis(t.timeout_ms.into())),
        ("producer id", t.producer_id.to_string()),
        ("epoch", t.epoch.to_string()),
        ("flow", t.flow.clone()),
        ("coordinator", t.coordinator.clone()),
        ("partitions", list(&partitions)),
        ("groups", list(&t.groups)),
    ];
    let text: String = fields.iter().map(|(name, value)| format!("{name}: {}\n", escape(value))).collect();
    let mut value = summary(&t);
    value["partitions"] =
        t.partitions.iter().map(|p| json!({"topic": p.topic, "partition": p.partition})).collect();
    value["groups"] = json!(t.groups);
    table::object(form, &t.transactional_id, &text, &value)
}

fn summary(t: &v1::TransactionDescription) -> Value {
    json!({
        "transactionalId": t.transactional_id, "state": t.state, "producerId": t.producer_id, "epoch": t.epoch,
        "timeoutMs": t.timeout_ms, "startedMs": t.started_ms, "updatedMs": t.updated_ms, "flow": t.flow,
        "coordinator": t.coordinator,
    })
}

fn open_for(t: &v1::TransactionDescription) -> String {
    let Some(started) = t.started_ms else { return "-".to_owned() };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    span(now.saturating_sub(Duration::from_millis(started.try_into().unwrap_or(0))))
}
