//! Lets Tidemill, its baseline, its variants and Kafka take turns at loads with Kafka's Java client.

use std::time::Instant;

use anyhow::ensure;

use super::{
    keyed::{Column, WarmUp},
    sheet::{BASELINE, KAFKA, OURS, SYNCING_KAFKA, Sheet},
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
    /// Whether Kafka repeats the writes on topics that sync.
    pub(super) compares_syncs: bool,
    /// Adds their rows to the sheet.
    pub(super) run: &'a dyn Fn(&mut Column<'_>, &mut Sheet) -> anyhow::Result<()>,
}

/// The systems that take turns.
pub(super) struct Systems<'a> {
    args: &'a Args,
    warm_up: WarmUp,
    ours: Members,
    /// The baseline and the variants, with the titles of their columns.
    builds: Vec<(&'a str, Members)>,
    kafka: Kafka,
    /// It uses the servers of `kafka`, so it needs no start and no warm-up.
    syncing_kafka: Kafka,
}

impl<'a> Systems<'a> {
    /// Starts nothing yet.
    pub(super) fn new(args: &'a Args, layout: Layout, warm_up: WarmUp) -> anyhow::Result<Self> {
        let mut builds = Vec::new();
        if let Some(binary) = &args.baseline {
            builds.push((BASELINE, Members::new(&args.for_build("baseline", binary), layout)?));
        }
        for (variant, number) in args.variant.iter().zip(1..) {
            let mut own = args.for_build(&format!("variant-{number}"), &args.binary);
            own.set.extend_from_slice(&variant.changes);
            builds.push((variant.name.as_str(), Members::new(&own, layout)?));
        }
        Ok(Self {
            args,
            warm_up,
            ours: Members::new(args, layout)?,
            builds,
            kafka: Kafka::new(args)?.on(layout.brokers),
            syncing_kafka: Kafka::new(args)?.on(layout.brokers).syncing(),
        })
    }

    /// Lets the systems take turns. They are started unless `columns` has them from an earlier section, and stay there for the next.
    pub(super) fn compare<'s>(
        &'s self,
        columns: &mut Vec<Column<'s>>,
        sheet: &mut Sheet,
        all: &[Turn<'_>],
    ) -> anyhow::Result<()> {
        let turns: Vec<&Turn<'_>> = all.iter().filter(|turn| self.args.wants(turn.name)).collect();
        let names: Vec<&str> = all.iter().map(|turn| turn.name).collect();
        ensure!(!turns.is_empty(), "--only and --skip select none of: {}", names.join(", "));
        if columns.is_empty() {
            self.start(columns, sheet)?;
        }
        // The table's ratios are those of the first column.
        let ours = columns.iter().position(|column| column.name == OURS).unwrap_or(0);
        columns.rotate_left(ours);
        for round in 1..=self.args.rounds() {
            println!("  round {round}");
            for turn in &turns {
                for column in
                    columns.iter_mut().filter(|c| turn.compares_builds || c.takes_part_in(turn.name))
                {
                    column.is_sampled = self.args.perf && round == self.args.rounds();
                    take(turn, column, sheet)?;
                    if turn.compares_syncs && column.name == KAFKA {
                        (column.name, column.system) = (SYNCING_KAFKA, &self.syncing_kafka);
                        let taken = take(turn, column, sheet);
                        (column.name, column.system) = (KAFKA, &self.kafka);
                        taken?;
                    }
                }
            }
            // The system that goes first tends to lose a few percent.
            columns.rotate_left(1);
        }
        Ok(())
    }

    /// Only Tidemill has to start. The others are left out if they do not.
    fn start<'s>(&'s self, columns: &mut Vec<Column<'s>>, sheet: &mut Sheet) -> anyhow::Result<()> {
        // This also fetches Kafka, whose packages contain the client.
        self.ours.fetch()?;
        columns.push(Column::start(self.args, OURS, &self.ours, Some(&self.ours), self.warm_up)?);
        let mut others: Vec<(&str, &dyn System, Option<&Members>)> = Vec::new();
        for (name, members) in &self.builds {
            others.push((name, members, Some(members)));
        }
        if !self.args.no_kafka {
            others.push((KAFKA, &self.kafka, None));
        }
        for (name, system, members) in others {
            match Column::start(self.args, name, system, members, self.warm_up) {
                Ok(column) => columns.push(column),
                Err(error) => sheet.add("Start", name, Err(error))?,
            }
        }
        Ok(())
    }
}

/// A system is emptied after its turn, so that its background work cannot slow the next. An error means that the section should stop.
fn take(turn: &Turn<'_>, column: &mut Column<'_>, sheet: &mut Sheet) -> anyhow::Result<()> {
    let begin = Instant::now();
    let result = (turn.run)(column, sheet);
    let cleared = column.system.clear(&mut column.running);
    println!("  {}, {}: took {} s", turn.name, column.name, begin.elapsed().as_secs());
    for error in [result, cleared].into_iter().filter_map(Result::err) {
        sheet.add(turn.name, column.name, Err(error))?;
    }
    Ok(())
}
