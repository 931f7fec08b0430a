//! `tidemill schema manifest`.

use std::{collections::HashSet, path::PathBuf};

use clap::Args;
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output,
    table::{self, Output, Row},
};
use tidemill_types::schema::Compatibility;

use super::{
    file::{File, FileArgs},
    names,
    set::Target,
};
use crate::manifest;

/// An object's name has up to 253 characters, which leaves room for a number.
const MAX_STEM: usize = 240;

/// `tidemill schema manifest`.
#[derive(Debug, Args)]
pub struct ManifestArgs {
    /// Protobuf, Avro or JSON Schema file, or - for standard input.
    file: PathBuf,
    /// The file's subject. The subject of an import is its path, or its full name in Avro. [default: NAME-value for the file NAME.proto]
    #[arg(long, value_parser = names::subject)]
    subject: Option<String>,
    /// Name of the Cluster object.
    #[arg(long, default_value = "default", value_name = "NAME")]
    cluster: String,
    /// Namespace of the objects. [default: none]
    #[arg(long, short)]
    namespace: Option<String>,
    /// Compatibility level of the objects.
    #[arg(long, default_value = "BackwardTransitive", value_name = "LEVEL", value_parser = names::parse_level)]
    compatibility: Compatibility,
    #[command(flatten)]
    reading: FileArgs,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "yaml")]
    output: Output,
}

pub(super) fn run(args: &ManifestArgs) -> Result<(), CliError> {
    let file = File::read(&args.file)?;
    let stem = args.file.file_stem().filter(|_| file.dir.is_some()).map(|stem| stem.to_string_lossy());
    let by_name = stem.map(|stem| {
        if stem.ends_with("-key") || stem.ends_with("-value") {
            stem.into_owned()
        } else {
            format!("{stem}-value")
        }
    });
    let subject = args
        .subject
        .clone()
        .or(by_name)
        .ok_or_else(|| CliError::usage("--subject", "it is required for a pipe"))?;
    let (mut rows, mut taken) = (Vec::<Row>::new(), HashSet::new());
    for entry in args.reading.load(&file, &subject)?.entries {
        let name = object_name(&entry.subject, &mut taken);
        let references = entry.references.iter().filter_map(|(name, target)| match target {
            Target::Entry(index) => Some(json!({"name": name, "schemaRef": rows[*index].name})),
            Target::Version { .. } | Target::Object { .. } => None,
        });
        let spec = json!({
            "clusterRef": {"name": args.cluster},
            "type": names::language(entry.language()),
            "compatibility": names::level(names::wire(args.compatibility)),
            "definition": format!("{}\n", entry.definition.trim()),
        });
        let json = object(args.namespace.as_deref(), &name, &entry.subject, spec, references.collect());
        manifest::validate(&json).map_err(|why| CliError::usage(&entry.at, why))?;
        rows.push(Row { columns: vec![name.clone(), entry.subject], name, wide: vec![entry.at], json });
    }
    if args.output != Output::Yaml {
        return table::print(args.output, &["NAME", "SUBJECT"], &["FILE"], rows);
    }
    // kubectl reads documents, but no array.
    rows.iter().try_for_each(|row| {
        output::print("---\n")?;
        table::object(Output::Yaml, &row.name, "", &row.json)
    })
}

/// A Schema manifest. `spec` has everything but the subject and the references.
pub(crate) fn object(
    namespace: Option<&str>,
    name: &str,
    subject: &str,
    mut spec: Value,
    references: Vec<Value>,
) -> Value {
    let mut metadata = json!({"name": name});
    if let Some(namespace) = namespace {
        metadata["namespace"] = json!(namespace);
    }
    if name != subject {
        spec["subject"] = json!(subject);
    }
    if !references.is_empty() {
        spec["references"] = references.into();
    }
    let version = format!("{}/{}", tidemill_crd::GROUP, tidemill_crd::VERSION);
    json!({"apiVersion": version, "kind": "Schema", "metadata": metadata, "spec": spec})
}

/// A Kubernetes name for a subject, which is not yet in `taken`.
pub(crate) fn object_name(subject: &str, taken: &mut HashSet<String>) -> String {
    let start: String = subject.chars().take(MAX_STEM).collect();
    let words: Vec<&str> =
        start.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let stem = if words.is_empty() { "schema".to_owned() } else { words.join("-").to_ascii_lowercase() };
    let (mut name, mut number) = (stem.clone(), 1);
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{stem}-{number}");
    }
    name
}
