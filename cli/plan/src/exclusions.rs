//! The committed list of what need not be built, because it has no Tidemill objects.

use std::path::{Path, PathBuf};

use tidemill_cli_common::error::CliError;

use super::{finding::ObjectId, glob, walk};

/// The list's name at the root of a repository.
pub(super) const FILE: &str = ".tidemill-plan-ignore";

/// The lines of the base's list. The new side's does not count, or a commit could exclude its own change.
#[derive(Default)]
pub(super) struct Exclusions(String);

impl Exclusions {
    pub(super) fn read(roots: &[PathBuf]) -> Result<Self, CliError> {
        let Some(file) = roots.iter().map(|root| root.join(FILE)).find(|file| file.is_file()) else {
            return Ok(Self::default());
        };
        let text = walk::optional_text(&file)?;
        // People copy a path as Flux writes it.
        let lines =
            text.lines().map(str::trim).map(|line| if line.starts_with("./") { &line[1..] } else { line });
        Ok(Self(lines.collect::<Vec<_>>().join("\n")))
    }

    /// Whether the list has this line, or a pattern that covers it.
    pub(super) fn cover(&self, line: &str) -> bool {
        self.0.lines().any(|own| own == line)
            || glob::ignores(&self.0, &format!("{}/", line.trim_start_matches('/'))) == Some(true)
    }
}

/// The line for a folder or a packed chart in the repository `top`.
pub(super) fn line_of_path(top: &Path, path: &Path) -> String {
    let inner = path.strip_prefix(top).unwrap_or(path);
    if inner.as_os_str().is_empty() { "/.".to_owned() } else { format!("/{}", inner.display()) }
}

/// The line for an applier whose manifests or chart are in no local folder.
pub(super) fn line_of_applier(id: &ObjectId) -> String {
    format!("{}/{}/{}", id.kind, id.namespace, id.name).replace("//", "/")
}
