//! From files to checked manifests. Every problem is told with file, document and field; with one of them nothing is done.

use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use serde_json::Value;
use tidemill_cli_common::{
    error::{CliError, unreadable},
    output,
};
use tidemill_crd::{
    Cluster, ConsumerGroup, Exchange, GROUP, Mirror, Schema, Topic, VERSION,
    binding::DesiredBindings,
    exchange, group, mirror, plan, structure,
    topic::{self, Violation},
};

use super::{
    documents, duplicates, folders,
    kind::Kind,
    normalise::{normalise, normalise_choices},
    users,
};

/// Largest file, bytes.
const MAX_FILE: u64 = 16 << 20;
/// Files of one run.
const MAX_FILES: usize = 10_000;
/// Documents of one run.
pub const MAX_DOCUMENTS: usize = 100_000;
/// Problems that are told.
const MAX_PROBLEMS: usize = 50;

/// A checked manifest.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// File and document, for messages.
    pub(crate) at: String,
    /// The object's name.
    pub name: String,
    /// Its namespace, or the default one.
    pub namespace: String,
    pub(crate) object: Object,
    /// `get` printed it for something that no object manages. Applying it unedited must not claim that.
    pub(crate) unmanaged_export: bool,
}

/// Its content.
#[derive(Clone, Debug)]
pub(crate) enum Object {
    Cluster(Box<Cluster>, Value),
    Topic(Box<Topic>),
    Group(Box<ConsumerGroup>),
    Exchange(Box<Exchange>),
    Mirror(Box<Mirror>),
    User(Box<users::Desired>),
    Schema(Box<Schema>),
}

impl Manifest {
    /// The manifest of a Schema that was read at the place `at`.
    pub fn of_schema(at: String, namespace: String, name: String, schema: Schema) -> Self {
        Self { at, name, namespace, object: Object::Schema(Box::new(schema)), unmanaged_export: false }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self.object {
            Object::Cluster(..) => Kind::Cluster,
            Object::Topic(_) => Kind::Topic,
            Object::Group(_) => Kind::ConsumerGroup,
            Object::Exchange(_) => Kind::Exchange,
            Object::Mirror(_) => Kind::Mirror,
            Object::User(_) => Kind::User,
            Object::Schema(_) => Kind::Schema,
        }
    }

    /// `topic.tidemill.dev/orders`.
    pub(crate) fn full_name(&self) -> String {
        format!("{}/{}", self.kind().full(), self.name)
    }

    /// Prints warnings about this object.
    pub(crate) fn warn(&self, warnings: impl IntoIterator<Item = String>) {
        output::warn(
            warnings.into_iter().map(|warning| format!("{}: {}: {warning}", self.at, self.full_name())),
        );
    }

    /// Under which it claims.
    pub(crate) fn uid(&self) -> String {
        plan::manifest_uid(&self.namespace, &self.name)
    }

    /// For people.
    pub(crate) fn owner(&self) -> String {
        plan::owner(self.kind().name(), &self.namespace, &self.name)
    }

    pub(crate) fn claim(&self) -> plan::Claim {
        plan::Claim { uid: self.uid(), owner: self.owner() }
    }

    /// `None` for an object that cannot have bindings.
    pub(crate) fn desired_bindings(&self) -> Option<DesiredBindings> {
        match &self.object {
            Object::Topic(topic) => topic.desired_bindings(),
            Object::Group(group) => group.desired_bindings(),
            Object::Exchange(exchange) => exchange.desired_bindings(),
            Object::Cluster(..) | Object::Mirror(_) | Object::User(_) | Object::Schema(_) => None,
        }
    }
}

/// Reads and checks everything.
pub(crate) fn all(files: &[PathBuf], recursive: bool, namespace: &str) -> Result<Vec<Manifest>, CliError> {
    let mut problems = Vec::new();
    let mut out: Vec<Manifest> = Vec::new();
    let files: Vec<PathBuf> = files.iter().flat_map(|file| folders::split(file)).collect();
    let files = if recursive { folders::with_subfolders(&files)? } else { files };
    for path in paths(&files, recursive)? {
        let (name, text) = content(&path)?;
        documents(&name, &text, namespace, &mut out, &mut problems);
        if out.len() > MAX_DOCUMENTS {
            return Err(CliError::usage("manifests", format!("more than {MAX_DOCUMENTS} documents")));
        }
    }
    duplicates::report(&out, &mut problems);
    if !problems.is_empty() {
        let more = problems.len().saturating_sub(MAX_PROBLEMS);
        problems.truncate(MAX_PROBLEMS);
        if more > 0 {
            problems.push(format!("and {more} more"));
        }
        let error = match &problems[..] {
            [one] => CliError::usage("manifests", one),
            many => CliError::usage("manifests", "validation failed:").list(many),
        };
        return Err(error.help("nothing was applied; fix the manifests and retry"));
    }
    if out.is_empty() {
        return Err(CliError::usage("manifests", "the input contains no objects"));
    }
    Ok(out)
}

