//! `cargo xtask bench --baseline FILE`: two Tidemill binaries take turns at the same loads.

use std::{fs, path::Path};

use anyhow::ensure;

use super::{
    BASELINE, OURS, defaults,
    logs::{self, Case},
    setup,
    sheet::Sheet,
};
use crate::{
    args::Args,
    files,
    system::{KafkaListener, System, Tidemill},
    work::Reading,
};

/// Loads on 8 partitions, by the names that `--only` and `--skip` match.
const CASES: [(&str, &[Case]); 2] = [
    ("1 KiB batches", &[Case::SmallBatches]),
    ("256 KiB batches", &[Case::Write, Case::Read(Reading::Cache)]),
];

/// Prints a table for each client and writes them to `baseline.md`.
pub(crate) fn run(args: &Args, baseline: &Path) -> anyhow::Result<()> {
    let has_turns = defaults::TURNS.iter().any(|turn| args.wants(turn.name));
    let cases: Vec<_> = CASES.into_iter().filter(|(name, _)| args.wants(name)).map(|(_, c)| c).collect();
    let names =
        defaults::TURNS.map(|turn| turn.name).join(", ") + ", " + &CASES.map(|(name, _)| name).join(", ");
    ensure!(has_turns || !cases.is_empty(), "--only and --skip select none of: {names}");

    let mut text = format!("{}\n\n", setup(args)?);
    fs::create_dir_all(&args.out)?;
    let mut failures = 0;
    let mut table = |title: &str, measure: &dyn Fn(&mut Sheet) -> anyhow::Result<()>| {
        let mut sheet = Sheet::new("");
        if let Err(error) = files::emptied(&args.data).and_then(|()| measure(&mut sheet)) {
            sheet.fail(format!("{error:#}"));
        }
        failures += sheet.failures.len();
        text += &format!("## {title}\n\n{}\n", sheet.table());
        fs::write(args.out.join("baseline.md"), &text)?;
        files::removed(&args.data)
    };
    let on_8_partitions = |sheet: &mut Sheet, first: &dyn System, second: &dyn System| {
        logs::compare(args, sheet, &[(OURS, first), (BASELINE, second)], &cases)
    };
    let first = &args.for_build("binary", &args.binary);
    let second = &args.for_build("baseline", baseline);
    if has_turns {
        let mut without_kafka = args.clone();
        without_kafka.no_kafka = true;
        table("Kafka's Java client with default settings", &|sheet| {
            defaults::measure(&without_kafka, sheet)
        })?;
    }
    if !cases.is_empty() {
        table("Kafka's Java client, 8 partitions", &|sheet| {
            on_8_partitions(sheet, &KafkaListener::new(first)?, &KafkaListener::new(second)?)
        })?;
        table("Each binary's own Rust client, 8 partitions", &|sheet| {
            on_8_partitions(sheet, &Tidemill::new(first)?, &Tidemill::new(second)?)
        })?;
    }
    print!("\n{text}");
    ensure!(failures == 0, "{failures} loads failed");
    Ok(())
}
