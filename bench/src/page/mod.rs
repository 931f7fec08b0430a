//! `cargo xtask bench --page`: every figure of `docs/performance.md`, from one build on one machine.

mod alone;
mod batches;
mod defaults;
mod delayed;
mod drain;
mod events;
mod idle;
mod keyed;
mod libraries;
mod logs;
mod paced;
mod queues;
mod sheet;
mod steps;
mod turns;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use anyhow::{Context, ensure};
use clap::ValueEnum;

use self::{
    Measure::{Alone, InTurns},
    keyed::WarmUp,
    sheet::Sheet,
    turns::{Systems, Turn},
};
use crate::{
    args::{Args, Section},
    machine::{description, files, network, process},
    system::{Kafka, Layout, System},
};

#[derive(Clone, Copy)]
enum Measure {
    /// It starts its own servers.
    Alone(fn(&Args, &mut Sheet) -> anyhow::Result<()>),
    /// It shares warm servers with such sections right before and after it.
    InTurns(&'static [Turn<'static>]),
}

impl Section {
    /// Its name, what its table needs to be understood, and its work.
    fn parts(self) -> (&'static str, &'static str, Measure) {
        match self {
            Self::Defaults => ("defaults", defaults::METHOD, InTurns(defaults::TURNS)),
            Self::Events => ("events", events::METHOD, InTurns(events::TURNS)),
            Self::Batches => ("batches", batches::METHOD, InTurns(batches::TURNS)),
            Self::Libraries => ("libraries", libraries::METHOD, InTurns(libraries::TURNS)),
            Self::Network => ("network", delayed::NETWORK, Alone(delayed::network)),
            Self::Kafka => ("kafka", logs::KAFKA, Alone(logs::kafka)),
            Self::Tls => ("tls", logs::TLS, Alone(logs::tls)),
            Self::Failover => ("failover", logs::FAILOVER, Alone(logs::failover)),
            Self::Queues => ("queues", queues::METHOD, Alone(queues::measure)),
            Self::Messages => ("messages", alone::MESSAGES, Alone(alone::messages)),
            Self::Paced => ("paced", paced::METHOD, Alone(paced::measure)),
            Self::Idle => ("idle", idle::METHOD, Alone(idle::measure)),
            Self::Partitions => ("partitions", alone::PARTITIONS, Alone(alone::partitions)),
            Self::Offload => ("offload", alone::OFFLOAD, Alone(alone::offload)),
            Self::Drain => ("drain", drain::METHOD, Alone(drain::measure)),
            Self::Mirror => ("mirror", alone::MIRROR, Alone(alone::mirror)),
            Self::Pulsar => ("pulsar", logs::PULSAR, Alone(logs::pulsar)),
        }
    }
}

/// Saves each section in `page/NAME.json` as it goes, and writes `page.md` again when it ends.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let (setup, options, dir) = (setup(args)?, options(args)?, args.out.join("page"));
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    if let Some((name, _, Alone(measure))) = args.isolated.map(Section::parts) {
        let mut sheet = Sheet::begin(&dir, name, &setup, &options)?;
        let result = measure(args, &mut sheet);
        return sheet.finish(result);
    }
    let sections = if args.section.is_empty() { Section::value_variants() } else { args.section.as_slice() };
    check_selection(args, sections)?;
    let systems = Systems::new(args, Layout::LOOPBACK, WarmUp::MIXED)?;
    let (mut warm, mut failed) = (Vec::new(), Vec::new());
    for section in sections {
        let (name, _, measure) = section.parts();
        let is_measured = |old: Sheet| old.has_succeeded() && old.options == options;
        if args.continues && Sheet::load(&dir, name, &setup)?.is_some_and(is_measured) {
            println!("{name}: already measured");
            continue;
        }
        println!("{name}:");
        let begin = Instant::now();
        if matches!(measure, Alone(_)) {
            warm.clear();
        }
        if warm.is_empty() {
            files::emptied(&args.data)?;
        }
        let mut sheet = Sheet::begin(&dir, name, &setup, &options)?;
        let result = match measure {
            InTurns(turns) => systems.compare(&mut warm, &mut sheet, turns),
            Alone(_) if *section == Section::Network => measure_isolated(args, name),
            Alone(measure) => measure(args, &mut sheet),
        };
        if *section == Section::Network {
            sheet.reload()?;
        }
        sheet.finish(result)?;
        println!("{name}: took {} s\n\n{}", begin.elapsed().as_secs(), sheet.table());
        if !sheet.has_succeeded() {
            failed.push(name);
        }
        write_page(args, &setup, &dir)?;
    }
    drop(warm);
    files::removed(&args.data)?;
    println!("The tables are in {}.", write_page(args, &setup, &dir)?.display());
    ensure!(failed.is_empty(), "these sections failed: {}; --continue repeats them", failed.join(", "));
    Ok(())
}

