//! `cargo xtask bench --baseline FILE`: two Tidemill binaries take turns at the same loads.

use std::{fs, path::Path};

use anyhow::ensure;

use super::{
    defaults,
    keyed::{self, Contender},
    logs::{self, Case},
    setup,
    sheet::Sheet,
};
use crate::{
    args::Args,
    files,
    system::{KafkaListener, Layout, Members, System, Tidemill},
    work::Reading,
};

const NAMES: [&str; 2] = ["Binary", "Baseline"];

/// Loads on 8 partitions, by the names that `--only` and `--skip` match.
const CASES: [(&str, &[Case]); 2] = [
    ("1 KiB batches", &[Case::SmallBatches]),
    ("256 KiB batches", &[Case::Write, Case::Read(Reading::Cache)]),
];

/// Prints a table for each client and writes them to `baseline.md`.
pub(crate) fn run(args: &Args, baseline: &Path) -> anyhow::Result<()> {
    let sides = [side(args, "binary", &args.binary), side(args, "baseline", baseline)];
    let turns: Vec<_> = defaults::TURNS.into_iter().filter(|(name, _)| args.wants(name)).collect();
    let cases: Vec<_> = CASES.into_iter().filter(|(name, _)| args.wants(name)).map(|(_, c)| c).collect();
    let names =
        defaults::TURNS.map(|(name, _)| name).join(", ") + ", " + &CASES.map(|(name, _)| name).join(", ");
    ensure!(!turns.is_empty() || !cases.is_empty(), "--only and --skip select none of: {names}");

    let mut text = String::new();
    for (name, side) in NAMES.iter().zip(&sides) {
        text += &format!("{name}: `{}`\n\n{}\n\n", side.binary.display(), setup(side)?);
    }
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
        logs::compare(args, sheet, &[(NAMES[0], first), (NAMES[1], second)], &cases)
    };
    let [first, second] = &sides;
    if !turns.is_empty() {
        table("Kafka's Java client with default settings", &|sheet| {
            let (first, second) =
                (Members::new(first, Layout::LOOPBACK)?, Members::new(second, Layout::LOOPBACK)?);
            let contenders = [Contender::Tidemill(NAMES[0], &first), Contender::Tidemill(NAMES[1], &second)];
            keyed::compare(args, sheet, contenders, &turns)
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

/// The arguments for one binary, with folders of its own.
fn side(args: &Args, folder: &str, binary: &Path) -> Args {
    let mut own = args.clone();
    own.data.push(folder);
    own.out.push(folder);
    binary.clone_into(&mut own.binary);
    own
}
