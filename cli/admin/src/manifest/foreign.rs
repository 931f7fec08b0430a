//! For commands that convert the manifests of another system into ours.

use std::path::PathBuf;

use serde_json::Value;
use tidemill_cli_common::error::CliError;

use super::{
    documents, folders,
    read::{self, MAX_DOCUMENTS},
};

/// The objects of any kind in these files and folders, each with its place.
pub(crate) fn objects(files: &[PathBuf]) -> Result<Vec<(String, Value)>, CliError> {
    let files: Vec<PathBuf> = files.iter().flat_map(|file| folders::split(file)).collect();
    let mut objects = Vec::new();
    for path in read::paths(&folders::with_subfolders(&files)?, true)? {
        let (name, text) = read::content(&path)?;
        for (at, object) in documents::split(&name, &text) {
            objects.push((at.clone(), object.map_err(|why| CliError::usage(at, why))?));
        }
        if objects.len() > MAX_DOCUMENTS {
            return Err(CliError::usage("manifests", format!("more than {MAX_DOCUMENTS} documents")));
        }
    }
    Ok(objects)
}

/// Checks a generated object as `tidemill apply` would.
pub(crate) fn validate(object: &Value) -> Result<(), String> {
    read::check("output".to_owned(), object.clone(), "default").map(drop).map_err(|all| all.join("; "))
}