/// Files as given; those of a folder in order of name, not of its subfolders.
pub(super) fn paths(files: &[PathBuf], recursive: bool) -> Result<Vec<PathBuf>, CliError> {
    let mut out = Vec::new();
    for file in files {
        if file.is_dir() {
            folders::refuse_kustomize(file)?;
            let fail = |e: std::io::Error| CliError::usage(file.display().to_string(), e.to_string());
            let mut found = Vec::new();
            for entry in fs::read_dir(file).map_err(fail)? {
                let path = entry.map_err(fail)?.path();
                let known = path
                    .extension()
                    .and_then(|e| e.to_str())
                    .is_some_and(|e| ["yaml", "yml", "json"].contains(&e.to_ascii_lowercase().as_str()));
                if known && path.is_file() {
                    found.push(path);
                } else if recursive && files.contains(&path) {
                    continue;
                } else if !path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")) {
                    let why = if path.is_dir() {
                        "subdirectories are not read without -R"
                    } else {
                        "it is not a .yaml, .yml or .json file"
                    };
                    output::note(&format!("note: skipped {}: {why}", path.display()));
                }
            }
            found.sort();
            out.extend(found);
        } else {
            out.push(file.clone());
        }
    }
    if out.len() > MAX_FILES {
        return Err(CliError::usage(
            "manifests",
            format!("found {} files; the maximum is {MAX_FILES}", out.len()),
        ));
    }
    Ok(out)
}

/// The name of a file for messages, and its text. `-` stands for standard input.
pub fn content(path: &Path) -> Result<(String, String), CliError> {
    let (name, from): (String, Box<dyn Read>) = if path == Path::new("-") {
        ("standard input".to_owned(), Box::new(std::io::stdin()))
    } else {
        let name = path.display().to_string();
        let file = fs::File::open(path).map_err(|e| unreadable(path, &e))?;
        (name, Box::new(file))
    };
    let mut bytes = Vec::new();
    let read = from.take(MAX_FILE + 1).read_to_end(&mut bytes);
    read.map_err(|e| CliError::usage(name.clone(), e.to_string()))?;
    if bytes.len() as u64 > MAX_FILE {
        return Err(CliError::usage(name, format!("the file is larger than {MAX_FILE} bytes")));
    }
    let text =
        tidemill_types::text::decode(&bytes).map_err(|e| CliError::usage(name.clone(), e.to_string()))?;
    Ok((name, text))
}

/// Reads each document of a file; one that is not YAML ends the file.
fn documents(file: &str, text: &str, namespace: &str, out: &mut Vec<Manifest>, problems: &mut Vec<String>) {
    let found = documents::split(file, text);
    if found.is_empty() {
        output::note(&format!("note: {file} contains no objects"));
    }
    for (at, value) in found {
        match value.map_err(|why| vec![why]).and_then(|value| check(at.clone(), value, namespace)) {
            Ok(manifest) => out.push(manifest),
            Err(found) => problems.extend(found.into_iter().map(|p| format!("{at}: {p}"))),
        }
    }
}

