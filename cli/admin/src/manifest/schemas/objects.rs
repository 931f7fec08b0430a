//! Finds the Schema objects among manifests, and sorts them by their references.

use std::{
    collections::{BTreeSet, HashMap},
    path::Path,
};

use tidemill_cli_common::error::CliError;
use tidemill_crd::{Schema, schema::ReferenceSpec};
use tidemill_types::schema::SchemaType;

use crate::{
    manifest::{
        documents, duplicates, folders,
        read::{self, Manifest, Object},
    },
    schema::set::{Entry, Set, Target},
};

/// A manifest and its content.
pub type Declared<'a> = (&'a Manifest, &'a Schema);

fn declared(m: &Manifest) -> Option<Declared<'_>> {
    if let Object::Schema(schema) = &m.object { Some((m, schema)) } else { None }
}

/// The Schema objects of a file. It may have objects of any other kind.
pub(crate) fn in_text(file: &str, text: &str) -> Result<Vec<Manifest>, CliError> {
    let mut found = Vec::new();
    for (at, value) in documents::split(file, text) {
        let value = value.map_err(|why| CliError::usage(&at, why))?;
        let kind = value["kind"].as_str().unwrap_or_default();
        // A mistyped kind must not escape the check.
        let is_ours =
            value["apiVersion"].as_str().is_none_or(|version| version.starts_with(tidemill_crd::GROUP));
        if kind.eq_ignore_ascii_case("Schema") || is_ours && value["spec"].get("definition").is_some() {
            found.push(
                read::check(at.clone(), value, "default")
                    .map_err(|all| CliError::usage(at, all.join("; ")))?,
            );
        }
    }
    Ok(found)
}

/// The Schema objects in a directory and its subdirectories.
pub(crate) fn in_directory(path: &Path) -> Result<Vec<Manifest>, CliError> {
    let mut found = Vec::new();
    let paths = folders::with_subfolders(&[path.to_owned()]).and_then(|all| read::paths(&all, true));
    // The help for a kustomize folder must not suggest applying it.
    let reword =
        |e: CliError| CliError { help: e.help.map(|help| help.replace("apply -f -", "schema check -")), ..e };
    for path in paths.map_err(reword)? {
        let (name, text) = read::content(&path)?;
        found.extend(in_text(&name, &text)?);
        if found.len() > read::MAX_DOCUMENTS {
            return Err(CliError::usage("manifests", format!("more than {} documents", read::MAX_DOCUMENTS)));
        }
    }
    Ok(found)
}

pub(crate) fn check_unique(all: &[Manifest]) -> Result<(), CliError> {
    let mut problems = Vec::new();
    duplicates::report(all, &mut problems);
    problems.first().map_or(Ok(()), |problem| Err(CliError::usage("manifests", problem)))
}

/// The Schema objects in reference order, as a set and as manifests.
pub fn ordered(manifests: &[Manifest]) -> Result<(Set, Vec<Declared<'_>>), CliError> {
    let all = sort(&manifests.iter().filter_map(declared).collect::<Vec<_>>())?;
    let positions = by_name(&all);
    let entry = |(m, schema): &Declared<'_>| {
        let target = |reference: &ReferenceSpec| match &reference.schema_ref {
            Some(name) => positions.get(&(m.namespace.as_str(), name.as_str())).map_or_else(
                || Target::Object { namespace: m.namespace.clone(), name: name.clone() },
                |index| Target::Entry(*index),
            ),
            None => Target::Version {
                subject: reference.subject.clone().unwrap_or_default(),
                version: reference.version.unwrap_or_default(),
            },
        };
        Entry {
            at: m.at.clone(),
            subject: schema.subject().to_owned(),
            format: SchemaType::from(schema.spec.type_).into(),
            definition: schema.spec.definition.clone(),
            references: schema.spec.references.iter().map(|r| (r.name.clone(), target(r))).collect(),
            level: Some(schema.spec.compatibility.into()),
        }
    };
    Ok((Set { entries: all.iter().map(entry).collect() }, all))
}

fn by_name<'a>(all: &[Declared<'a>]) -> HashMap<(&'a str, &'a str), usize> {
    all.iter().enumerate().map(|(index, (m, _))| ((m.namespace.as_str(), m.name.as_str()), index)).collect()
}

/// Fixed versions order the objects too if they can, because the same files may create them. They may form a cycle.
fn sort<'a>(all: &[Declared<'a>]) -> Result<Vec<Declared<'a>>, CliError> {
    let subjects = all.iter().enumerate().map(|(index, (_, schema))| (schema.subject(), index)).collect();
    sort_with(all, &subjects).or_else(|_| sort_with(all, &HashMap::new()))
}

fn sort_with<'a>(
    all: &[Declared<'a>],
    subjects: &HashMap<&str, usize>,
) -> Result<Vec<Declared<'a>>, CliError> {
    let names = by_name(all);
    let (mut users, mut waiting) = (vec![Vec::new(); all.len()], vec![0_usize; all.len()]);
    for (index, (m, schema)) in all.iter().enumerate() {
        let fixed = schema.spec.references.iter().filter_map(|r| subjects.get(r.subject.as_deref()?));
        for used in
            schema.schema_refs().filter_map(|name| names.get(&(m.namespace.as_str(), name))).chain(fixed)
        {
            users[*used].push(index);
            waiting[index] += 1;
        }
    }
    let mut ready: BTreeSet<usize> = (0..all.len()).filter(|index| waiting[*index] == 0).collect();
    let mut sorted = Vec::new();
    while let Some(index) = ready.pop_first() {
        sorted.push(all[index]);
        for &user in &users[index] {
            waiting[user] -= 1;
            ready.extend((waiting[user] == 0).then_some(user));
        }
    }
    match waiting.iter().position(|count| *count > 0).map(|index| all[index].0) {
        Some(m) => Err(CliError::usage(
            &m.at,
            format!("spec.references: the schemaRefs of {} lead to a cycle", m.full_name()),
        )),
        None => Ok(sorted),
    }
}