/// Measures a section in a process with a network namespace of its own, which saves the sheet.
fn measure_isolated(args: &Args, name: &str) -> anyhow::Result<()> {
    // Packages cannot be fetched from inside.
    Kafka::new(args)?.fetch()?;
    network::run_isolated(name)
}

/// Writes the tables of all sections that are saved in `dir`, and returns the file.
fn write_page(args: &Args, setup: &str, dir: &Path) -> anyhow::Result<PathBuf> {
    let mut text = format!(
        "{setup}\n- Method: each cell is the median of its rounds, with the lowest and the highest in parentheses. Systems take turns \
         within a round, and a ratio is taken within each round.\n"
    );
    for (name, method, _) in Section::value_variants().iter().map(|section| section.parts()) {
        let table =
            Sheet::load(dir, name, setup)?.map(|sheet| format!("{}\n\n{}", sheet.options, sheet.table()));
        let table = table.as_deref().unwrap_or("**Not measured.**\n");
        text += &format!("\n## {name}\n\n`cargo xtask bench --section {name}`\n\n{method}\n\n{table}");
    }
    let page = args.out.join("page.md");
    fs::write(&page, text).with_context(|| format!("cannot write {}", page.display()))?;
    Ok(page)
}

fn check_selection(args: &Args, sections: &[Section]) -> anyhow::Result<()> {
    let has_changes = !args.set.is_empty() || !args.variant.is_empty() || args.no_kafka;
    let can_select = |section: &Section| match section {
        Section::Defaults | Section::Events | Section::Batches | Section::Libraries | Section::Network => {
            true
        }
        Section::Paced | Section::Idle => !has_changes,
        _ => false,
    };
    ensure!(
        selection(args).is_none() || sections.iter().all(can_select),
        "--variant, --set and --no-kafka apply only to the sections defaults, events, batches, libraries and network, and --only and \
         --skip also to paced and idle"
    );
    Ok(())
}

/// The options that change what a section measures, if any are given.
fn selection(args: &Args) -> Option<String> {
    let Args { only, skip, set, variant, no_kafka, .. } = args;
    let variants: Vec<&str> = variant.iter().map(|variant| variant.name.as_str()).collect();
    let is_whole = only.is_empty() && skip.is_empty() && set.is_empty() && variants.is_empty() && !no_kafka;
    (!is_whole).then(|| {
        format!("only {only:?}, skip {skip:?}, set {set:?}, variants {variants:?}, Kafka {}", !no_kafka)
    })
}

/// The version and the size of a binary. The size tells most builds with uncommitted changes apart.
fn build(binary: &Path) -> anyhow::Result<String> {
    let file = fs::metadata(binary).with_context(|| {
        format!("{} is missing: cargo build --profile dist -p tidemill", binary.display())
    })?;
    let mut version = Command::new(std::path::absolute(binary)?);
    version.arg("--version");
    Ok(format!("{}, a binary of {} bytes", process::done(version)?.trim(), file.len()))
}

/// What all sections of one page have in common. Results with another setup are not used.
fn setup(args: &Args) -> anyhow::Result<String> {
    Ok(format!(
        "- Build: {}.\n- Machine: {}. Clients and servers share it, and communicate over loopback unless a section says otherwise.",
        build(&args.binary)?,
        description::machine(),
    ))
}

/// What can differ between the sections of a page.
fn options(args: &Args) -> anyhow::Result<String> {
    let timing = format!(
        "Rounds: {}. The usual time of a load is {} s, after a warm-up. Java servers get {} s of load first, and a replayed topic of \
         live traffic has {} records.",
        args.rounds(),
        args.time().as_secs(),
        args.run_in().as_secs(),
        args.replay_records(),
    );
    let others = [
        args.full_speed_records.map(|records| format!("A write at full speed has {records} records.")),
        args.baseline.as_deref().map(build).transpose()?.map(|build| format!("Baseline: {build}.")),
        selection(args).map(|options| format!("Selection: {options}.")),
        args.perf.then(|| "`perf` sampled every system in the last round.".to_owned()),
        args.quick.then(|| "This is a smoke test with --quick.".to_owned()),
    ];
    Ok(others.into_iter().flatten().fold(timing, |text, sentence| format!("{text} {sentence}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_printed_command_selects_its_section() {
        for section in Section::value_variants() {
            let args = Args::of(&["--section", section.parts().0]);
            assert_eq!(args.section, [*section]);
            assert_eq!((args.rounds(), args.time().as_secs()), (3, 5));
        }
    }
}
