//! `cargo xtask sim`: simulated clusters, one process per seed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, fs,
    ops::Range,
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
/// The other scenarios, each with the seeds that every run includes, in the same format. A scenario's name is its flag, and
/// begins the names of its rare situations.
const SCENARIOS: [(&str, &str); 9] = [
    ("mixed", "sim/cluster/mixed-seeds.txt"),
    ("mirror", "sim/cluster/mirror-seeds.txt"),
    ("overload", "sim/cluster/overload-seeds.txt"),
    ("rebuild", "sim/cluster/rebuild-seeds.txt"),
    ("deletion", "sim/cluster/deletion-seeds.txt"),
    ("packing", "sim/cluster/packing-seeds.txt"),
    ("restore", "sim/cluster/restore-seeds.txt"),
    ("zones", "sim/cluster/zones-seeds.txt"),
    ("erasure", "sim/cluster/erasure-seeds.txt"),
];

/// How a run tells of a rare situation.
const SOMETIMES: &str = "sometimes: ";
/// A run of so many seeds has to reach every rare situation.
const LONG: usize = 300;
/// These begin the names of the situations that every run with their scenario's fixed seeds has to reach.
const REQUIRED: [&str; 5] =
    ["erasure: ", "mixed: progress: ", "deletion: allowed: ", "packing: ", "restore: "];

/// For each rare situation, how often it occurred and in how many seeds.
type Seen = BTreeMap<String, (u64, u64)>;

/// Flags of `cargo xtask sim`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Seeds that are run, besides those that once failed
    #[arg(long, default_value_t = 20)]
    seeds: u64,
    /// Use the mixed scenario for --seeds and --seed, and skip the other regression seeds
    #[arg(long)]
    mixed: bool,
    /// The same for the mirror scenario
    #[arg(long, conflicts_with = "mixed")]
    mirror: bool,
    /// The same for the overload scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror"])]
    overload: bool,
    /// The same for the rebuild scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload"])]
    rebuild: bool,
    /// The same for the deletion scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild"])]
    deletion: bool,
    /// The same for the packing scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion"])]
    packing: bool,
    /// The same for the restore scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion", "packing"])]
    restore: bool,
    /// The same for the zones scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion", "packing", "restore"])]
    zones: bool,
    /// The same for the erasure scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion", "packing", "restore", "zones"])]
    erasure: bool,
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
    /// Use the optimised `simulation` profile: a build of its own, worth it for many seeds
    #[arg(long)]
    release: bool,
}

/// One run of the simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Seed {
    /// `None` is the usual one.
    scenario: Option<&'static str>,
    number: u64,
}

impl Seed {
    /// The flags that select it, for this command and for the simulation.
    fn flags(self) -> Vec<String> {
        let scenario = self.scenario.map(|name| format!("--{name}"));
        scenario.into_iter().chain(["--seed".to_owned(), self.number.to_string()]).collect()
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = self.scenario {
            write!(f, "{name} ")?;
        }
        write!(f, "seed {}", self.number)
    }
}

