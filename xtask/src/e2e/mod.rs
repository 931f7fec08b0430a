//! `cargo xtask e2e`: the tests on Kubernetes, from a clean clone to a report.
//!
//! Installs the cluster's programs, builds the binaries and the images, starts a cluster, runs the tests against it, prints what was
//! done and seen, and ends the cluster. With `KUBECONFIG` set, the tests run against that cluster instead, which has to
//! have the image that `TIDEMILL_E2E_IMAGE` names.

mod clients;
mod failures;
mod gateway;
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

use crate::image::Profile;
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
    /// Upgrade from a commit or tag and roll back to it. Without --full, only these tests run
    #[arg(long, value_name = "REVISION")]
    older: Option<String>,
    /// Nodes of the cluster that is started
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// Test the binaries of the `dist` profile, as they are shipped
    #[arg(long)]
    release: bool,
    /// Take the binaries as they are
    #[arg(long)]
    prebuilt: bool,
    /// Run this build of e2e/tests/kubernetes instead of `cargo test`; implies --prebuilt
    #[arg(long, value_name = "PATH", conflicts_with = "older")]
    test_binary: Option<PathBuf>,
    /// Leave the cluster up at the end
    #[arg(long)]
    keep: bool,
    /// Most time for the tests, in minutes
    #[arg(long, value_name = "MINUTES")]
    limit: Option<u64>,
    /// Only tests whose name contains one of these
    filters: Vec<String>,
}

impl Args {
    fn compiles(&self) -> bool {
        !self.prebuilt && self.test_binary.is_none()
    }

    /// A selection of long tests does not wait for Flux to be built.
    fn runs_flux(&self) -> bool {
        self.gitops || (self.full && self.filters.is_empty())
    }
}

/// Most time for the core set and for the full one.
const CORE: Duration = Duration::from_secs(55 * 60);
const FULL: Duration = Duration::from_secs(150 * 60);

/// Tests at once: they mostly wait for pods, but more of them starve a small machine, and its cluster loses leases. Those that measure
/// the cluster see to it that they are alone.
const AT_ONCE: u8 = 2;

/// Runs the command and says whether all tests passed.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let mut report = Report::default();
    let passed = match env::var_os("KUBECONFIG") {
        Some(kubeconfig) => {
            let image = env::var("TIDEMILL_E2E_IMAGE").context(
                "KUBECONFIG is set: TIDEMILL_E2E_IMAGE must name an image available in that cluster",
            )?;
            build(workspace, args, &mut report)?;
            ensure!(args.older.is_none(), "--older works only with a cluster that this command starts");
            let next_image = env::var("TIDEMILL_E2E_NEXT_IMAGE").ok();
            let older_image = env::var("TIDEMILL_E2E_OLDER_IMAGE").ok();
            let client_image = env::var("TIDEMILL_E2E_CLIENT_IMAGE").ok();
            let cluster = Cluster {
                kubeconfig: kubeconfig.into(),
                image,
                next_image,
                older_image,
                client_image,
                proxy: None,
                own: false,
            };
            tests(workspace, args, &mut report, &cluster)
        }
        None => on_own_cluster(workspace, args, &mut report),
    };
    print!("{report}");
    passed
}

fn on_own_cluster(workspace: &Workspace, args: &Args, report: &mut Report) -> anyhow::Result<bool> {
    let tools = Tools::new(workspace)?;
    report.step("install Kubernetes", || tools.build(workspace))?;
    let older = match &args.older {
        Some(revision) => Some(report.step("build the older image", || older::image(workspace, revision))?),
        None => None,
    };
    build(workspace, args, report)?;
    if args.release && args.compiles() {
        report.step("build the release binaries", || image::compile(workspace, Profile::Dist.on_host()))?;
    }
    let profile = if args.release { Profile::Dist } else { Profile::Dev };
    let image = report.step("build the image", || image::build(workspace, profile.on_host(), None, None))?;
    let client = report.step("build the test client image", || image::test_client(workspace))?;
    let state = report.step("start the cluster", || kube::up(workspace, args.nodes))?;
    // The same bytes under another tag: what an upgrade looks like to a Cluster.
    let next = format!("{}-next", image.name);
    let cluster = Cluster {
        kubeconfig: state.kubeconfig(),
        image: image.name.clone(),
        next_image: Some(next.clone()),
        older_image: older.as_ref().map(|older| older.name.clone()),
        client_image: Some(client.name.clone()),
        proxy: Some(state.proxy_socket()),
        own: true,
    };
    let from = image::full_name(&image.name);
    let load = || {
        let archives: Vec<PathBuf> =
            [Some(image), Some(client), older].into_iter().flatten().map(|i| i.archive).collect();
        kube::load(&state, &archives)?;
        kube::tag(&state, &from, &image::full_name(&next))
    };
    let passed = report
        .step("load the images onto the nodes", load)
        .and_then(|()| tests(workspace, args, report, &cluster));
    if args.keep {
        println!(
            "the cluster is still running: eval \"$(cargo xtask kube env)\"; cargo xtask kube down stops it"
        );
        return passed;
    }
    let ended = report.step("stop the cluster", || kube::down(&state, &tools));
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
    /// The image of the gRPC test client.
    client_image: Option<String>,
    /// The socket of its `kubectl proxy`.
    proxy: Option<PathBuf>,
    /// Its nodes may be killed.
    own: bool,
}

