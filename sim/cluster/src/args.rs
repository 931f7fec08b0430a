//! The arguments of one simulated run.

use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use tidemill_runtime::MirrorRules;
use tidemill_sim_cluster::{
    deletion, idle, overload,
    plan::Plan,
    restores, round_trips,
    run::{Outcome, run},
    trace::Trace,
    two_clusters,
};

/// A rule of mirroring that can be turned off.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Rule {
    /// A new owner uses the topic's current state
    TakeoverReadsState,
    /// Mirrored batches do not enter the producer state
    ProducersSkipCopies,
    /// Records that the source has deleted are counted as lost
    LossesAreCounted,
    /// A planned promotion waits for all of its topics
    TopicsMoveTogether,
}

/// One simulated run of a whole cluster.
#[derive(Parser)]
pub(crate) struct Args {
    /// What decides everything
    #[arg(long)]
    pub(crate) seed: u64,
    /// Run the mixed scenario
    #[arg(long)]
    pub(crate) mixed: bool,
    /// Run the mirror scenario
    #[arg(long, conflicts_with_all = ["mixed", "sabotage"])]
    pub(crate) mirror: bool,
    /// Run the overload scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "round_trips", "sabotage", "calm"])]
    overload: bool,
    /// Run the rebuild scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "round_trips", "idle", "sabotage"])]
    rebuild: bool,
    /// Run the deletion scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "round_trips", "idle", "sabotage"])]
    deletion: bool,
    /// Run the packing scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion", "round_trips", "idle"])]
    packing: bool,
    /// Run the restore scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion", "packing", "round_trips", "idle", "sabotage", "calm"])]
    restore: bool,
    /// Run the zones scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion", "packing", "restore", "round_trips", "idle"])]
    zones: bool,
    /// Run the erasure scenario
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "rebuild", "deletion", "packing", "restore", "zones", "round_trips", "idle"])]
    erasure: bool,
    /// Count the round trips to the bookies that a write and a delivery take
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "sabotage", "calm"])]
    round_trips: bool,
    /// Count the reads of an idle cluster, and revoke a user while watches are broken
    #[arg(long, conflicts_with_all = ["mixed", "mirror", "overload", "round_trips", "sabotage", "calm"])]
    idle: bool,
    /// Turn a rule off: the run has to fail
    #[arg(long, value_enum, requires = "mirror")]
    without: Option<Rule>,
    /// Nothing goes wrong
    #[arg(long)]
    pub(crate) calm: bool,
    /// Where the trace is written
    #[arg(long)]
    pub(crate) trace: Option<PathBuf>,
    /// The trace on the standard error as well
    #[arg(long)]
    pub(crate) loud: bool,
    /// Print how often each rare situation occurred
    #[arg(long)]
    pub(crate) sometimes: bool,
    /// All bookies lose their disks: the run has to fail
    #[arg(long)]
    pub(crate) sabotage: bool,
    /// What of the logs belongs to the trace
    #[arg(long, default_value = "info,turmoil=off,openraft=warn,tidemill_rare=debug")]
    pub(crate) logs: String,
}

impl Args {
    pub(crate) fn rules(&self) -> MirrorRules {
        MirrorRules {
            takeover_reads_state: self.without != Some(Rule::TakeoverReadsState),
            producers_skip_copies: self.without != Some(Rule::ProducersSkipCopies),
            losses_are_counted: self.without != Some(Rule::LossesAreCounted),
            topics_move_together: self.without != Some(Rule::TopicsMoveTogether),
        }
    }

    /// The scenario as a result names it, and the command that runs it.
    pub(crate) fn scenario(&self) -> (&'static str, &'static str) {
        match (self.mixed, self.mirror) {
            (true, _) => ("mixed ", "cargo xtask sim --mixed"),
            (_, true) => ("mirror ", "cargo xtask sim --mirror"),
            _ if self.overload => ("overload ", "cargo xtask sim --overload"),
            _ if self.rebuild => ("rebuild ", "cargo xtask sim --rebuild"),
            _ if self.deletion => ("deletion ", "cargo xtask sim --deletion"),
            _ if self.packing => ("packing ", "cargo xtask sim --packing"),
            _ if self.restore => ("restore ", "cargo xtask sim --restore"),
            _ if self.zones => ("zones ", "cargo xtask sim --zones"),
            _ if self.erasure => ("erasure ", "cargo xtask sim --erasure"),
            _ if self.round_trips => ("round trip ", "sim-cluster --round-trips"),
            _ if self.idle => ("idle ", "sim-cluster --idle"),
            _ => ("", "cargo xtask sim"),
        }
    }

    pub(crate) fn run(&self, trace: &Trace) -> anyhow::Result<Outcome> {
        if self.mirror {
            return two_clusters::run(self.seed, !self.calm, trace);
        }
        if self.overload {
            return overload::run(self.seed, trace);
        }
        if self.deletion {
            return deletion::run(self.seed, !self.calm, trace);
        }
        if self.restore {
            return restores::run(self.seed, trace);
        }
        if self.round_trips {
            return round_trips::run(self.seed, trace);
        }
        if self.idle {
            return idle::run(self.seed, trace);
        }
        let plan = self.plan();
        trace.line(format_args!("plan: {plan:?}"));
        run(&plan, trace)
    }

    fn plan(&self) -> Plan {
        let faults = !self.calm && !self.sabotage;
        if self.rebuild {
            return Plan::rebuild(self.seed, faults);
        }
        let mut plan = match (self.mixed, self.packing) {
            (true, _) => Plan::mixed(self.seed, faults),
            (_, true) => Plan::packing(self.seed, faults),
            _ if self.zones => Plan::zones(self.seed, faults),
            _ if self.erasure => Plan::erasure(self.seed, faults),
            _ => Plan::new(self.seed, faults),
        };
        if self.sabotage {
            plan.sabotage();
        }
        plan
    }
}
