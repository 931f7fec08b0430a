//! The state of backup and restore Jobs.

use serde_json::Value;

use super::{
    Input,
    optional::{condition_of, live},
};
use crate::{
    names::{LABEL_ROLE, VERIFY},
    observe::JOB,
};

/// An existing Job.
#[derive(Clone, Copy, Debug)]
pub(super) struct Job<'a> {
    pub(super) name: &'a str,
    object: &'a Value,
}

/// Why a Job has failed.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) message: String,
    /// Only the verification of the bucket failed.
    pub(super) is_of_bucket: bool,
}

/// The Jobs of a component, the newest first.
pub(super) fn of<'a>(input: &Input<'a>, component: &str) -> Vec<Job<'a>> {
    let own = live(input, JOB).filter(|(_, job)| job["metadata"]["labels"][LABEL_ROLE] == component);
    let mut jobs: Vec<Job<'a>> = own.map(|(name, object)| Job { name, object }).collect();
    jobs.sort_by_key(|job| std::cmp::Reverse(job.object["metadata"]["creationTimestamp"].as_str()));
    jobs
}

impl<'a> Job<'a> {
    fn condition(self, type_: &str) -> Option<&'a Value> {
        condition_of(&self.object["status"], type_).filter(|condition| condition["status"] == "True")
    }

    pub(super) fn spec(self) -> &'a Value {
        &self.object["spec"]
    }

    /// Why it has no running pod.
    pub(super) fn obstacle(self, input: &Input<'_>) -> Option<String> {
        let refusal = input.observed.refusals.of(JOB.kind, self.name);
        let refusal = refusal.map(|why| format!("Job {} cannot create its pod: {why}", self.name));
        input.observed.stuck_jobs.get(self.name).cloned().or(refusal)
    }

    pub(super) fn has_succeeded(self) -> bool {
        self.condition("Complete").is_some()
    }

    pub(super) fn is_finished(self) -> bool {
        self.condition("Complete").or_else(|| self.condition("Failed")).is_some()
    }

    /// Why it has given up.
    pub(super) fn failure(self, input: &Input<'_>) -> Option<Failure> {
        let failed = self.condition("Failed")?;
        let exits = input.observed.exits.iter().filter(|exit| exit.job == self.name && !exit.succeeded);
        let exit = exits.max_by_key(|exit| (exit.container != VERIFY, &exit.time));
        let why = exit.map_or(failed["message"].as_str().unwrap_or_default(), |exit| &exit.message);
        Some(Failure {
            message: format!("Job {} failed: {why}", self.name),
            is_of_bucket: exit.is_some_and(|exit| exit.container == VERIFY),
        })
    }
}