/// Runs the seeds and says whether all of them held.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let program = build(workspace, args)?;
    let scenario = args
        .mixed
        .then_some("mixed")
        .or(args.mirror.then_some("mirror"))
        .or(args.overload.then_some("overload"))
        .or(args.rebuild.then_some("rebuild"))
        .or(args.deletion.then_some("deletion"))
        .or(args.packing.then_some("packing"))
        .or(args.restore.then_some("restore"))
        .or(args.zones.then_some("zones"))
        .or(args.erasure.then_some("erasure"));
    if let Some(number) = args.seed {
        let mut command = Command::new(&program.0);
        command.args(Seed { scenario, number }.flags());
        if let Some(trace) = &args.trace {
            command.arg("--trace").arg(trace);
        }
        return Ok(command.status().context("cannot start the simulation")?.success());
    }
    let mut seeds = fixed(workspace, scenario)?;
    let regressions = seeds.len();
    let is_full = std::env::var_os("TIDEMILL_FULL").is_some();
    let others = numbered(scenario, args.from..args.from.saturating_add(args.seeds), is_full);
    seeds.extend(others.filter(|seed| !seeds.contains(seed)).collect::<Vec<_>>());
    let added = seeds[regressions..].iter().filter(|seed| seed.scenario != scenario).count();
    let jobs = args.jobs.or_else(|| std::thread::available_parallelism().ok().map(Into::into)).unwrap_or(1);
    let begin = Instant::now();
    let (passed, seen) = run_all(&program.0, &seeds, jobs);
    let failed: Vec<String> =
        seeds.iter().filter(|seed| !passed.contains(*seed)).map(ToString::to_string).collect();
    println!(
        "{} of {} seeds passed in {} s; {regressions} are from the fixed lists",
        seeds.len() - failed.len(),
        seeds.len(),
        begin.elapsed().as_secs()
    );
    let all = all_rare(workspace)?;
    let required = all.iter().filter(|name| {
        REQUIRED.iter().any(|prefix| name.starts_with(prefix))
            && (scenario.is_none() || scenario == scenario_of(name))
    });
    let mut missed = Vec::new();
    for name in required {
        let (times, in_seeds) = seen.get(name).copied().unwrap_or_default();
        println!("{times:>5} times in {in_seeds:>4} seeds: {name}");
        missed.extend((times == 0).then_some(name.as_str()));
    }
    let rare = all.iter().map(String::as_str).filter(|name| scenario_of(name) == scenario);
    let (came, never): (Vec<&str>, Vec<&str>) = rare.partition(|name| seen.contains_key(*name));
    println!("rare situations: {} came, {} did not: {}", came.len(), never.len(), never.join(", "));
    ensure!(failed.is_empty(), "these seeds failed or did not run: {}", failed.join(", "));
    ensure!(missed.is_empty(), "no seed reached these situations: {}", missed.join(", "));
    Ok(never.is_empty() || seeds.len() - added < LONG)
}

/// The seeds with these numbers. The long form of the tests runs those of the usual scenario in the deletion scenario too.
fn numbered(
    scenario: Option<&'static str>,
    numbers: Range<u64>,
    is_full: bool,
) -> impl Iterator<Item = Seed> {
    let scenarios = [scenario].into_iter().chain((is_full && scenario.is_none()).then_some(Some("deletion")));
    scenarios.flat_map(move |scenario| numbers.clone().map(move |number| Seed { scenario, number }))
}

/// The scenario that a rare situation belongs to.
fn scenario_of(rare: &str) -> Option<&'static str> {
    let (prefix, _) = rare.split_once(": ")?;
    SCENARIOS.into_iter().map(|(name, _)| name).find(|name| *name == prefix)
}

/// The seeds that every run includes: those of all scenarios, or of `only` one.
fn fixed(workspace: &Workspace, only: Option<&str>) -> anyhow::Result<Vec<Seed>> {
    let mut seeds = Vec::new();
    for (scenario, file) in [(None, KEPT)].into_iter().chain(SCENARIOS.map(|(name, file)| (Some(name), file)))
    {
        let numbers = kept(&workspace.root().join(file))?;
        ensure!(!numbers.is_empty(), "{file} lists no seed");
        if only.is_none() || only == scenario {
            seeds.extend(numbers.into_iter().map(|number| Seed { scenario, number }));
        }
    }
    Ok(seeds)
}

/// Runs `seeds` in `jobs` processes at a time. Returns the seeds that passed and the rare situations that occurred.
fn run_all(program: &Path, seeds: &[Seed], jobs: usize) -> (BTreeSet<Seed>, Seen) {
    let next = AtomicUsize::new(0);
    let results = Mutex::new((BTreeSet::new(), Seen::new()));
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let (lines, exited_ok) = one(program, seed);
                    let verdict = lines.iter().rfind(|line| !line.starts_with(SOMETIMES));
                    let verdict = verdict.map_or("no result", String::as_str);
                    println!("{verdict}");
                    let (passed, seen) = &mut *results.lock().unwrap_or_else(PoisonError::into_inner);
                    if exited_ok && verdict.starts_with(&format!("{seed}: ok,")) {
                        passed.insert(seed);
                    }
                    add_situations(seen, &lines);
                }
            });
        }
    });
    results.into_inner().unwrap_or_else(PoisonError::into_inner)
}

