//! From a cluster to nothing.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::node::Node;
use super::process::{kill_strays, names, output, stop, wait};
use super::state::State;
use super::tools::Tools;
use super::{network, volumes};

/// How long a process may take to end when it is asked to.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long what was killed may go on changing its files and mounts: a signal does not wait for its process.
const DYING: Duration = Duration::from_secs(30);

/// Ends everything. Works on what is left of a cluster, too.
pub(super) fn down(state: &State, tools: &Tools) -> anyhow::Result<()> {
    if !state.dir().exists() {
        return network::remove();
    }
    // It makes and removes volumes, and tests do not wait for their namespaces to go: only without it does the list hold.
    stop(state, "kube-controller-manager", PATIENCE)?;
    let made = made_volumes(state, tools);
    // Then kubelets, so that nothing starts again what is ended; the store last.
    let all = names(state)?;
    let kubelets = || all.iter().filter(|name| name.starts_with("kubelet-"));
    for name in kubelets() {
        stop(state, name, PATIENCE)?;
    }
    for number in state.nodes()? {
        Node::existing(state, number)?.kill_containers()?;
    }
    for name in all.iter().filter(|name| *name != "etcd") {
        stop(state, name, PATIENCE)?;
    }
    stop(state, "etcd", PATIENCE)?;
    let folder = state.dir().display().to_string();
    kill_strays(&folder)?;
    wait("the end of the mounts", DYING, || unmount(&folder))?;
    network::remove()?;
    for volume in made {
        remove(&volume)?;
    }
    remove_dead_links(state)?;
    remove(state.dir())
}

/// Removes a folder that may be gone already, or still be written to.
fn remove(folder: &Path) -> anyhow::Result<()> {
    wait(&format!("the removal of {}", folder.display()), DYING, || match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    })
}

/// The folders of the cluster's volumes, as far as it can still tell.
fn made_volumes(state: &State, tools: &Tools) -> Vec<PathBuf> {
    let path = "jsonpath={range .items[*]}{.spec.hostPath.path}{\"\\n\"}{end}";
    let told = output(tools.kubectl(state).args(["get", "pv", "--request-timeout=5s", "-o", path]));
    let told = told.unwrap_or_default();
    let own = told.lines().map(Path::new).filter(|path| path.parent() == Some(Path::new(volumes::FOLDER)));
    own.map(Path::to_path_buf).collect()
}

/// Takes away what the container runtimes and kubelets mounted, the innermost first.
fn unmount(folder: &str) -> anyhow::Result<()> {
    let inside = format!("{folder}/");
    let mounts = fs::read_to_string("/proc/mounts")?;
    let mut places: Vec<&str> = mounts
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        .filter(|place| place.starts_with(&inside))
        .collect();
    places.sort_unstable_by(|a, b| b.cmp(a));
    for place in places {
        output(Command::new("umount").args(["-l", place]))?;
    }
    Ok(())
}

/// Kubelets keep links to logs in a folder that no setting moves.
fn remove_dead_links(state: &State) -> anyhow::Result<()> {
    let folder = Path::new("/var/log/containers");
    if !folder.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if fs::read_link(&path).is_ok_and(|target| target.starts_with(state.dir())) {
            fs::remove_file(&path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_is_gone_already_is_no_failure() {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path().join("volume");
        fs::create_dir_all(volume.join("data")).unwrap();
        remove(&volume).unwrap();
        assert!(!volume.exists());
        remove(&volume).unwrap();
    }
}