pub(super) fn check(at: String, mut value: Value, namespace: &str) -> Result<Manifest, Vec<String>> {
    let findings = normalise(&mut value);
    output::warn(findings.warnings.iter().map(|warning| format!("{at}: {warning}")));
    for note in findings.notes {
        output::note(&format!("note: {at}: {note}"));
    }
    let text = |path: &str| value.pointer(path).and_then(Value::as_str).map(str::to_owned);
    let version = format!("{GROUP}/{VERSION}");
    let mut wrong = findings.errors;
    if text("/apiVersion").as_deref() != Some(&version) {
        wrong.push(format!("apiVersion: expected {version}"));
    }
    let kind_name = text("/kind").unwrap_or_default();
    let kind = Kind::of(&kind_name);
    if kind.is_none() {
        wrong.push(format!(
            "kind: {kind_name:?} is not supported; expected Cluster, Topic, ConsumerGroup, Exchange, Mirror, User or Schema"
        ));
    }
    let name = text("/metadata/name").unwrap_or_default();
    let exported = value.pointer("/status/claimedBy");
    // `get` prints no bindings for an unmanaged object, so those are an edit.
    let unmanaged_export = exported.is_some_and(Value::is_null) && value.pointer("/spec/bindings").is_none();
    // `get` names an unmanaged object after its topic or group, whose names allow more characters.
    let own_name = ["/status/topicName", "/status/groupName", "/status/exchangeName", "/status/mirrorName"]
        .map(text)
        .contains(&Some(name.clone()));
    if !(is_object_name(&name) || exported.is_some() && own_name) {
        wrong.push(
            "metadata.name: expected a string of 1 to 253 lower-case letters, digits, '-' and '.'".to_owned(),
        );
    }
    let namespace = text("/metadata/namespace").unwrap_or_else(|| namespace.to_owned());
    if namespace.contains(|c: char| c.is_control() || c == '/') {
        wrong.push(format!("metadata.namespace: {namespace:?} contains '/' or a control character"));
    }
    let Some(kind) = kind.filter(|_| wrong.is_empty()) else { return Err(wrong) };
    let schema = schema(kind).as_ref().map_err(|e| vec![e.clone()])?;
    if kind_name != kind.name() {
        output::note(&format!("note: {at}: kind: for kubectl, write {:?}", kind.name()));
        value["kind"] = kind.name().into();
    }
    for note in normalise_choices(schema, &mut value) {
        output::note(&format!("note: {at}: {note}"));
    }
    wrong.extend(structure::check(schema, &value).into_iter().map(|p| format!("{}: {}", p.field, p.message)));
    if !wrong.is_empty() {
        return Err(wrong);
    }
    let violations = |v: Vec<Violation>| -> Result<(), Vec<String>> {
        let all: Vec<String> = v.into_iter().map(|v| format!("{}: {}", v.field, v.message)).collect();
        if all.is_empty() { Ok(()) } else { Err(all) }
    };
    // Applying the export of a deleted topic would restore it as a side effect.
    if value.pointer("/status/pendingPurgeAt").is_some() && unmanaged_export {
        output::note(&format!(
            "note: {at}: topic {name} is deleted; remove the status from its manifest to restore it"
        ));
        value["spec"]["paused"] = Value::Bool(true);
    }
    // What was written by a server is nobody's wish.
    if let Some(map) = value.as_object_mut() {
        map.remove("status");
    }
    let malformed = |e: serde_json::Error| vec![e.to_string()];
    let object = match kind {
        Kind::Cluster => {
            let raw = value.clone();
            Object::Cluster(Box::new(serde_json::from_value(value).map_err(malformed)?), raw)
        }
        Kind::Topic => {
            let topic: Topic = serde_json::from_value(value).map_err(malformed)?;
            violations(topic::validate(&topic, None))?;
            Object::Topic(Box::new(topic))
        }
        Kind::ConsumerGroup => {
            let group: ConsumerGroup = serde_json::from_value(value).map_err(malformed)?;
            violations(group::validate(&group, None))?;
            Object::Group(Box::new(group))
        }
        Kind::Exchange => {
            let exchange: Exchange = serde_json::from_value(value).map_err(malformed)?;
            violations(exchange::validate(&exchange))?;
            Object::Exchange(Box::new(exchange))
        }
        Kind::Mirror => {
            let mirror: Mirror = serde_json::from_value(value).map_err(malformed)?;
            violations(mirror::validate(&mirror))?;
            if !plan::is_beside_its_cluster(&mirror, &namespace) {
                let why = "spec.clusterRef.namespace: a Mirror must be in the namespace of its Cluster";
                return Err(vec![why.to_owned()]);
            }
            Object::Mirror(Box::new(mirror))
        }
        Kind::Schema => {
            let schema: Schema = serde_json::from_value(value).map_err(malformed)?;
            violations(tidemill_crd::schema::validate(&schema))?;
            Object::Schema(Box::new(schema))
        }
        Kind::User => {
            let user = serde_json::from_value(value).map_err(malformed)?;
            Object::User(Box::new(users::Desired::of(user, &namespace, &name).map_err(|why| vec![why])?))
        }
    };
    Ok(Manifest { at, name, namespace, object, unmanaged_export })
}

