//! Schedules steps, so that those that mostly wait overlap with those that keep the CPUs busy.

use std::sync::Mutex;
use std::sync::PoisonError;
use std::thread;

use super::steps::Step;
use super::summary::Outcome;

/// The steps of one lane run in order. The first lane runs alone, and then the others run in parallel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Quick checks, and what the other lanes depend on.
    First,
    /// CPU-bound. Only this lane compiles after the first, because cargo locks the target folder meanwhile.
    Code,
    /// Mostly waits for local processes.
    Clusters,
    /// Mostly waits for pods.
    Pods,
}

impl Lane {
    /// The niceness of the lane's steps while other lanes run. Kubernetes has priority: without CPU time it loses
    /// leases and nodes.
    pub(super) fn niceness(self) -> u8 {
        match self {
            Self::Code => 15,
            Self::Clusters => 5,
            Self::First | Self::Pods => 0,
        }
    }
}

/// Runs `steps` and returns their outcomes in the same order. `run` is told whether other lanes run at the same time.
///
/// A failure stops only the steps that depend on the failed one, unless `fail_fast` is set.
pub(super) fn run(
    steps: &[&'static Step],
    parallel: bool,
    fail_fast: bool,
    run: impl Fn(&'static Step, bool) -> Outcome + Sync,
) -> Vec<Outcome> {
    let finished = Mutex::new(Vec::<Outcome>::new());
    let outcomes = || finished.lock().unwrap_or_else(PoisonError::into_inner);
    let run_in_order = |steps: &[&'static Step], shared: bool| {
        for step in steps {
            let failed: Vec<&str> = outcomes().iter().filter(|o| o.failed()).map(|o| o.step).collect();
            if fail_fast && !failed.is_empty() {
                return;
            }
            let outcome = match step.after.iter().find(|name| failed.contains(name)) {
                Some(name) => Outcome::blocked(step.name, name),
                None => run(step, shared),
            };
            outcomes().push(outcome);
        }
    };
    if parallel {
        let of = |lane| steps.iter().copied().filter(|step| step.lane == lane).collect::<Vec<_>>();
        run_in_order(&of(Lane::First), false);
        let lanes = [Lane::Code, Lane::Clusters, Lane::Pods].map(of);
        let shared = lanes.iter().filter(|lane| !lane.is_empty()).count() > 1;
        thread::scope(|scope| {
            for lane in &lanes {
                scope.spawn(move || run_in_order(lane, shared));
            }
        });
    } else {
        run_in_order(steps, false);
    }
    let mut outcomes = std::mem::take(&mut *outcomes());
    outcomes.sort_by_key(|outcome| steps.iter().position(|step| step.name == outcome.step));
    outcomes
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::super::steps::STEPS;
    use super::*;

    fn all() -> Vec<&'static Step> {
        STEPS.iter().collect()
    }

    fn outcome(step: &Step, fails: &str) -> Outcome {
        let mut outcome = Outcome::new(step.name);
        outcome.totals.failed = u64::from(step.name == fails);
        outcome
    }

    fn failed(outcomes: &[Outcome]) -> Vec<&'static str> {
        outcomes.iter().filter(|outcome| outcome.failed()).map(|outcome| outcome.step).collect()
    }

    #[test]
    fn three_lanes_run_at_once_and_outcomes_keep_the_table_order() {
        // One step of each lane waits here for the other two.
        let barrier = Barrier::new(3);
        let outcomes = run(&all(), true, false, |step, shared| {
            assert_eq!(shared, step.lane != Lane::First);
            if ["clippy", "e2e", "kubernetes"].contains(&step.name) {
                barrier.wait();
            }
            outcome(step, "")
        });
        assert!(outcomes.iter().map(|outcome| outcome.step).eq(STEPS.iter().map(|step| step.name)));
    }

    #[test]
    fn a_failed_lint_stops_no_other_step() {
        for lint in ["fmt", "layers", "deny", "ruff", "clippy"] {
            let outcomes = run(&all(), true, false, |step, _| outcome(step, lint));
            assert_eq!((outcomes.len(), failed(&outcomes)), (STEPS.len(), vec![lint]));
        }
    }

    #[test]
    fn a_failed_build_fails_the_steps_that_depend_on_it() {
        let outcomes = run(&all(), true, false, |step, _| {
            assert_ne!(step.name, "workspace");
            outcome(step, "build-tests")
        });
        assert_eq!(failed(&outcomes), ["build-tests", "build-size", "workspace"]);
    }

    #[test]
    fn fail_fast_stops_at_the_first_failure() {
        let outcomes = run(&all(), false, true, |step, _| outcome(step, "layers"));
        assert_eq!(outcomes.last().unwrap().step, "layers");
    }
}
