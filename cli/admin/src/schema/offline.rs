//! `tidemill schema check --against`: compares files without a cluster.

use std::path::PathBuf;

use tidemill_cli_common::{error::CliError, output};
use tidemill_types::schema::Compatibility;

use super::{
    check::CheckArgs,
    file::{File, Input},
    imports, names,
    report::Checked,
    set::{Entry, Set},
};
use crate::manifest::schemas::objects;

/// Compares each wanted schema with those of the same subject in the earlier inputs.
pub(super) fn check<'a>(
    args: &CheckArgs,
    input: &Input,
    new: &'a Set,
    is_wanted: &dyn Fn(&Entry) -> bool,
) -> Result<Vec<Checked<'a>>, CliError> {
    let history =
        args.against.iter().map(|path| earlier(args, input, new, path)).collect::<Result<Vec<_>, _>>()?;
    let mut results = Vec::new();
    for entry in new.entries.iter().filter(|entry| is_wanted(entry)) {
        let level = args.compatibility.or(entry.level).unwrap_or(Compatibility::BackwardTransitive);
        let versions: Vec<(&Set, &Entry)> =
            history.iter().filter_map(|set| Some((set, set.find(&entry.subject)?))).collect();
        let schema = new.parse(entry)?;
        let parsed = versions.iter().map(|(set, old)| set.parse(old)).collect::<Result<Vec<_>, _>>()?;
        let findings = schema.check_level(level, &parsed.iter().collect::<Vec<_>>());
        let findings =
            findings.into_iter().map(|(index, finding)| (versions[index].1.at.clone(), finding)).collect();
        results.push(Checked { entry, level: names::wire(level), is_new: versions.is_empty(), findings });
    }
    Ok(results)
}

/// Reads an earlier version. A schema file has no subject, so it gets that of its counterpart.
fn earlier(args: &CheckArgs, input: &Input, new: &Set, path: &PathBuf) -> Result<Set, CliError> {
    let main = |set: &Set| {
        let named = |subject: &String| set.entries.iter().position(|entry| entry.subject == *subject);
        args.subject.as_ref().map_or_else(|| set.root(), named).ok_or_else(|| {
            CliError::usage(
                path.display().to_string(),
                "cannot tell which Schema object to compare with the schema file",
            )
            .help("give the object's subject with --subject")
        })
    };
    match (Input::read(std::slice::from_ref(path))?, input) {
        (Input::Schema(file), _) => {
            let counterpart = &new.entries[main(new)?];
            let format = args.reading.format(&file, Some(counterpart.format));
            let old = imports::load(&file, format, &counterpart.subject, &import_dirs(args, input, &file))?;
            let is_shared = |entry: &&Entry| new.find(&entry.subject).is_some_and(|new| new.at == entry.at);
            output::warn(old.entries.iter().rev().skip(1).filter(is_shared).map(|entry| {
                format!("both versions import the same file {}, so its changes are not checked; see --against-import-dir", entry.subject)
            }));
            Ok(old)
        }
        (Input::Manifests(mut old), Input::Manifests(current)) => {
            objects::add_referenced(&mut old, current);
            Ok(objects::ordered(&old)?.0)
        }
        (Input::Manifests(old), Input::Schema(_)) => {
            let mut old = objects::ordered(&old)?.0;
            let index = main(&old)?;
            old.entries[index].subject = args.subject.clone().unwrap_or_default();
            Ok(old)
        }
    }
}

fn import_dirs(args: &CheckArgs, input: &Input, old: &File) -> Vec<PathBuf> {
    if !args.against_dirs.is_empty() {
        return args.against_dirs.clone();
    }
    let new = if let Input::Schema(file) = input { file } else { old };
    old.dir.iter().cloned().chain(args.reading.dirs(new)).collect()
}
