//! A folder of metadata backups, named `TIME-CLUSTER.backup`.

use std::{
    fs,
    path::{Path, PathBuf},
    time::SystemTime,
};

use clap::Args;
use tidemill_cli_common::{
    error::{CliError, unreadable},
    files,
};
use tidemill_metadata::State;
use tidemill_types::{ClusterId, ErrorCode};

/// A day of hourly backups.
pub const DEFAULT_KEEP: u16 = 24;

/// `tidemill admin metadata backup`.
#[derive(Debug, Args)]
pub struct FolderArgs {
    /// The folder. It is created if it does not exist.
    folder: PathBuf,
    /// Number of this cluster's backups to keep. Other files are never deleted.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_KEEP, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    keep: u16,
    /// Write the name of the new backup to this file. [default: none]
    #[arg(long, value_name = "FILE")]
    name_file: Option<PathBuf>,
}

impl FolderArgs {
    /// Adds the snapshot `bytes` of `state`, deletes the oldest backups, and returns the new file.
    pub(super) fn add(&self, state: &State, bytes: &[u8]) -> Result<PathBuf, CliError> {
        // A quorum in the middle of a restore has the cluster's ID and nothing else, and must not displace the real backups.
        let cluster = state.cluster().filter(|_| state.members().next().is_some()).ok_or_else(|| {
            CliError::new(
                "back up the metadata",
                "no bookie or broker has joined the quorum",
                ErrorCode::WrongState,
            )
        })?;
        // Its backups have the original's cluster ID, and would displace the original's.
        if state.is_drill() {
            let why = tidemill_types::restore::DRILL_NOTICE;
            return Err(CliError::new("back up the metadata", why, ErrorCode::WrongState)
                .help("`tidemill admin metadata export FILE` writes a single file"));
        }
        if state.is_rebuilding() {
            let why = "it is still being rebuilt from the bookies";
            return Err(CliError::new("back up the metadata", why, ErrorCode::WrongState)
                .help("`tidemill admin rebuild status` shows what the rebuild waits for"));
        }
        fs::create_dir_all(&self.folder).map_err(failed("create", &self.folder))?;
        let time = humantime::format_rfc3339_millis(SystemTime::now()).to_string().replace(['-', ':'], "");
        let name = format!("{time}-{cluster}.backup");
        let (file, mut keep) = (self.folder.join(&name), usize::from(self.keep));
        if state.may_be_copy() {
            keep = usize::MAX;
            tidemill_cli_common::output::note(
                "note: no backup is deleted, because the cluster that this one was restored from may still run",
            );
        }
        // On a full disk, lowering --keep has to make room first.
        self.prune(cluster, &file, keep)?;
        files::replace(&file, bytes, files::PRIVATE).map_err(failed("write", &file))?;
        self.prune(cluster, &file, keep - 1)?;
        if let Some(path) = &self.name_file {
            fs::write(path, name).map_err(failed("write", path))?;
        }
        Ok(file)
    }

    /// Keeps the file `new`, and the newest `others` besides it.
    fn prune(&self, cluster: ClusterId, new: &Path, others: usize) -> Result<(), CliError> {
        let own = list(&self.folder)?.into_iter().filter(|(file, id)| *id == cluster && file != new);
        own.skip(others).try_for_each(|(file, _)| fs::remove_file(&file).map_err(failed("delete", &file)))
    }
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(std::io::Error) -> CliError {
    let what = format!("{verb} {}", path.display());
    move |error| CliError::usage(what, error.to_string())
}

/// The newest backup of `cluster`, or of the only cluster that has any; `None` if the folder has no backups at all.
pub(super) fn newest(folder: &Path, cluster: Option<ClusterId>) -> Result<Option<PathBuf>, CliError> {
    let all = list(folder)?;
    let Some((latest, of)) = all.first() else { return Ok(None) };
    let refuse = |why: String| CliError::usage(format!("choose a backup in {}", folder.display()), why);
    if cluster.is_none() && all.iter().any(|(_, id)| id != of) {
        let why = format!("it has backups of several clusters, and the newest is {}", latest.display());
        return Err(refuse(why).help("name the file, or add --cluster-id"));
    }
    let wanted = cluster.unwrap_or(*of);
    let found = all.into_iter().find(|(_, id)| *id == wanted);
    found.map(|(file, _)| Some(file)).ok_or_else(|| refuse(format!("it has no backup of cluster {wanted}")))
}

/// The backups with their clusters, the newest first.
fn list(folder: &Path) -> Result<Vec<(PathBuf, ClusterId)>, CliError> {
    let mut backups = Vec::new();
    for entry in fs::read_dir(folder).map_err(|e| unreadable(folder, &e))? {
        let file = entry.map_err(|e| unreadable(folder, &e))?.path();
        backups.extend(cluster_of(&file).map(|cluster| (file, cluster)));
    }
    backups.sort_by(|a, b| b.0.cmp(&a.0));
    Ok(backups)
}

fn cluster_of(file: &Path) -> Option<ClusterId> {
    let (time, cluster) = file.file_name()?.to_str()?.strip_suffix(".backup")?.split_once('-')?;
    let shape = time.replace(|c: char| c.is_ascii_digit(), "0");
    cluster.parse().ok().filter(|_| shape == "00000000T000000.000Z")
}