/// Selects the tests with the workspace's feature set, so that nothing is built twice.
const TESTS: [&str; 7] =
    ["test", "--package", "tidemill-features", "--package", "tidemill-e2e", "--test", "kubernetes"];

fn build(workspace: &Workspace, args: &Args, report: &mut Report) -> anyhow::Result<()> {
    let build = || {
        image::compile(workspace, Profile::Dev.on_host())?;
        let status = workspace.cargo(&TESTS).arg("--no-run").status()?;
        ensure!(status.success(), "the tests do not build");
        Ok(())
    };
    if args.compiles() {
        report.step("build the binaries and tests", build)?;
    }
    report.step("build kstatus", || go_program::build(workspace, "kstatus").map(drop))?;
    report.step("install the AMQP and Kafka clients", || clients::install(workspace))?;
    if args.full {
        report.step("build cert-manager", || build_cert_manager(workspace))?;
    }
    if args.runs_flux() {
        let tools = Tools::new(workspace)?;
        report.step("build the GitOps controllers", || tools.build_gitops(workspace))?;
    }
    Ok(())
}

/// Builds its controllers, and copies its CustomResourceDefinitions to `cert-manager.yaml` beside them.
fn build_cert_manager(workspace: &Workspace) -> anyhow::Result<()> {
    let program = go_program::build(workspace, "cert-manager")?;
    let args = ["list", "-mod=readonly", "-m", "-f", "{{.Dir}}", "github.com/cert-manager/cert-manager"];
    let source = kube::output(&mut workspace.program("go", &args, "e2e/kube/cert-manager"))?;
    let mut definitions = Vec::new();
    for kind in ["certificates", "certificaterequests", "issuers", "clusterissuers"] {
        let file = Path::new(source.trim()).join(format!("deploy/crds/cert-manager.io_{kind}.yaml"));
        definitions.push(fs::read_to_string(&file).with_context(|| file.display().to_string())?);
    }
    Ok(fs::write(program.with_extension("yaml"), definitions.join("\n---\n"))?)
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
    let mut command = match &args.test_binary {
        Some(binary) => {
            let mut command =
                Command::new(fs::canonicalize(binary).with_context(|| binary.display().to_string())?);
            command.current_dir(workspace.root().join("e2e"));
            command
        }
        None => {
            let mut command = workspace.cargo(&TESTS);
            command.arg("--");
            command
        }
    };
    command.arg(format!("--test-threads={AT_ONCE}")).args(&args.filters);
    if args.full || args.gitops || args.older.is_some() {
        command.arg("--include-ignored");
    }
    if args.older.is_some() && !args.full && args.filters.is_empty() {
        command.arg("an_earlier_version");
    }
    if args.gitops && !args.full {
        command.arg("gitops::");
    } else if !args.runs_flux() {
        command.args(["--skip", "gitops::"]);
    }
    if cluster.older_image.is_none() && args.filters.is_empty() {
        // The upgrade tests, which fail without an image to upgrade from.
        command.args(["--skip", "an_earlier_version"]);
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
        .env("TIDEMILL_E2E_PYTHON", clients::python(workspace)?)
        .env("TIDEMILL_E2E_KSTATUS", go_program::place(workspace, "kstatus")?);
    if args.full {
        // Read by the tests themselves: what was only said before is a failure now.
        command.env("TIDEMILL_FULL", "1");
        command.env("TIDEMILL_E2E_CERT_MANAGER", go_program::place(workspace, "cert-manager")?);
        command.env("TIDEMILL_E2E_GATEWAY", gateway::install(workspace)?);
    }
    if let Some(next) = &cluster.next_image {
        command.env("TIDEMILL_E2E_NEXT_IMAGE", next);
    }
    if let Some(older) = &cluster.older_image {
        command.env("TIDEMILL_E2E_OLDER_IMAGE", older);
    }
    if let Some(client) = &cluster.client_image {
        command.env("TIDEMILL_E2E_CLIENT_IMAGE", client);
    }
    if let Some(socket) = &cluster.proxy {
        command.env("TIDEMILL_E2E_PROXY", socket);
    }
    if args.runs_flux() {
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
            bail!("the tests did not finish within {limit:?}");
        }
        thread::park_timeout(Duration::from_millis(100));
    }
}
