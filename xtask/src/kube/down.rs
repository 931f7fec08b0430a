//! From a cluster to nothing.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;

use super::node::Node;
use super::process::{kill_strays, names, output, stop};
use super::state::State;
use super::tools::Tools;
use super::{network, volumes};

/// How long a process may take to end when it is asked to.
const PATIENCE: Duration = Duration::from_secs(5);

/// Ends everything. Works on what is left of a cluster, too.
pub(super) fn down(state: &State, tools: &Tools) -> anyhow::Result<()> {
    if !state.dir().exists() {
        return network::remove();
    }
    let made = made_volumes(state, tools);
    // Kubelets first, so that nothing starts again what is ended; the store last.
    let all = names(state)?;
    let kubelets = || all.iter().filter(|name| name.starts_with("kubelet-"));
    for name in kubelets() {
        stop(state, name, PATIENCE)?;
    }
    for number in state.nodes()? {
        Node::existing(state, number)?.kill_containers(tools)?;
    }
    for name in all.iter().filter(|name| *name != "etcd") {
        stop(state, name, PATIENCE)?;
    }
    stop(state, "etcd", PATIENCE)?;
    let folder = state.dir().display().to_string();
    kill_strays(&folder)?;
    unmount(&folder)?;
    network::remove()?;
    for volume in made {
        fs::remove_dir_all(&volume).with_context(|| volume.display().to_string())?;
    }
    remove_dead_links(state)?;
    fs::remove_dir_all(state.dir()).with_context(|| folder)
}

/// The folders of the cluster's volumes, as far as it can still tell.
fn made_volumes(state: &State, tools: &Tools) -> Vec<PathBuf> {
    let path = "jsonpath={range .items[*]}{.spec.hostPath.path}{\"\\n\"}{end}";
    let told = output(tools.kubectl(state).args(["get", "pv", "--request-timeout=5s", "-o", path]));
    let told = told.unwrap_or_default();
    let own = told.lines().map(Path::new).filter(|path| path.parent() == Some(Path::new(volumes::FOLDER)));
    own.filter(|path| path.is_dir()).map(Path::to_path_buf).collect()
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
