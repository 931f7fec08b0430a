//! `cargo xtask test`: every check and every test, as a table of named steps.

mod binaries;
mod clients;
mod clippy;
mod costs;
mod cpu;
mod groups;
mod job;
mod lanes;
mod libraries;
mod lints;
mod long;
mod needs;
mod output;
mod release_files;
mod released;
mod scanner;
mod simulation;
mod steps;
mod suites;
mod summary;

use std::env;
use std::time::Instant;

use anyhow::bail;

use crate::workspace::Workspace;
use job::Job;
use needs::Need;
use steps::{STEPS, Step};
use summary::{Outcome, Summary};

/// Flags of `cargo xtask test`.
#[derive(clap::Args, Default)]
pub(crate) struct Args {
    /// Run only the tests of this crate
    #[arg(short, long, value_name = "CRATE", conflicts_with_all = ["all", "only", "list"])]
    package: Option<String>,
    /// With --package: run only tests whose name contains one of these strings
    #[arg(requires = "package", value_name = "FILTER")]
    filters: Vec<String>,
    /// Also run the simulation, the tests with real processes, and the steps that need other programs or root
    #[arg(long)]
    all: bool,
    /// Like --all, with the slow steps, the long tests and the long form of each suite that has one
    #[arg(long)]
    full: bool,
    /// Run one step at a time and stop at the first failure
    #[arg(long)]
    fail_fast: bool,
    /// Run only this step, after the builds that it depends on (repeatable)
    #[arg(long, value_name = "STEP")]
    only: Vec<String>,
    /// List the steps and their missing prerequisites, and run nothing
    #[arg(long)]
    list: bool,
}

impl Args {
    /// Whether the run has the steps and the packages that `--all` adds.
    fn includes_all(&self) -> bool {
        self.all || self.full
    }
}

/// Runs the selected steps and returns whether none of them failed.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let in_ci = env::var("CI").is_ok_and(|value| value == "true");
    let nextest = needs::NEXTEST.is_met();
    if !nextest {
        println!(
            "note: without nextest, a test that hangs is never stopped; to install it: {}",
            needs::NEXTEST.command
        );
    }
    let job = Job::new(workspace, args, nextest);
    if let Some(package) = &args.package {
        return suites::package(&job, package, in_ci);
    }
    let selected = select(args)?;
    let missing = |step: &Step| needs::missing(step.needs);
    if args.list {
        for step in selected {
            let flag = match step {
                _ if step.is_default() => "",
                _ if step.is_long() => " (with --full)",
                _ => " (with --all)",
            };
            println!("{:<16} {}{flag}", step.name, step.about);
            missing(step).iter().for_each(|need| println!("{:<16}   {need}", ""));
        }
        return Ok(true);
    }
    let plan = Plan::new(&selected, missing);
    let started = Instant::now();
    let parallel = !args.fail_fast && std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1);
    let mut outcomes =
        lanes::run(&plan.runnable, parallel, args.fail_fast, |step, shared| job.run_step(step, shared));
    outcomes.extend(plan.skipped.into_iter().map(|(step, needs)| Outcome::skipped(step.name, needs, in_ci)));
    let mut summary = Summary::new(outcomes);
    if !args.includes_all() && args.only.is_empty() {
        summary.note = Some(added_by_all());
    }
    println!("\nThe steps took {:.0} s in total.", started.elapsed().as_secs_f64());
    print!("{summary}");
    Ok(summary.passed())
}

/// What a run without `--all` has left out.
fn added_by_all() -> String {
    let added = STEPS.iter().filter(|step| !step.is_default() && !step.is_long());
    let names: Vec<&str> = added.map(|step| step.name).collect();
    format!(
        "`cargo xtask test --all` adds the simulation, the other tests with real processes, \
         the client suites, Kubernetes and more checks.\nIts further steps, which `--list` describes: {}.",
        names.join(", ")
    )
}

