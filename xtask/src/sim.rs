//! `cargo xtask sim`: simulated clusters, one process per seed.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Instant,
};

use anyhow::{Context, ensure};

use crate::workspace::Workspace;

/// Seeds that once failed, one a line with what it showed.
const KEPT: &str = "sim/cluster/seeds.txt";

/// How a run tells of a rare situation.
const SOMETIMES: &str = "sometimes: ";
/// A run of so many seeds has to reach every rare situation.
const LONG: usize = 300;

/// Flags of `cargo xtask sim`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Seeds that are run, besides those that once failed
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// This seed alone
    #[arg(long)]
    seed: Option<u64>,
    /// The first of the seeds
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Runs at once; by default one per processor
    #[arg(long)]
    jobs: Option<usize>,
    /// With --seed: where the trace is written
    #[arg(long)]
    trace: Option<PathBuf>,
    /// Use the fully optimised `dist` profile: a long build, worth it for many seeds
    #[arg(long)]
    release: bool,
}

/// Runs the seeds and says whether all of them held.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let program = build(workspace, args)?;
    if let Some(seed) = args.seed {
        let mut command = Command::new(&program.0);
        command.args(["--seed", &seed.to_string()]);
        if let Some(trace) = &args.trace {
            command.arg("--trace").arg(trace);
        }
        return Ok(command.status().context("cannot start the simulation")?.success());
    }
    let mut seeds = kept(&workspace.root().join(KEPT))?;
    let regressions = seeds.len();
    let others = args.from..args.from.saturating_add(args.seeds);
    seeds.extend(others.filter(|seed| !seeds.contains(seed)).collect::<Vec<_>>());
    ensure!(!seeds.is_empty(), "there is no seed to run");
    let jobs = args.jobs.or_else(|| std::thread::available_parallelism().ok().map(Into::into)).unwrap_or(1);
    let begin = Instant::now();
    let (passed, seen) = run_all(&program.0, &seeds, jobs);
    let failed: Vec<u64> = seeds.iter().copied().filter(|seed| !passed.contains(seed)).collect();
    println!(
        "{} of {} seeds passed in {} s; {regressions} are regression seeds",
        seeds.len() - failed.len(),
        seeds.len(),
        begin.elapsed().as_secs()
    );
    let never: Vec<_> = all_rare(workspace)?.into_iter().filter(|name| !seen.contains(name)).collect();
    println!("rare situations: {} came, {} did not: {}", seen.len(), never.len(), never.join(", "));
    ensure!(failed.is_empty(), "these seeds failed or did not run: {failed:?}");
    Ok(never.is_empty() || seeds.len() < LONG)
}

/// Runs `seeds` in `jobs` processes at a time. Returns the seeds that passed and the rare situations that occurred.
fn run_all(program: &Path, seeds: &[u64], jobs: usize) -> (BTreeSet<u64>, BTreeSet<String>) {
    let next = AtomicUsize::new(0);
    let results = Mutex::new((BTreeSet::new(), BTreeSet::new()));
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let (lines, exited_ok) = one(program, seed);
                    let verdict = lines.iter().rfind(|line| !line.starts_with(SOMETIMES));
                    let verdict = verdict.map_or("no result", String::as_str);
                    println!("{verdict}");
                    let (passed, seen) = &mut *results.lock().unwrap_or_else(PoisonError::into_inner);
                    if exited_ok && verdict.starts_with(&format!("seed {seed}: ok,")) {
                        passed.insert(seed);
                    }
                    seen.extend(
                        lines.iter().filter_map(|line| line.strip_prefix(SOMETIMES)).map(str::to_owned),
                    );
                }
            });
        }
    });
    results.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Builds the simulation and gives it a name of its own: a build meanwhile does not change what a long run runs.
fn build(workspace: &Workspace, args: &Args) -> anyhow::Result<Program> {
    let mut command = workspace.cargo_dev("build", &["tidemill-sim-cluster"]);
    command.args(["--quiet", "--bin", "sim-cluster"]).args(args.release.then_some("--profile=dist"));
    let built = command.status().context("cannot start cargo")?;
    ensure!(built.success(), "the simulation does not build");
    let target = workspace.target()?;
    let program = target.join(if args.release { "dist" } else { "debug" }).join("sim-cluster");
    let own = target.join("sim");
    fs::create_dir_all(&own).with_context(|| format!("cannot create {}", own.display()))?;
    let own = Program(own.join(std::process::id().to_string()));
    // Cargo writes new files and never into old ones.
    fs::hard_link(&program, &own.0).with_context(|| format!("cannot create {}", own.0.display()))?;
    Ok(own)
}

/// The simulation's program, as long as it is needed.
struct Program(PathBuf);

impl Drop for Program {
    fn drop(&mut self) {
        if let Err(e) = fs::remove_file(&self.0) {
            eprintln!("{} stays: {e}", self.0.display());
        }
    }
}

/// What a run said, and whether it held.
fn one(program: &Path, seed: u64) -> (Vec<String>, bool) {
    let mut command = Command::new(program);
    command.args(["--sometimes", "--seed", &seed.to_string()]).stdin(Stdio::null());
    match command.output() {
        Ok(out) => {
            let text = String::from_utf8_lossy(&out.stdout);
            let mut lines: Vec<String> = text.lines().map(ToOwned::to_owned).collect();
            if lines.is_empty() {
                let why = String::from_utf8_lossy(&out.stderr);
                let why: Vec<&str> = why.lines().filter(|l| !l.is_empty()).take(2).collect();
                let why = why.join(" ");
                lines.push(format!(
                    "seed {seed}: FAILED: {}: {why}; again with: cargo xtask sim --seed {seed}",
                    out.status
                ));
            }
            (lines, out.status.success())
        }
        Err(e) => (vec![format!("seed {seed}: FAILED: cannot be started: {e}")], false),
    }
}

/// The names in the simulation's table of rare situations.
fn all_rare(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let file = workspace.root().join("sim/cluster/src/sometimes.rs");
    let text = fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let names = text.lines().filter_map(|l| l.trim().strip_prefix("(\"")?.split('"').next());
    Ok(names.map(ToOwned::to_owned).collect())
}

fn kept(file: &Path) -> anyhow::Result<Vec<u64>> {
    let text = fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    text.lines()
        .filter(|l| !l.is_empty() && !l.starts_with('#'))
        .map(|l| {
            let word = l.split_whitespace().next().unwrap_or_default();
            word.parse().with_context(|| format!("{}: {word:?} is no seed", file.display()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_exits_without_a_result_passes_no_seed() {
        assert!(run_all(Path::new("true"), &[1, 2], 2).0.is_empty());
    }

    #[test]
    fn the_regression_seeds_are_read() {
        let seeds = kept(&Workspace::find().unwrap().root().join(KEPT)).unwrap();
        assert!(seeds.contains(&5) && seeds.contains(&849), "{seeds:?}");
    }
}
