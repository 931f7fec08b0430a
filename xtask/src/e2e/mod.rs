//! `cargo xtask e2e`: the tests on Kubernetes, from a clean clone to a report.
//!
//! Builds the cluster's programs, the binaries and the image, starts a cluster, runs the tests against it, prints what was
//! done and seen, and ends the cluster. With `KUBECONFIG` set, the tests run against that cluster instead, which has to
//! have the image that `TIDEMILL_E2E_IMAGE` names.

mod failures;
mod older;
mod report;

use std::env;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};

use crate::kube::{self, Tools};
use crate::workspace::Workspace;
use crate::{go_program, image};
use report::Report;

/// Flags of `cargo xtask e2e`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Also what takes long: large numbers, many kills, broken nodes
    #[arg(long)]
    full: bool,
    /// Also a pipeline with Flux, whose controllers take some ten minutes to build once
    #[arg(long)]
    gitops: bool,
    /// Also upgrade from an earlier state of the project, and go back to it: a commit or a tag
    #[arg(long, value_name = "REVISION")]
    older: Option<String>,
    /// Nodes of the cluster that is started
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// Test the optimised binaries, as they are shipped
    #[arg(long)]
    release: bool,
    /// Take the binaries as they are
    #[arg(long)]
    prebuilt: bool,
    /// Leave the cluster up at the end
    #[arg(long)]
    keep: bool,
    /// Most time for the tests, in minutes
    #[arg(long, value_name = "MINUTES")]
    limit: Option<u64>,
    /// Only tests whose name contains one of these
    filters: Vec<String>,
}

/// Most time for the core set and for the full one.
const CORE: Duration = Duration::from_secs(45 * 60);
const FULL: Duration = Duration::from_secs(150 * 60);

/// Tests at once: they mostly wait for pods, but more of them starve a small machine, and its cluster loses leases. Those that measure
/// the cluster see to it that they are alone.
const AT_ONCE: u8 = 2;

/// Runs the command and says whether all tests passed.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let mut report = Report::default();
    let passed = match env::var_os("KUBECONFIG") {
        Some(kubeconfig) => {
            let image = env::var("TIDEMILL_E2E_IMAGE")
                .context("KUBECONFIG names a cluster: TIDEMILL_E2E_IMAGE must name an image that it has")?;
            build(workspace, args, &mut report)?;
            ensure!(args.older.is_none(), "--older makes an image for the cluster that this command starts");
            let next_image = env::var("TIDEMILL_E2E_NEXT_IMAGE").ok();
            let older_image = env::var("TIDEMILL_E2E_OLDER_IMAGE").ok();
            let cluster =
                Cluster { kubeconfig: kubeconfig.into(), image, next_image, older_image, own: false };
            tests(workspace, args, &mut report, &cluster)
        }
        None => on_own_cluster(workspace, args, &mut report),
    };
    print!("{report}");
    passed
}

fn on_own_cluster(workspace: &Workspace, args: &Args, report: &mut Report) -> anyhow::Result<bool> {
    let tools = Tools::new(workspace)?;
    report.step("the cluster's programs", || tools.build(workspace))?;
    let older = match &args.older {
        Some(revision) => Some(report.step("the older image", || older::image(workspace, revision))?),
        None => None,
    };
    build(workspace, args, report)?;
    let image = report.step("the image", || image::build(workspace, !args.release, None, None))?;
    let state = report.step("the cluster's start", || kube::up(workspace, args.nodes))?;
    // The same bytes under another tag: what an upgrade looks like to a Cluster.
    let next = format!("{}-next", image.name);
    let cluster = Cluster {
        kubeconfig: state.kubeconfig(),
        image: image.name.clone(),
        next_image: Some(next.clone()),
        older_image: older.as_ref().map(|older| older.name.clone()),
        own: true,
    };
    let from = image::full_name(&image.name);
    let load = || {
        let archives: Vec<PathBuf> = [Some(image), older].into_iter().flatten().map(|i| i.archive).collect();
        kube::load(&state, &tools, &archives)?;
        kube::tag(&state, &tools, &from, &image::full_name(&next))
    };
    let passed =
        report.step("the image onto the nodes", load).and_then(|()| tests(workspace, args, report, &cluster));
    if args.keep {
        println!("the cluster goes on: eval \"$(cargo xtask kube env)\"; cargo xtask kube down ends it");
        return passed;
    }
    let ended = report.step("the cluster's end", || kube::down(&state, &tools));
    ended.and(passed)
}

