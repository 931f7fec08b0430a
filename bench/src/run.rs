//! Rounds over all systems.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::Context;

use crate::{
    args::Args,
    files,
    job::PATIENCE,
    limits,
    report::{self, Results, SystemResults},
    system::{self, System},
    turn::Turn,
    work::{self, Kind, Load, Work},
};

/// Does everything.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    fs::create_dir_all(&args.out).with_context(|| format!("cannot make {}", args.out.display()))?;
    let mut run =
        Run { args, systems: Vec::new(), results: Results::new(), begin: Instant::now(), hung: Vec::new() };
    for (at, system) in system::all(args)?.into_iter().enumerate() {
        println!("fetching {}", system.name());
        match system.fetch() {
            Ok(()) => {
                let mut results = SystemResults::new(system.name(), system.settings());
                results.one_process_memory_bytes = system.in_one_process()?;
                run.results.systems.push(results);
                run.systems.push(system);
            }
            Err(e) if at == 0 => return Err(e),
            // Said in the results, so that nobody takes it for beaten.
            Err(e) => run.results.missing.push((system.name(), format!("{e:#}"))),
        }
    }
    // The paced work follows from the rates of the first round, so it has its own last round behind the others.
    run.round("round 1", &work::all(args, &[]))?;
    let rates = run.results.rates(&work::reference(args));
    let weakest = rates.iter().skip(1).flatten().copied().reduce(f64::min);
    let paced = work::paced(args, weakest, rates.first().copied().flatten());
    let all = work::all(args, &paced);
    run.results.work.clone_from(&all);
    for round in 2..=args.rounds() {
        run.round(&format!("round {round}"), &all)?;
    }
    run.round("paced work of round 1", &paced)?;
    print!("{}", report::table(&run.results));
    Ok(())
}

/// What a comparison consists of.
struct Run<'a> {
    args: &'a Args,
    systems: Vec<Box<dyn System>>,
    results: Results,
    begin: Instant,
    /// Systems and work that they took minutes to fail at: it is said once and not tried again.
    hung: Vec<(usize, String)>,
}

impl Run<'_> {
    /// What the machine alone does with such work. In each round, since a virtual disk is another one from minute to minute.
    fn limits(&mut self, all: &[Work]) -> anyhow::Result<()> {
        let (dir, runs) = (&self.args.data, &mut self.results.limit_runs);
        files::emptied(dir)?;
        files::synced(dir)?;
        for work in
            all.iter().filter(|w| matches!(w.kind, Kind::Latency(load, _) if load != Load::BesideLoops))
        {
            runs.push(limits::steady(dir, work.bytes_per_second(), work.time)?);
        }
        if all.iter().any(|w| w.kind == Kind::Throughput) {
            runs.extend(limits::measure(dir)?);
        }
        self.results.limits = limits::medians(runs);
        Ok(())
    }

    /// The work on each system in turn. Peers do not get what is only for us.
    fn round(&mut self, name: &str, all: &[Work]) -> anyhow::Result<()> {
        if self.results.work.is_empty() {
            self.results.work = all.to_vec();
        }
        let within = Duration::from_secs(self.args.within.saturating_mul(60));
        if !self.args.no_limits && self.begin.elapsed() < within {
            println!("{name}: limits of the machine");
            if let Err(e) = self.limits(all) {
                self.results.missing.push((format!("limits of {name}"), format!("{e:#}")));
            }
        }
        for (at, system) in self.systems.iter().enumerate() {
            println!("{name}, minute {}: {}", self.begin.elapsed().as_secs() / 60, system.name());
            let results = &mut self.results.systems[at];
            let mut turn = Turn::new(self.args, system.as_ref());
            for work in all.iter().filter(|w| at == 0 || w.is_for_peers()) {
                if self.begin.elapsed() > within {
                    results.failures.push(format!("{name}: --within was over before {}", work.name()));
                    break;
                }
                if self.hung.contains(&(at, work.name())) {
                    continue;
                }
                let begin = Instant::now();
                match turn.work(work, results) {
                    Ok(outcome) => {
                        println!("  {:<44} {}", work.name(), report::short(work, &outcome));
                        results.runs.entry(work.name()).or_default().push(outcome);
                    }
                    Err(e) => {
                        self.hung.extend((begin.elapsed() > PATIENCE).then(|| (at, work.name())));
                        eprintln!("  {}: {e:#}", work.name());
                        results.failures.push(format!("{name}: {}: {e:#}", work.name()));
                    }
                }
            }
            drop(turn);
            files::removed(&self.args.data)?;
            report::write(&self.args.out, &self.results)?;
        }
        Ok(())
    }
}
