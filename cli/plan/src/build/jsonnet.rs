//! Lists the inputs of the Jsonnet files that Argo CD evaluates. The plan only compares them.

use std::path::{Path, PathBuf};

use serde_json::Value;
use tidemill_types::text::decode;

use super::Inputs;
use crate::tree::items;

/// `files` with everything that they import. `options` are Argo CD's for Jsonnet, whose paths start at `top`.
pub(crate) fn inputs([root, top, folder]: [&Path; 3], files: Vec<PathBuf>, options: &Value) -> Inputs {
    let mut inputs = Inputs::new(root, folder);
    let libraries = items(&options["libs"]).iter().filter_map(Value::as_str);
    let libraries: Vec<PathBuf> = libraries.map(|path| top.join(path.trim_start_matches('/'))).collect();
    let mut pending = files;
    while let Some(path) = pending.pop() {
        let Some(real) = inputs.resolve(&path).filter(|real| !inputs.files.contains_key(real)) else {
            continue;
        };
        let Some(content) = inputs.add_file(&real, &real) else { continue };
        let own = [path.parent().unwrap_or(folder), folder];
        // An imported file that is no text imports nothing.
        let Ok(text) = decode(&content) else { continue };
        for name in imports(&text) {
            let folders = own.into_iter().chain(libraries.iter().map(PathBuf::as_path));
            pending.extend(folders.map(|folder| folder.join(name)).filter(|path| path.is_file()));
        }
    }
    inputs
}

/// Jsonnet allows no computed imports, so each is the first string after `import`, `importstr` or `importbin`.
fn imports(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices("import").filter_map(|(start, _)| text[start..].split(['"', '\'']).nth(1))
}