/// Where the tests run.
struct Cluster {
    kubeconfig: PathBuf,
    image: String,
    /// Another image of the same version, for updates and back.
    next_image: Option<String>,
    /// One of an earlier version.
    older_image: Option<String>,
    /// Its nodes may be killed.
    own: bool,
}

/// The same selection as the steps of `cargo xtask test`, so that nothing is built twice.
fn build(workspace: &Workspace, args: &Args, report: &mut Report) -> anyhow::Result<()> {
    let build = || {
        let status = workspace.cargo(&["build", "--workspace", "--all-targets"]).status()?;
        ensure!(status.success(), "the workspace does not build");
        Ok(())
    };
    if !args.prebuilt {
        report.step("the binaries and tests", build)?;
    }
    report.step("the judge of health", || go_program::build(workspace, "kstatus").map(drop))?;
    if args.gitops {
        let tools = Tools::new(workspace)?;
        report.step("the GitOps controllers", || tools.build_gitops(workspace))?;
    }
    Ok(())
}

fn tests(workspace: &Workspace, args: &Args, report: &mut Report, cluster: &Cluster) -> anyhow::Result<bool> {
    let lines = workspace.target()?.join("e2e-report.jsonl");
    if lines.exists() {
        fs::remove_file(&lines)?;
    }
    let limit =
        args.limit.map_or(if args.full { FULL } else { CORE }, |minutes| Duration::from_secs(60 * minutes));
    let failed =
        report.step("the tests", || run_within(&mut command(workspace, args, cluster, &lines)?, limit));
    report.seen(&lines)?;
    let failed = failed?;
    let passed = failed.is_empty();
    report.failed(failed);
    Ok(passed)
}

fn command(workspace: &Workspace, args: &Args, cluster: &Cluster, lines: &Path) -> anyhow::Result<Command> {
    let tools = Tools::new(workspace)?;
    let mut command = workspace.cargo(&["test", "--workspace", "--test", "kubernetes", "--"]);
    command.arg(format!("--test-threads={AT_ONCE}")).args(&args.filters);
    if args.full || args.gitops {
        command.arg("--include-ignored");
    }
    if args.gitops && !args.full {
        command.arg("gitops::");
    } else if !args.gitops {
        command.args(["--skip", "gitops::"]);
    }
    if args.filters.is_empty() {
        // A benchmark, which runs when it is named.
        command.args(["--skip", "ten_thousand"]);
    }
    let path = env::var("PATH").unwrap_or_default();
    command
        .env("PATH", format!("{}:{path}", tools.dir().display()))
        .env("KUBECONFIG", &cluster.kubeconfig)
        .env("TIDEMILL_E2E_IMAGE", &cluster.image)
        .env("TIDEMILL_E2E_REPORT", lines)
        .env("TIDEMILL_E2E_KSTATUS", go_program::place(workspace, "kstatus")?);
    if args.full {
        // Read by the tests themselves: what was only said before is a failure now.
        command.env("TIDEMILL_FULL", "1");
    }
    if let Some(next) = &cluster.next_image {
        command.env("TIDEMILL_E2E_NEXT_IMAGE", next);
    }
    if let Some(older) = &cluster.older_image {
        command.env("TIDEMILL_E2E_OLDER_IMAGE", older);
    }
    if args.gitops {
        command.env("TIDEMILL_E2E_GITOPS", tools.dir());
    }
    if cluster.own {
        command.env("TIDEMILL_E2E_XTASK", kube::this_program()?);
    }
    Ok(command)
}

/// Runs the tests to their end, which comes at the latest when the time is up, and answers which of them failed.
fn run_within(command: &mut Command, limit: Duration) -> anyhow::Result<Vec<String>> {
    let mut child =
        command.stdout(Stdio::piped()).spawn().with_context(|| format!("cannot start {command:?}"))?;
    let output = child.stdout.take().context("the tests' output")?;
    let copying = thread::spawn(move || failures::copy(output, &mut io::stdout()));
    let end = Instant::now() + limit;
    loop {
        if let Some(status) = child.try_wait()? {
            let mut failed = copying.join().map_err(|_| anyhow!("copying the tests' output"))??;
            if !status.success() && failed.is_empty() {
                failed.push(format!("the tests ended with {status}"));
            }
            return Ok(failed);
        }
        if Instant::now() >= end {
            child.kill()?;
            child.wait()?;
            bail!("the tests did not end in {limit:?}");
        }
        thread::park_timeout(Duration::from_millis(100));
    }
}
