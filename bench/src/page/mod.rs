//! `cargo xtask bench --page`: every figure of `docs/performance.md`, from one build on one machine.

mod alone;
mod defaults;
mod delayed;
mod idle;
mod keyed;
mod logs;
mod paced;
mod queues;
mod sheet;
mod turns;

use std::{fs, path::Path, process::Command, time::Instant};

use anyhow::{Context, ensure};
use clap::ValueEnum;

use self::sheet::Sheet;
use crate::{
    args::{Args, Section},
    machine::{description, files, network, process},
    system::{Kafka, System},
};

type Measure = fn(&Args, &mut Sheet) -> anyhow::Result<()>;

impl Section {
    /// Its name, what its table needs to be understood, and its work.
    fn parts(self) -> (&'static str, &'static str, Measure) {
        match self {
            Self::Defaults => ("defaults", defaults::METHOD, defaults::measure),
            Self::Network => ("network", delayed::NETWORK, delayed::network),
            Self::Kafka => ("kafka", logs::KAFKA, logs::kafka),
            Self::Tls => ("tls", logs::TLS, logs::tls),
            Self::Failover => ("failover", logs::FAILOVER, logs::failover),
            Self::Queues => ("queues", queues::METHOD, queues::measure),
            Self::Messages => ("messages", alone::MESSAGES, alone::messages),
            Self::Paced => ("paced", paced::METHOD, paced::measure),
            Self::Idle => ("idle", idle::METHOD, idle::measure),
            Self::Partitions => ("partitions", alone::PARTITIONS, alone::partitions),
            Self::Offload => ("offload", alone::OFFLOAD, alone::offload),
            Self::Mirror => ("mirror", alone::MIRROR, alone::mirror),
            Self::Pulsar => ("pulsar", logs::PULSAR, logs::pulsar),
        }
    }

    /// Measures it in this process.
    fn measure(self, args: &Args, setup: &str) -> Sheet {
        let mut sheet = Sheet::new(setup);
        if let Err(error) = files::emptied(&args.data).and_then(|()| self.parts().2(args, &mut sheet)) {
            sheet.fail(format!("{error:#}"));
        }
        sheet
    }

    /// Measures it in a process with a network namespace of its own, which saves the sheet in `dir`.
    fn measure_isolated(self, args: &Args, setup: &str, dir: &Path) -> Sheet {
        let name = self.parts().0;
        // Packages cannot be fetched from inside.
        let fetched = Kafka::new(args).and_then(|kafka| kafka.fetch());
        let saved =
            fetched.and_then(|()| network::run_isolated(name)).and_then(|()| Sheet::load(dir, name, setup));
        saved.and_then(|sheet| sheet.context("no results were saved")).unwrap_or_else(|error| {
            let mut sheet = Sheet::new(setup);
            sheet.fail(format!("{error:#}"));
            sheet
        })
    }
}

/// Saves each section in `page/NAME.json` when it ends, and then writes `page.md` again.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let (setup, dir, page) = (setup(args)?, args.out.join("page"), args.out.join("page.md"));
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    if let Some(section) = args.isolated {
        return section.measure(args, &setup).save(&dir, section.parts().0);
    }
    let sections = if args.section.is_empty() { Section::value_variants() } else { args.section.as_slice() };
    let has_changes = !args.set.is_empty() || !args.variant.is_empty() || args.no_kafka;
    let can_select = |section: &Section| match section {
        Section::Defaults | Section::Network => true,
        Section::Idle => !has_changes,
        _ => false,
    };
    ensure!(
        selection(args).is_none() || sections.iter().all(can_select),
        "--variant, --set and --no-kafka apply only to the sections defaults and network, and --only and --skip also to idle"
    );
    let mut failed = Vec::new();
    for section in sections {
        let name = section.parts().0;
        if args.continues && Sheet::load(&dir, name, &setup)?.is_some_and(|old| old.failures.is_empty()) {
            println!("{name}: already measured");
            continue;
        }
        println!("{name}:");
        let begin = Instant::now();
        let sheet = match section {
            Section::Network => section.measure_isolated(args, &setup, &dir),
            _ => section.measure(args, &setup),
        };
        sheet.save(&dir, name)?;
        println!("{name}: took {} s\n\n{}", begin.elapsed().as_secs(), sheet.table());
        if !sheet.failures.is_empty() {
            failed.push(name);
        }
        let mut text = format!("{setup}\n");
        for (name, method, _) in Section::value_variants().iter().map(|section| section.parts()) {
            let table = Sheet::load(&dir, name, &setup)?.map(|sheet| sheet.table());
            let table = table.as_deref().unwrap_or("**Not measured.**\n");
            text += &format!("\n## {name}\n\n`cargo xtask bench --section {name}`\n\n{method}\n\n{table}");
        }
        fs::write(&page, text)?;
        files::removed(&args.data)?;
    }
    println!("The tables are in {}.", page.display());
    ensure!(failed.is_empty(), "these sections failed: {}; --continue repeats them", failed.join(", "));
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
    let baseline = args.baseline.as_deref().map(build).transpose()?;
    Ok(format!(
        "- Build: {}.\n{}{}\
         - Machine: {}. Clients and servers share it, and communicate over loopback unless a section says otherwise.\n\
         - Method: each cell is the median of {} rounds, with the lowest and the highest in parentheses. Systems take turns within \
         a round, and a ratio is taken within each round. A load is measured for {} s after a warm-up, unless its section says \
         otherwise. Java servers get {} s of load first, and a replayed topic of live traffic has {} records.{}",
        build(&args.binary)?,
        baseline.map(|build| format!("- Baseline: {build}.\n")).unwrap_or_default(),
        selection(args).map(|options| format!("- Selection: {options}.\n")).unwrap_or_default(),
        description::machine(),
        args.rounds(),
        args.time().as_secs(),
        args.run_in().as_secs(),
        args.replay_records(),
        if args.quick { " This is a smoke test with --quick." } else { "" }
    ))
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