/// Adds the rare situations from the output of one seed.
fn add_situations(seen: &mut Seen, lines: &[String]) {
    let situations = lines.iter().filter_map(|line| {
        let (count, name) = line.strip_prefix(SOMETIMES)?.split_once(' ')?;
        Some((name, count.parse::<u64>().ok()?))
    });
    for (name, count) in situations {
        let (times, seeds) = seen.entry(name.to_owned()).or_default();
        *times += count;
        *seeds += 1;
    }
}

/// Builds the simulation and gives it a name of its own: a build meanwhile does not change what a long run runs.
fn build(workspace: &Workspace, args: &Args) -> anyhow::Result<Program> {
    let mut command = workspace.cargo_dev("build", &["tidemill-sim-cluster"]);
    command.args(["--quiet", "--bin", "sim-cluster"]).args(args.release.then_some("--profile=simulation"));
    let built = command.status().context("cannot start cargo")?;
    ensure!(built.success(), "the simulation does not build");
    let target = workspace.target()?;
    let program = target.join(if args.release { "simulation" } else { "debug" }).join("sim-cluster");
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
fn one(program: &Path, seed: Seed) -> (Vec<String>, bool) {
    let mut command = Command::new(program);
    command.arg("--sometimes").args(seed.flags()).stdin(Stdio::null());
    match command.output() {
        Ok(out) => {
            let text = String::from_utf8_lossy(&out.stdout);
            let mut lines: Vec<String> = text.lines().map(ToOwned::to_owned).collect();
            if lines.is_empty() {
                let why = String::from_utf8_lossy(&out.stderr);
                let why: Vec<&str> = why.lines().filter(|l| !l.is_empty()).take(2).collect();
                let why = why.join(" ");
                lines.push(format!(
                    "{seed}: FAILED: {}: {why}; again with: cargo xtask sim {}",
                    out.status,
                    seed.flags().join(" ")
                ));
            }
            (lines, out.status.success())
        }
        Err(e) => (vec![format!("{seed}: FAILED: cannot be started: {e}")], false),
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
        let seeds = [None, Some("mixed")].map(|scenario| Seed { scenario, number: 1 });
        assert!(run_all(Path::new("true"), &seeds, 2).0.is_empty());
    }

    #[test]
    fn situations_are_counted_by_occurrence_and_by_seed() {
        let mut seen = Seen::new();
        add_situations(&mut seen, &["sometimes: 2 mixed: a b".into(), "mixed seed 1: ok, 3 s".into()]);
        add_situations(&mut seen, &["sometimes: 3 mixed: a b".into()]);
        assert_eq!(seen, [("mixed: a b".to_owned(), (5, 2))].into());
    }

    #[test]
    fn the_long_form_also_runs_the_deletion_scenario() {
        let names =
            |scenario, is_full| numbered(scenario, 7..8, is_full).map(|s| s.to_string()).collect::<Vec<_>>();
        assert_eq!(names(None, false), ["seed 7"]);
        assert_eq!(names(None, true), ["seed 7", "deletion seed 7"]);
        assert_eq!(names(Some("mixed"), true), ["mixed seed 7"]);
    }

    #[test]
    fn the_regression_seeds_are_read() {
        let seeds = kept(&Workspace::find().unwrap().root().join(KEPT)).unwrap();
        assert!(seeds.contains(&5) && seeds.contains(&849), "{seeds:?}");
    }

    #[test]
    fn every_run_includes_the_fixed_seeds_of_each_scenario() {
        let workspace = Workspace::find().unwrap();
        let all = fixed(&workspace, None).unwrap();
        let each = SCENARIOS.map(|(name, _)| fixed(&workspace, Some(name)).unwrap());
        assert!(all[0].scenario.is_none() && all.ends_with(&each.concat()), "{all:?}");
        let [mixed, mirror, ..] = each;
        assert_eq!(mixed[0].to_string(), "mixed seed 43");
        assert_eq!(mirror[0].flags(), ["--mirror", "--seed", "1"]);
        assert_eq!(["mirror: a", "fault: b"].map(scenario_of), [Some("mirror"), None]);
    }
}
