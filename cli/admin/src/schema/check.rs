//! `tidemill schema check`.

use std::path::PathBuf;

use clap::Args;
use tidemill_cli_common::{
    connect,
    error::{CliError, Exit},
    global::Global,
    table::Output,
};
use tidemill_client::{ClientError, ErrorCode, Schemas, v1};
use tidemill_types::schema::{Compatibility, MAX_NUMBER};

use super::{
    file::{FileArgs, Input},
    names, offline,
    report::{self, Checked},
    resolve::Resolver,
    set::{Entry, Set},
};
use crate::manifest::schemas::objects;

/// `tidemill schema check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// One schema file, or files and directories with Schema manifests. Use - for standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// An earlier version, as a schema file, manifests or a pipe. Repeat it for several, oldest first. [default: the
    /// versions in the cluster]
    #[arg(long, value_name = "FILE")]
    pub(super) against: Vec<PathBuf>,
    /// The schema file's subject, or the only subject of the manifests to report. [default: none]
    #[arg(long, value_parser = names::subject)]
    pub(super) subject: Option<String>,
    /// Level to check: None, Backward, Forward, Full, or a transitive form such as FullTransitive. [default: the
    /// manifest's or the subject's, or else BackwardTransitive]
    #[arg(long, value_name = "LEVEL", value_parser = names::parse_level)]
    pub(super) compatibility: Option<Compatibility>,
    #[command(flatten)]
    pub(super) reading: FileArgs,
    /// Directory with the imports of the earlier versions. Repeatable. [default: the counterparts of --import-dir
    /// in an earlier file's tree, and its own directory]
    #[arg(long = "against-import-dir", value_name = "DIR", requires = "against")]
    pub(super) against_dirs: Vec<PathBuf>,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    output: Output,
}

pub(super) fn run(global: &Global, args: &CheckArgs) -> Result<(), CliError> {
    let input = Input::read(&args.files)?;
    let set = match &input {
        Input::Schema(file) => args.reading.load(file, args.subject.as_deref().unwrap_or_default())?,
        Input::Manifests(manifests) => objects::ordered(manifests)?.0,
    };
    if set.entries.is_empty() {
        return Err(CliError::usage("manifests", "the input contains no Schema objects"));
    }
    let only = args.subject.as_deref().filter(|_| matches!(input, Input::Manifests(_)));
    if let Some(subject) = only.filter(|subject| set.find(subject).is_none()) {
        return Err(CliError::usage("--subject", format!("no Schema object has the subject {subject:?}")));
    }
    let is_wanted = |entry: &Entry| only.is_none_or(|subject| subject == entry.subject);
    if !args.against.is_empty() {
        return report::print(&offline::check(args, &input, &set, &is_wanted)?, args.output);
    }
    if set.find("").is_some() {
        return Err(CliError::usage("schema check", "there is nothing to compare the file with")
            .help("add --subject to ask the cluster, or --against with an earlier file"));
    }
    let mut results = Vec::new();
    let asked = connect::run(global, |client| ask(client.schemas(), &set, args.compatibility, &mut results));
    // A failure must not look like an incompatibility.
    asked.map_err(|e| if e.exit == Exit::Conflict { e.exit(Exit::Failed) } else { e })?;
    results.retain(|checked| is_wanted(checked.entry));
    report::print(&results, args.output)
}

/// Unlike a dry run, this needs only `read`, and ignores claims and modes.
async fn ask<'a>(
    schemas: Schemas,
    set: &'a Set,
    level: Option<Compatibility>,
    results: &mut Vec<Checked<'a>>,
) -> Result<(), CliError> {
    let mut resolver = Resolver::new(&schemas, set).await?;
    for entry in &set.entries {
        let definition = resolver.definition(entry).map_err(|why| CliError::usage(&entry.at, why))?;
        let checked = ask_one(&schemas, &mut resolver, entry, definition, level.or(entry.level)).await;
        results.push(checked?);
    }
    Ok(())
}

async fn ask_one<'a>(
    schemas: &Schemas,
    resolver: &mut Resolver<'_>,
    entry: &'a Entry,
    definition: v1::SchemaDefinition,
    level: Option<Compatibility>,
) -> Result<Checked<'a>, ClientError> {
    let (pending, subject, definition) =
        (resolver.pending(&definition), entry.subject.clone(), Some(definition));
    // A registered version is always accepted again.
    let mut registered = None;
    if pending.is_empty() {
        let request = v1::LookUpSchemaRequest {
            subject: subject.clone(),
            definition: definition.clone(),
            include_deleted: false,
        };
        match schemas.look_up(request).await {
            Err(e) if e.code == Some(ErrorCode::UnknownTopic) => {}
            found => registered = Some(found?),
        }
    }
    let stored = schemas.describe(&subject).await?;
    let level = level.map_or_else(|| stored.compatibility(), names::wire);
    let mut findings = Vec::new();
    if registered.is_none() {
        let (subject, definition) = (subject.clone(), definition.clone());
        let request =
            v1::CheckSchemaRequest { subject, definition, version: 0, compatibility: level.into(), pending };
        findings = report::of_cluster(schemas.check(request).await?);
    }
    resolver.record(registered.unwrap_or_else(|| v1::SchemaVersion {
        subject,
        version: MAX_NUMBER,
        definition,
        ..Default::default()
    }));
    Ok(Checked { entry, level, is_new: stored.versions == 0, findings })
}
