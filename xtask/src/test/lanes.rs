//! Schedules steps, so that those that mostly wait overlap with those that keep the CPUs busy.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, OnceLock, PoisonError};
use std::thread;

use super::steps::Step;
use super::summary::Outcome;

/// The steps of one lane run in order.
///
/// ```text
/// First ─┬─ Code ───────────────────────────
///        ├─ Pods ──┬─ Clusters ── Either ───
///        └─ Tools ─┴─ Clients ─── Either ───
/// ```
///
/// Tests with timeouts do not run beside Kubernetes, which leaves them too little CPU time on a small machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Quick checks, and what the other lanes depend on.
    First,
    /// CPU-bound and without timeouts, so it can use whatever CPU time the other lanes leave.
    Code,
    /// Installs, builds and lints what is not written in Rust. It has no timeouts, and [`Lane::Clusters`] does not wait for it.
    Tools,
    /// Mostly waits for pods.
    Pods,
    /// Rust tests that wait for servers.
    Clusters,
    /// Tests against local clusters that need other programs or root. They share folders, so only one runs at a time.
    Clients,
    /// Tests against local clusters that share no folder with another step. Each runs after whichever of the two lanes is free first.
    Either,
}

impl Lane {
    /// The niceness of the lane's steps while other lanes run.
    pub(super) fn niceness(self) -> u8 {
        match self {
            Self::Code => 15,
            Self::Tools => 8,
            _ => 0,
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
    let step_ended = Condvar::new();
    let is_pending = |done: &[Outcome], name: &str| {
        steps.iter().any(|step| step.name == name) && done.iter().all(|outcome| outcome.step != name)
    };
    let run_in_order = |steps: &[&'static Step], shared: bool| {
        for step in steps {
            let done = step_ended
                .wait_while(outcomes(), |done| step.after.iter().any(|name| is_pending(done, name)))
                .unwrap_or_else(PoisonError::into_inner);
            let failed: Vec<&str> = done.iter().filter(|o| o.failed()).map(|o| o.step).collect();
            drop(done);
            if fail_fast && !failed.is_empty() {
                return;
            }
            let outcome = match step.after.iter().find(|name| failed.contains(name)) {
                Some(name) => Outcome::blocked(step.name, name),
                None => run(step, shared),
            };
            outcomes().push(outcome);
            step_ended.notify_all();
        }
    };
    if parallel {
        let of = |lane| steps.iter().copied().filter(|step| step.lane == lane).collect::<Vec<_>>();
        run_in_order(&of(Lane::First), false);
        let lanes = [Lane::Code, Lane::Tools, Lane::Pods, Lane::Clusters, Lane::Clients].map(of);
        let either = of(Lane::Either);
        let shared = lanes.iter().filter(|lane| !lane.is_empty()).count() + either.len() > 1;
        let [code, tools, pods, clusters, clients] = &lanes;
        let (tools_ended, next) = (OnceLock::new(), AtomicUsize::new(0));
        let run_either = || {
            tools_ended.wait();
            while let Some(&step) = either.get(next.fetch_add(1, Ordering::Relaxed)) {
                run_in_order(&[step], shared);
            }
        };
        thread::scope(|scope| {
            scope.spawn(|| run_in_order(code, shared));
            scope.spawn(|| tools_ended.get_or_init(|| run_in_order(tools, shared)));
            run_in_order(pods, shared);
            scope.spawn(|| {
                tools_ended.wait();
                run_in_order(clients, shared);
                run_either();
            });
            run_in_order(clusters, shared);
            run_either();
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
            if ["clippy", "e2e", "console"].contains(&step.name) {
                barrier.wait();
            }
            outcome(step, "")
        });
        assert!(outcomes.iter().map(|outcome| outcome.step).eq(STEPS.iter().map(|step| step.name)));
    }

    #[test]
    fn the_lane_that_is_free_first_takes_the_shared_steps() {
        for busy in ["console", "e2e"] {
            let barrier = Barrier::new(2);
            let outcomes = run(&all(), true, false, |step, _| {
                if [busy, "crowd"].contains(&step.name) {
                    barrier.wait();
                }
                outcome(step, "")
            });
            assert_eq!(outcomes.len(), STEPS.len());
        }
    }

    #[test]
    fn tests_with_timeouts_start_after_kubernetes_and_after_their_build() {
        let ended = Mutex::new(Vec::new());
        run(&all(), true, false, |step, _| {
            let mut ended = ended.lock().unwrap();
            if matches!(step.lane, Lane::Clusters | Lane::Clients | Lane::Either) {
                assert!(ended.contains(&"kubernetes"), "{}", step.name);
            }
            if matches!(step.lane, Lane::Clients | Lane::Either) {
                assert!(ended.contains(&"build-clients"), "{}", step.name);
            }
            assert!(step.after.iter().all(|name| ended.contains(name)), "{}", step.name);
            ended.push(step.name);
            outcome(step, "")
        });
        assert_eq!(ended.into_inner().unwrap().len(), STEPS.len());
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
        assert_eq!(failed(&outcomes), ["build-tests", "workspace"]);
    }

    #[test]
    fn fail_fast_stops_at_the_first_failure() {
        let outcomes = run(&all(), false, true, |step, _| outcome(step, "layers"));
        assert_eq!(outcomes.last().unwrap().step, "layers");
    }
}
