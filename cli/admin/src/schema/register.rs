//! `tidemill schema register`.

use std::path::PathBuf;

use clap::Args;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{self, Output, Row},
};
use tidemill_client::{ErrorCode, Schemas, v1};

use super::{
    file::{File, FileArgs},
    names, report,
    resolve::Resolver,
    set::Set,
    show,
};

/// `tidemill schema register`.
#[derive(Debug, Args)]
pub struct RegisterArgs {
    /// Subject name, usually TOPIC-value or TOPIC-key. The subject of an import is its path, or its full name in Avro.
    #[arg(value_parser = names::subject)]
    subject: String,
    /// Protobuf, Avro or JSON Schema file, or - for standard input.
    file: PathBuf,
    #[command(flatten)]
    reading: FileArgs,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

pub(super) fn run(global: &Global, args: &RegisterArgs) -> Result<(), CliError> {
    let set = args.reading.load(&File::read(&args.file)?, &args.subject)?;
    // The cluster reports the errors of a schema that does not parse.
    for entry in &set.entries {
        let Ok(schema) = set.parse(entry) else { continue };
        let unsupported = schema
            .unsupported_pattern()
            .map(|pattern| format!("validation will reject every value that needs {pattern}"));
        let warnings = unsupported.iter().chain(schema.ambiguous_patterns());
        output::warn(warnings.map(|warning| format!("{}: {warning}", entry.at)));
    }
    connect::run(global, |client| async move {
        let schemas = client.schemas();
        if set.entries.len() > 1 {
            register(&schemas, &set, true).await?;
        }
        let rows = register(&schemas, &set, false).await?;
        table::print(args.output, &["SUBJECT", "VERSION", "ID", "RESULT"], &["GUID"], rows)
    })
}

async fn register(schemas: &Schemas, set: &Set, dry_run: bool) -> Result<Vec<Row>, CliError> {
    let (mut resolver, mut rows) = (Resolver::new(schemas, set).await?, Vec::new());
    for entry in &set.entries {
        let definition = resolver.definition(entry).map_err(|why| CliError::usage(&entry.at, why))?;
        let request = v1::ApplySchemaRequest {
            subject: entry.subject.clone(),
            pending: resolver.pending(&definition),
            definition: Some(definition),
            dry_run,
            ..Default::default()
        };
        let response = schemas.apply(request).await?;
        let Some(version) = response.schema else {
            let why = format!("the schema is incompatible with subject {:?}:", entry.subject);
            return Err(CliError::new(&entry.at, why, ErrorCode::WrongState)
                .list(&report::lines(response.findings))
                .help("fix the schema, or change the level with `tidemill schema config`"));
        };
        let result = if response.registered { "registered" } else { "unchanged" };
        let mut json = show::version_json(&version);
        json["result"] = result.into();
        rows.push(Row {
            name: entry.subject.clone(),
            columns: vec![
                entry.subject.clone(),
                version.version.to_string(),
                version.id.to_string(),
                result.to_owned(),
            ],
            wide: vec![version.guid.clone()],
            json,
        });
        resolver.record(version);
    }
    Ok(rows)
}
