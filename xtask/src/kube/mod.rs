//! `cargo xtask kube`: a real Kubernetes cluster on this machine, of plain processes, for the tests in `e2e/`.
//!
//! The programs come from conda-forge, and containerd from the machine; see `e2e/README.md` for the other
//! prerequisites. The cluster lives in a network namespace of its own: its addresses, ports and firewall rules meet nobody
//! else's, and go away with it.

mod control_plane;
mod down;
mod network;
mod node;
mod process;
mod state;
mod tools;
mod up;
mod volumes;

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};

pub(crate) use process::{output, run as run_command};
pub(crate) use state::State;
pub(crate) use tools::Tools;
pub(crate) use volumes::this_program;

use crate::workspace::Workspace;

/// More nodes than this have no address set aside.
const MOST_NODES: u8 = 9;
/// How often a cluster is started before its failure counts.
const STARTS: u8 = 2;

/// Flags of `cargo xtask kube`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Install the cluster's programs into the cache, unless they are already there
    Build,
    /// Start a cluster
    Up {
        /// Nodes, each in a zone of its own
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=i64::from(MOST_NODES)))]
        nodes: u8,
    },
    /// Bring images (OCI or docker archives) onto every node
    Load {
        /// The archives
        #[arg(required = true)]
        archives: Vec<PathBuf>,
    },
    /// Print what a shell needs: eval "$(cargo xtask kube env)"
    Env,
    /// Nodes and pods
    Status,
    /// Kill a node with everything that runs on it
    KillNode {
        /// Its number, from 0
        number: u8,
    },
    /// Start a killed node again, with what is left on its disk
    StartNode {
        /// Its number, from 0
        number: u8,
    },
    /// Make new volumes writable for everybody; runs for as long as the cluster does
    #[command(hide = true)]
    OpenVolumes,
    /// End everything that `up` started and remove its folder
    Down,
}

/// Runs the command.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let tools = Tools::new(workspace)?;
    let state = State::default_place();
    match &args.command {
        Command::Build => tools.build(workspace)?,
        Command::Up { nodes } => {
            up(workspace, *nodes)?;
            println!(
                "up: {nodes} node(s); eval \"$(cargo xtask kube env)\" for kubectl, helm and KUBECONFIG"
            );
        }
        Command::Load { archives } => load(&state, archives)?,
        Command::Env => {
            println!("export KUBECONFIG={}", state.kubeconfig().display());
            println!("export PATH={}:$PATH", tools.dir().display());
        }
        Command::Status => {
            state.must_be_up()?;
            process::run(tools.kubectl(&state).args([
                "get",
                "nodes,pods",
                "--all-namespaces",
                "-o",
                "wide",
            ]))?;
        }
        Command::KillNode { number } => node::Node::existing(&state, *number)?.kill()?,
        Command::StartNode { number } => node::Node::existing(&state, *number)?.start_again(&tools)?,
        Command::OpenVolumes => match volumes::open()? {},
        Command::Down => down(&state, &tools)?,
    }
    Ok(true)
}

/// Starts a cluster; what was started is ended again when it does not come up.
pub(crate) fn up(workspace: &Workspace, nodes: u8) -> anyhow::Result<State> {
    let tools = Tools::new(workspace)?;
    tools.build(workspace)?;
    let state = State::default_place();
    if process::all_died(&state)? {
        println!("no process of the cluster in {} is running; removing its directory", state.dir().display());
        down(&state, &tools).context("cannot clean up an earlier cluster")?;
    }
    ensure!(!state.is_up(), "{} is in use: stop it with `cargo xtask kube down`", state.dir().display());
    // Kubernetes' servers exit after a passing error and expect a supervisor to restart them, which this cluster lacks.
    let mut attempts = 0;
    loop {
        attempts += 1;
        let Err(error) = up::up(workspace, &tools, &state, nodes) else { return Ok(state) };
        let failure = describe_failure(&state, &error);
        if let Err(more) = down(&state, &tools) {
            bail!("{failure}\nand it could not be stopped: {more:#}");
        }
        ensure!(attempts < STARTS, failure);
        eprintln!("warning: {failure}\nstarting it again");
    }
}

/// The cause comes first, because a summary keeps only the first lines of an error.
fn describe_failure(state: &State, error: &anyhow::Error) -> String {
    let exited = process::exited(state).unwrap_or_else(|error| vec![format!("unknown ({error:#})")]);
    format!(
        "the cluster did not come up: {error:#}\nprocesses that exited: {exited:?}\n{}",
        state.last_lines(&exited)
    )
}

/// Brings images onto every node.
pub(crate) fn load(state: &State, archives: &[PathBuf]) -> anyhow::Result<()> {
    state.must_be_up()?;
    for number in state.nodes()? {
        for archive in archives {
            node::Node::existing(state, number)?
                .import(archive)
                .with_context(|| format!("image {} on node {number}", archive.display()))?;
        }
    }
    Ok(())
}

/// Gives an image another name on every node, as written out by container runtimes.
pub(crate) fn tag(state: &State, from: &str, to: &str) -> anyhow::Result<()> {
    state.must_be_up()?;
    for number in state.nodes()? {
        node::Node::existing(state, number)?
            .tag(from, to)
            .with_context(|| format!("image {from} as {to} on node {number}"))?;
    }
    Ok(())
}

/// Ends everything that was started and removes what it left.
pub(crate) fn down(state: &State, tools: &Tools) -> anyhow::Result<()> {
    down::down(state, tools)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_failure_begins_with_its_cause_and_the_log_of_the_process_that_exited() {
        let dir = tempfile::tempdir().unwrap();
        let state = State::at(dir.path());
        fs::create_dir_all(state.processes()).unwrap();
        fs::create_dir_all(dir.path().join("logs")).unwrap();
        fs::write(state.log("containerd-0"), "serving\n").unwrap();
        fs::write(state.log("kubelet-1"), "address in use\n").unwrap();
        // No process has this ID and start time.
        fs::write(state.processes().join("kubelet-1"), format!("{} never", std::process::id())).unwrap();
        let failure = describe_failure(&state, &anyhow::anyhow!("2 of 3 are ready").context("timed out"));
        let lines: Vec<&str> = failure.lines().collect();
        assert_eq!(lines[0], "the cluster did not come up: timed out: 2 of 3 are ready");
        assert_eq!(lines[1], r#"processes that exited: ["kubelet-1"]"#);
        assert_eq!((lines[3], lines[5]), ("address in use", "serving"));
    }
}
