//! The arguments of one simulated run.

use std::path::PathBuf;

use clap::Parser;
use tidemill_sim_cluster::plan::Plan;

/// One simulated run of a whole cluster.
#[derive(Parser)]
pub(crate) struct Args {
    /// What decides everything
    #[arg(long)]
    pub(crate) seed: u64,
    /// Run the mixed scenario
    #[arg(long)]
    pub(crate) mixed: bool,
    /// Nothing goes wrong
    #[arg(long)]
    pub(crate) calm: bool,
    /// Where the trace is written
    #[arg(long)]
    pub(crate) trace: Option<PathBuf>,
    /// The trace on the standard error as well
    #[arg(long)]
    pub(crate) loud: bool,
    /// Says which rare situations came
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
    pub(crate) fn plan(&self) -> Plan {
        let faults = !self.calm && !self.sabotage;
        let mut plan = if self.mixed { Plan::mixed(self.seed, faults) } else { Plan::new(self.seed, faults) };
        if self.sabotage {
            plan.sabotage();
        }
        plan
    }
}