/// Parsing a schema takes far longer than checking a manifest against it, so each is parsed once.
fn schema(kind: Kind) -> &'static Result<Value, String> {
    static SCHEMAS: [OnceLock<Result<Value, String>>; 7] = [const { OnceLock::new() }; 7];
    let slot = match kind {
        Kind::Cluster => &SCHEMAS[0],
        Kind::Topic => &SCHEMAS[1],
        Kind::ConsumerGroup => &SCHEMAS[2],
        Kind::User => &SCHEMAS[3],
        Kind::Exchange => &SCHEMAS[4],
        Kind::Mirror => &SCHEMAS[5],
        Kind::Schema => &SCHEMAS[6],
    };
    slot.get_or_init(|| {
        structure::schema_of(kind.name()).map(Option::unwrap_or_default).map_err(|e| e.to_string())
    })
}

fn is_object_name(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    (1..=253).contains(&name.len())
        && name.chars().all(|c| inner(c) || c == '-' || c == '.')
        && name.starts_with(inner)
        && name.ends_with(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Manifest>, Vec<String>> {
        let (mut out, mut problems) = (Vec::new(), Vec::new());
        documents("f.yaml", text, "default", &mut out, &mut problems);
        duplicates::report(&out, &mut problems);
        if problems.is_empty() { Ok(out) } else { Err(problems) }
    }

    fn topic(name: &str, more: &str) -> String {
        format!(
            "apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata: {{name: {name}}}\nspec:\n  clusterRef: {{name: c}}\n  partitions: 3\n{more}"
        )
    }

    #[test]
    fn documents_of_one_file() {
        let text = format!("{}---\n---\n{}", topic("a", ""), topic("b", "  retention: {time: Unlimited}\n"));
        let all = read(&text).unwrap();
        assert_eq!(
            all.iter().map(Manifest::full_name).collect::<Vec<_>>(),
            ["topic.tidemill.dev/a", "topic.tidemill.dev/b"]
        );
        assert_eq!(
            (all[0].uid().as_str(), all[0].owner().as_str()),
            ("manifest:default/a", "Topic default/a")
        );
        assert_eq!(all[1].at, "f.yaml document 2", "empty ones are not counted");
    }

    #[test]
    fn a_user_is_checked_against_its_schema() {
        let user = topic("a", "").replace("Topic", "User");
        assert_eq!(read(&user).unwrap_err(), ["f.yaml document 1: spec.partitions: is not a known field"]);
        let all = read(&user.replace("partitions: 3", "grants: [read:topic:a]")).unwrap();
        assert_eq!(all[0].full_name(), "user.tidemill.dev/a");
    }

    #[test]
    fn problems_name_file_document_and_field() {
        for (text, want) in [
            (topic("a", "  colour: red\n"), "f.yaml document 1: spec.colour: is not a known field"),
            (
                topic("a", "  replication: {copies: 1, ackQuorum: 2}\n"),
                "f.yaml document 1: spec.replication: ackQuorum must not exceed copies",
            ),
            (
                topic("A", ""),
                "f.yaml document 1: metadata.name: expected a string of 1 to 253 lower-case letters, digits, '-' and '.'",
            ),
            (
                topic("a", "").replace("Topic", "Pod"),
                "f.yaml document 1: kind: \"Pod\" is not supported; expected Cluster, Topic, ConsumerGroup, Exchange, Mirror, User or Schema",
            ),
            (
                topic("a", "").replace("v1alpha1", "v9"),
                "f.yaml document 1: apiVersion: expected tidemill.dev/v1alpha1",
            ),
            (
                format!("{}---\n{}", topic("a", ""), topic("a", "")),
                "f.yaml document 2: topic.tidemill.dev/a is already defined in f.yaml document 1",
            ),
            (
                format!("{}---\n{}", topic("a", ""), topic("b", "  topicName: a\n")),
                "f.yaml document 2: spec.topicName: topic a is already used by topic.tidemill.dev/a in f.yaml document 1",
            ),
        ] {
            assert_eq!(read(&text).unwrap_err(), [want], "{text}");
        }
        assert!(read("a: [").unwrap_err()[0].starts_with("f.yaml document 1: "));
    }
}
