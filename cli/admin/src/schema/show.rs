//! `tidemill schema list`, `describe` and `get`.

use std::io::IsTerminal;

use clap::Args;
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output,
    table::{self, Output, Row},
};
use tidemill_client::{Client, v1};
use tidemill_types::text::escape;

use super::names;

/// `tidemill schema get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// Subject name.
    #[arg(required_unless_present = "id", value_parser = names::subject)]
    subject: Option<String>,
    /// Version number, which may be soft-deleted. Without it, the current version is printed.
    #[arg(value_name = "VERSION", value_parser = clap::value_parser!(u32).range(1..))]
    number: Option<u32>,
    /// Find the schema by the id or GUID in a record, even if it is deleted. [default: find it by its subject]
    #[arg(long, value_name = "ID|GUID", conflicts_with = "subject", value_parser = by_id)]
    id: Option<v1::GetSchemaRequest>,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

fn by_id(text: &str) -> Result<v1::GetSchemaRequest, &'static str> {
    match (text.parse(), uuid::Uuid::try_parse(text)) {
        (_, Ok(guid)) => Ok(v1::GetSchemaRequest { guid: guid.to_string(), ..Default::default() }),
        (Ok(id @ 1..), _) => Ok(v1::GetSchemaRequest { id, ..Default::default() }),
        _ => Err("expected a number from 1, or a UUID"),
    }
}

pub(super) async fn get(client: Client, args: GetArgs) -> Result<(), CliError> {
    let request = args.id.unwrap_or_else(|| v1::GetSchemaRequest {
        subject: args.subject.unwrap_or_default(),
        version: args.number.unwrap_or(0),
        include_deleted: args.number.is_some(),
        ..Default::default()
    });
    let version = client.schemas().get(request).await?.schema.unwrap_or_default();
    let definition = version.definition.as_ref().map_or("", |definition| &definition.text);
    let text = format!("{}\n", definition.trim_end_matches('\n'));
    // A file must get the schema itself, without escapes.
    if matches!(args.output, Output::Table | Output::Wide) && !std::io::stdout().is_terminal() {
        return output::write(text.as_bytes());
    }
    let mut value = version_json(&version);
    value["definition"] = json!(definition);
    table::object(args.output, &version.subject, &text.replace('\t', "    "), &value)
}

pub(super) async fn list(
    client: Client,
    prefix: String,
    deleted: bool,
    form: Output,
) -> Result<(), CliError> {
    let subjects = client.schemas().subjects(&prefix, deleted).await?;
    let row = |subject: &v1::Subject| Row {
        name: subject.name.clone(),
        columns: columns(&subject.name, subject),
        wide: vec![names::mode(subject.mode()).to_owned(), owner(subject).unwrap_or("-").to_owned()],
        json: subject_json(subject),
    };
    let heads = ["SUBJECT", "TYPE", "VERSION", "ID", "COMPATIBILITY"];
    table::print(form, &heads, &["MODE", "CLAIMED-BY"], subjects.iter().map(row).collect())
}

/// The name, type, version, id and level.
pub(crate) fn columns(name: &str, subject: &v1::Subject) -> Vec<String> {
    let number = |n: u32, absent: &str| if n == 0 { absent.to_owned() } else { n.to_string() };
    vec![
        name.to_owned(),
        names::language(subject.r#type()).unwrap_or("-").to_owned(),
        number(subject.current_version, "deleted"),
        number(subject.id, "-"),
        names::level(subject.compatibility()).to_owned(),
    ]
}

pub(crate) async fn describe(client: &Client, name: &str, form: Output) -> Result<(), CliError> {
    let schemas = client.schemas();
    let request =
        v1::ListSchemasRequest { subject: name.to_owned(), include_deleted: true, ..Default::default() };
    let versions = schemas.versions(request).await?;
    let subject = schemas.describe(name).await?;
    let row = |version: &v1::SchemaVersion| {
        let state = match version.deleted {
            true => "deleted",
            false if version.version == subject.current_version => "current",
            false => "-",
        };
        let used: Vec<String> = references(version).map(|r| format!("{}:{}", r.subject, r.version)).collect();
        let language = language(version).unwrap_or("-").to_owned();
        vec![version.version.to_string(), version.id.to_string(), language, state.to_owned(), used.join(", ")]
    };
    let text = format!(
        "subject: {}\n{}claimed by: {}\n\n{}",
        escape(name),
        settings_text(&subject),
        escape(owner(&subject).unwrap_or("(none)")),
        table::columns(&["VERSION", "ID", "TYPE", "STATE", "REFERENCES"], versions.iter().map(row).collect()),
    );
    let mut value = subject_json(&subject);
    value["versions"] = versions.iter().map(version_json).collect();
    table::object(form, name, &text, &value)
}

pub(crate) fn owner(subject: &v1::Subject) -> Option<&str> {
    subject.claim.as_ref().map(|claim| claim.owner.as_str())
}

fn language(version: &v1::SchemaVersion) -> Option<&'static str> {
    names::language(version.definition.as_ref()?.r#type())
}

fn references(version: &v1::SchemaVersion) -> impl Iterator<Item = &v1::SchemaReference> {
    version.definition.iter().flat_map(|definition| &definition.references)
}

pub(super) fn settings_text(subject: &v1::Subject) -> String {
    let source = |is_own: bool| if is_own { "" } else { " (default)" };
    format!(
        "compatibility: {}{}\nmode: {}{}\n",
        names::level(subject.compatibility()),
        source(subject.own_compatibility),
        names::mode(subject.mode()),
        source(subject.own_mode),
    )
}

pub(super) fn settings_json(subject: &v1::Subject) -> Value {
    json!({
        "subject": (!subject.name.is_empty()).then_some(&subject.name),
        "compatibility": names::level(subject.compatibility()),
        "ownCompatibility": subject.own_compatibility,
        "mode": names::mode(subject.mode()),
        "ownMode": subject.own_mode,
    })
}

fn subject_json(subject: &v1::Subject) -> Value {
    let mut value = settings_json(subject);
    for (key, number) in
        [("version", subject.current_version), ("latestVersion", subject.latest_version), ("id", subject.id)]
    {
        value[key] = json!((number > 0).then_some(number));
    }
    value["type"] = json!(names::language(subject.r#type()));
    value["deleted"] = json!(subject.versions == 0);
    value["claimedBy"] = json!(owner(subject));
    value
}

pub(crate) fn reference_json(reference: &v1::SchemaReference) -> Value {
    json!({"name": reference.name, "subject": reference.subject, "version": reference.version})
}

pub(super) fn version_json(version: &v1::SchemaVersion) -> Value {
    json!({
        "subject": version.subject,
        "version": version.version,
        "id": version.id,
        "guid": version.guid,
        "type": language(version),
        "deleted": version.deleted,
        "references": references(version).map(reference_json).collect::<Value>(),
    })
}
