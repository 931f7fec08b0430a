//! `tidemill schema check --against`: compares files without a cluster.

use std::path::{Path, PathBuf};

use tidemill_cli_common::{error::CliError, output};
use tidemill_schema::Schema;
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
        let parsed =
            versions.iter().map(|(set, old)| parse_earlier(set, old)).collect::<Result<Vec<_>, _>>()?;
        let findings = schema.check_level(level, &parsed.iter().collect::<Vec<_>>());
        let findings =
            findings.into_iter().map(|(index, finding)| (versions[index].1.at.clone(), finding)).collect();
        results.push(Checked { entry, level: names::wire(level), is_new: versions.is_empty(), findings });
    }
    Ok(results)
}

fn parse_earlier(set: &Set, entry: &Entry) -> Result<Schema, CliError> {
    // Only the error for a missing reference has help.
    let help = "give --against one directory or file that also has the earlier Schemas that it references";
    set.parse(entry).map_err(|e| if e.help.is_some() { e.help(help) } else { e })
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
            let old = imports::load(&file, format, &counterpart.subject, &import_dirs(args, input, &file))
                .map_err(|e| CliError {
                    help: e.help.map(|help| help.replace("--import-dir", "--against-import-dir")),
                    ..e
                })?;
            check_shared_imports(args, &file, &old, new)?;
            Ok(old)
        }
        (Input::Manifests(old), Input::Manifests(_)) => Ok(objects::ordered(&old)?.0),
        (Input::Manifests(old), Input::Schema(_)) => {
            let mut old = objects::ordered(&old)?.0;
            let index = main(&old)?;
            old.entries[index].subject = args.subject.clone().unwrap_or_default();
            Ok(old)
        }
    }
}

/// An import that is compared with itself hides its changes, so the user must ask for that.
fn check_shared_imports(args: &CheckArgs, file: &File, old: &Set, new: &Set) -> Result<(), CliError> {
    let imports = old.entries.iter().rev().skip(1);
    for shared in imports.filter(|import| new.entries.iter().any(|entry| entry.at == import.at)) {
        let why = format!(
            "both versions import the same file {:?}, so its changes are not checked",
            shared.subject
        );
        if args.against_dirs.is_empty() {
            return Err(CliError::usage(&file.name, why).help(
"give the earlier imports with --against-import-dir DIR; if they have not changed, give their current directory"));
        }
        output::warn([why]);
    }
    Ok(())
}

/// Where the imports of an earlier file are. The current import directories are no fallback, because they have the new versions.
fn import_dirs(args: &CheckArgs, input: &Input, old: &File) -> Vec<PathBuf> {
    if !args.against_dirs.is_empty() {
        return args.against_dirs.clone();
    }
    let mut dirs = Vec::new();
    if let (Input::Schema(new @ File { dir: Some(new_dir), .. }), Some(old_dir)) = (input, &old.dir) {
        dirs.extend(args.reading.dirs(new).iter().filter_map(|dir| in_earlier_tree(dir, new_dir, old_dir)));
    }
    dirs.extend(old.dir.clone().filter(|dir| !dirs.contains(dir)));
    dirs
}

/// For files in `new/shop` and `old/shop`, the directory `new/vendor` becomes `old/vendor`, if that exists.
fn in_earlier_tree(dir: &Path, new: &Path, old: &Path) -> Option<PathBuf> {
    let (new_root, old_root) =
        new.ancestors().zip(old.ancestors()).find(|(new, old)| new.file_name() != old.file_name())?;
    let found = old_root.join(dir.canonicalize().ok()?.strip_prefix(new_root).ok()?);
    found.canonicalize().ok().filter(|found| found.is_dir())
}
