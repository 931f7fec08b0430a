//! Lets Tidemill, its baseline, its variants and Kafka take turns at loads with Kafka's Java client.

use anyhow::ensure;

use super::{
    keyed::Column,
    sheet::{BASELINE, KAFKA, OURS, Sheet},
};
use crate::{
    args::Args,
    system::{Kafka, Layout, Members, System},
};

/// Loads that share their topics.
#[derive(Clone, Copy)]
pub(super) struct Turn<'a> {
    /// What `--only` and `--skip` match.
    pub(super) name: &'static str,
    /// Whether the baseline and the variants take part without `--only`.
    pub(super) compares_builds: bool,
    /// Adds their rows to the sheet.
    pub(super) run: &'a dyn Fn(&mut Column<'_>, &mut Sheet) -> anyhow::Result<()>,
}

/// Starts each system once, and lets them take turns. A system is emptied after its turn, so that its background work cannot slow the next.
pub(super) fn compare(
    args: &Args,
    sheet: &mut Sheet,
    layout: Layout,
    all: &[Turn<'_>],
) -> anyhow::Result<()> {
    let turns: Vec<&Turn<'_>> = all.iter().filter(|turn| args.wants(turn.name)).collect();
    let names: Vec<&str> = all.iter().map(|turn| turn.name).collect();
    ensure!(!turns.is_empty(), "--only and --skip select none of: {}", names.join(", "));

    let ours = Members::new(args, layout)?;
    // This also fetches Kafka, whose packages contain the client.
    ours.fetch()?;
    let builds = other_builds(args, layout)?;
    let kafka = Kafka::new(args)?.on(layout.brokers);
    let mut columns = vec![Column::start(args, OURS, &ours, Some(&ours))?];
    for (name, members) in &builds {
        columns.push(Column::start(args, name, members, Some(members))?);
    }
    if !args.no_kafka {
        columns.push(Column::start(args, KAFKA, &kafka, None)?);
    }
    for _ in 0..args.rounds() {
        for turn in &turns {
            for column in columns.iter_mut().filter(|c| turn.compares_builds || c.takes_part_in(turn.name)) {
                if let Err(error) = (turn.run)(column, sheet) {
                    sheet.add(turn.name, column.name, Err(error))?;
                }
                column.system.clear(&mut column.running)?;
            }
        }
        // The system that goes first tends to lose a few percent.
        columns.rotate_left(1);
    }
    Ok(())
}

/// The baseline and the variants, with the titles of their columns.
fn other_builds(args: &Args, layout: Layout) -> anyhow::Result<Vec<(&str, Members)>> {
    let mut builds = Vec::new();
    if let Some(binary) = &args.baseline {
        builds.push((BASELINE, Members::new(&args.for_build("baseline", binary), layout)?));
    }
    for (variant, number) in args.variant.iter().zip(1..) {
        let mut own = args.for_build(&format!("variant-{number}"), &args.binary);
        own.set.extend_from_slice(&variant.changes);
        builds.push((variant.name.as_str(), Members::new(&own, layout)?));
    }
    Ok(builds)
}
