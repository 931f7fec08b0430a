//! Finds the file that has a build's mistake or makes its change. The programs name only the file that declares an object.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use serde_json::Value;
use tidemill_crd::validation;

use super::{
    builds::{Attempt, Attempts},
    finding::ObjectId,
    paths,
    tree::{Document, Tree},
};

/// The texts of the files that a commit adds to a build or changes, by their paths from the built folder.
type Changes = BTreeMap<PathBuf, String>;

fn changes(before: Option<&Attempt>, after: &Attempt) -> Changes {
    after.job.inputs.changed_since(before.map(|before| &before.job.inputs))
}

fn place(attempt: &Attempt, file: &Path) -> String {
    paths::normalise(&attempt.job.inputs.folder.join(file)).display().to_string()
}

/// The changed file that a program's message names last, or else the only one, by its path in the repository.
pub(super) fn rejected_file(before: Option<&Attempt>, after: &Attempt, message: &str) -> String {
    let changed = changes(before, after);
    let position = |path: &Path| {
        let ends = path.ancestors().skip(1).filter_map(|start| path.strip_prefix(start).ok()?.to_str());
        // Of two files with the same name, the one whose folder is named too wins.
        ends.filter_map(|end| Some((message.rfind(end)? + end.len(), end.len()))).max()
    };
    let named = changed.keys().filter_map(|path| Some((position(path)?, path))).max().map(|(_, path)| path);
    let only = if changed.len() == 1 { changed.keys().next() } else { None };
    let inputs = &after.job.inputs;
    named.or(only).map_or_else(|| after.at.clone(), |file| inputs.shown(&inputs.folder.join(file)))
}

/// The name of an object's first invalid field, and the text that is wrong.
fn mistake(object: &Value) -> Option<(String, String)> {
    let violation = validation::validate_strictly(object, None).into_iter().next()?;
    let key = violation.field.rsplit('.').next()?.to_owned();
    let wrong =
        match object.pointer(&format!("/{}", violation.field.replace(['.', '['], "/").replace(']', "")))? {
            _ if violation.message.contains("not a known field") => key.clone(),
            Value::String(text) => text.clone(),
            Value::Number(number) => number.to_string(),
            _ => return None,
        };
    Some((key, wrong))
}

/// The place that has written an invalid field. Values files have the value under a name of their own.
fn source_of_mistake(
    object: &Value,
    file: &Path,
    [all, changed]: &[Changes; 2],
    after: &Attempt,
) -> Option<String> {
    let (key, wrong) = mistake(object)?;
    let candidates = all.iter().filter(|(_, text)| text.contains(&wrong));
    let best = candidates.max_by_key(|(path, text)| {
        (text.contains(&key), changed.contains_key(*path), path.as_path() == file)
    });
    match best {
        Some((path, _)) => Some(place(after, path)),
        None => after.job.inputs.any_text(|text| text.contains(&wrong)).then(|| after.at.clone()),
    }
}

/// Gives each built object that changes or is invalid the place of the patch or the values that cause it.
pub(super) fn name_files(base: (&Tree, &Attempts), new: (&mut Tree, &Attempts)) {
    let ((base, before), (new, after)) = (base, new);
    let built = base.documents.iter().filter(|object| object.build.is_some());
    let old: BTreeMap<ObjectId, &Document> = built.map(|object| (object.id(), object)).collect();
    let declaring: BTreeSet<_> = new.documents.iter().filter_map(|object| object.build.clone()).collect();
    let mut known = BTreeMap::new();
    for object in &mut new.documents {
        let Some((target, file)) = &object.build else { continue };
        let (id, before) = (object.id(), before.all.get(target));
        let Some(after) = after.all.get(target) else { continue };
        if old.get(&id).is_some_and(|old| old.value == object.value) {
            continue;
        }
        let texts: &[Changes; 2] =
            known.entry(target.clone()).or_insert_with(|| [changes(None, after), changes(before, after)]);
        let changed = &texts[1];
        if let Some(at) = source_of_mistake(&object.value, file, texts, after) {
            object.at = at;
            continue;
        }
        let Some(before) = before else { continue };
        if !old.contains_key(&id) || changed.contains_key(file) {
            continue;
        }
        let mut candidates: Vec<_> = changed.iter().collect();
        candidates.retain(|(path, _)| {
            !path.ends_with("Chart.yaml") && !declaring.contains(&(target.clone(), (*path).clone()))
        });
        if candidates.len() > 1 {
            candidates.retain(|(_, text)| text.contains(&id.name));
        }
        if let [(path, _)] = candidates[..] {
            object.at = place(after, path);
        } else if changed.is_empty() && after.job.fingerprint() != before.job.fingerprint() {
            object.at.clone_from(&after.at);
        }
    }
}