fn select(args: &Args) -> anyhow::Result<Vec<&'static Step>> {
    if let Some(unknown) = args.only.iter().find(|name| STEPS.iter().all(|step| step.name != *name)) {
        let names: Vec<&str> = STEPS.iter().map(|step| step.name).collect();
        bail!("unknown step `{unknown}`: expected one of {}", names.join(", "));
    }
    let included = |step: &Step| args.full || args.list || (args.all && !step.is_long()) || step.is_default();
    let selected = |step: &&Step| match args.only.as_slice() {
        [] => included(step),
        names => names.iter().any(|name| name == step.name),
    };
    Ok(STEPS.iter().filter(selected).collect())
}

/// What a run does on this machine.
struct Plan {
    /// The selected steps whose prerequisites are met, and the steps that they depend on, in table order.
    runnable: Vec<&'static Step>,
    /// The other selected steps, with what they lack.
    skipped: Vec<(&'static Step, Vec<&'static Need>)>,
}

impl Plan {
    fn new(selected: &[&'static Step], missing: impl Fn(&Step) -> Vec<&'static Need>) -> Self {
        let (ready, skipped): (Vec<_>, Vec<_>) =
            selected.iter().map(|step| (*step, missing(step))).partition(|(_, missing)| missing.is_empty());
        let wanted = |name| ready.iter().any(|(step, _)| step.name == name || step.after.contains(&name));
        Self { runnable: STEPS.iter().filter(|step| wanted(step.name)).collect(), skipped }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only(name: &str) -> anyhow::Result<Vec<&'static Step>> {
        select(&Args { only: vec![name.to_owned()], ..Args::default() })
    }

    fn names(steps: &[&'static Step]) -> Vec<&'static str> {
        steps.iter().map(|step| step.name).collect()
    }

    #[test]
    fn the_default_steps_need_only_the_rust_toolchain() {
        let plan = Plan::new(&select(&Args::default()).unwrap(), |_| Vec::new());
        assert_eq!(
            names(&plan.runnable).join(" "),
            "fmt layers features sizes build-tests clippy doctests workspace"
        );
        let is_toolchain =
            |need: &Need| [&needs::RUSTFMT, &needs::CLIPPY].iter().any(|tool| std::ptr::eq(*tool, need));
        assert!(plan.runnable.iter().flat_map(|step| step.needs).all(|&need| is_toolchain(need)));
    }

    #[test]
    fn a_default_run_names_the_steps_that_all_adds() {
        let note = added_by_all();
        assert!(["models,", "simulation,", " e2e,"].iter().all(|name| note.contains(name)), "{note}");
        assert!(["workspace", "rustdoc"].iter().all(|name| !note.contains(name)), "{note}");
    }

    #[test]
    fn full_runs_every_step_and_all_leaves_out_only_the_long_ones() {
        let run = |args| names(&Plan::new(&select(&args).unwrap(), |_| Vec::new()).runnable);
        let mut full = run(Args { full: true, ..Args::default() });
        assert_eq!(full.len(), STEPS.len());
        let all = run(Args { all: true, ..Args::default() });
        full.retain(|name| !all.contains(name));
        assert_eq!(
            full.join(" "),
            "build-released release-features rustdoc nginx sso bench-tests examples-go examples-java \
             examples-node release-files load-balancers released-sdk released-guides hosts crowd"
        );
    }

    #[test]
    fn a_named_step_brings_the_steps_that_it_depends_on() {
        let plan = Plan::new(&only("examples-go").unwrap(), |_| Vec::new());
        assert_eq!(names(&plan.runnable), ["build", "venv", "examples-go"]);
    }

    #[test]
    fn nothing_is_built_for_a_skipped_step() {
        let plan = Plan::new(&only("kubernetes").unwrap(), |step| step.needs.to_vec());
        assert_eq!((plan.runnable.len(), plan.skipped[0].0.name), (0, "kubernetes"));
    }

    #[test]
    fn an_unknown_step_is_rejected_with_the_known_names() {
        let error = only("nothing").err().unwrap().to_string();
        assert!(error.contains("`nothing`") && error.contains("clippy"), "{error}");
    }
}
