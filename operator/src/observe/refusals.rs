//! Why Kubernetes does not create a pod, a Job or a volume.
//!
//! A quota, a LimitRange or an admission policy refuses an object before it exists, so only its owner's Events have the reason. They
//! are read only while something is missing.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Event;
use kube::{Api, Client, api::ListParams};

use super::{CRON_JOB, ChildKey, JOB, Observed};
use crate::{names::Names, schedule::Schedule};

/// The Event of a controller that cannot create an object.
const FAILED_CREATE: &str = "FailedCreate";
/// The Event of a claim whose volume the storage system does not create.
const PROVISIONING_FAILED: &str = "ProvisioningFailed";
/// Controllers retry at least every 1,000 s, so an older Event describes a problem that has ended.
const MAX_AGE_S: i64 = 1_200;
const MAX_EVENTS: u32 = 1_000;
/// The most characters of an Event's message that are copied into a status.
const MAX_MESSAGE: usize = 500;

/// What Kubernetes refuses to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    /// The reason, by the StatefulSet, Job, CronJob or claim that waits.
    pub by_owner: BTreeMap<ChildKey, String>,
    /// Why the Events could not be read.
    pub unreadable: Option<String>,
}

impl Refusals {
    /// The reason for one object.
    #[must_use]
    pub fn of(&self, kind: &str, name: &str) -> Option<&str> {
        self.by_owner.get(&(kind.to_owned(), name.to_owned())).map(String::as_str)
    }
}

/// Fills in `observed.refusals`. A failure is recorded there, because the rest of the reconcile does not depend on Events.
pub async fn observe_refusals(client: &Client, namespace: &str, observed: &mut Observed) {
    let api: Api<Event> = Api::namespaced(client.clone(), namespace);
    for (reason, uids) in
        [(FAILED_CREATE, waiting_owners(observed)), (PROVISIONING_FAILED, waiting_claims(observed))]
    {
        if uids.is_empty() {
            continue;
        }
        match api.list(&ListParams::default().fields(&format!("reason={reason}")).limit(MAX_EVENTS)).await {
            Ok(events) => observed.refusals.by_owner.extend(latest(events.items, &uids, observed.now_s)),
            Err(kube::Error::Api(status)) => observed.refusals.unreadable = Some(status.message),
            Err(error) => observed.refusals.unreadable = Some(error.to_string()),
        }
    }
}

/// The uids of the StatefulSets and Jobs that lack a pod, and of a CronJob that has missed a run.
fn waiting_owners(observed: &Observed) -> Vec<String> {
    let sets = observed.sets.values().filter(|set| {
        (0..set.replicas).any(|ordinal| !observed.pods.contains_key(&Names::pod(&set.name, ordinal)))
    });
    let mut uids: Vec<String> = sets.map(|set| set.uid.clone()).collect();
    for ((kind, _), child) in &observed.children {
        let status = &child["status"];
        let waits = if kind == JOB.kind {
            status["active"].as_i64().unwrap_or(0) == 0 && status["conditions"].is_null()
        } else if kind == CRON_JOB.kind {
            let last =
                seconds(&status["lastScheduleTime"]).or(seconds(&child["metadata"]["creationTimestamp"]));
            let schedule = child["spec"]["schedule"].as_str().and_then(Schedule::parse);
            let next = schedule.zip(last).and_then(|(schedule, last)| schedule.next_after(last));
            next.is_some_and(|next| next < observed.now_s)
        } else {
            false
        };
        uids.extend(child["metadata"]["uid"].as_str().filter(|_| waits).map(str::to_owned));
    }
    uids
}

/// The uids of the claims that a pod needs and that have no volume yet.
fn waiting_claims(observed: &Observed) -> Vec<String> {
    let claims = observed.claims.values().filter(|claim| !claim.bound && !claim.lost);
    claims.filter(|claim| observed.pods.contains_key(claim.pod())).map(|claim| claim.uid.clone()).collect()
}

/// A timestamp of an object, in seconds since 1970.
pub(crate) fn seconds(time: &serde_json::Value) -> Option<i64> {
    Some(time.as_str()?.parse::<k8s_openapi::jiff::Timestamp>().ok()?.as_second())
}

/// The newest recent Event of each of these objects.
fn latest(mut events: Vec<Event>, uids: &[String], now_s: i64) -> BTreeMap<ChildKey, String> {
    events.retain(|event| {
        event.involved_object.uid.as_ref().is_some_and(|uid| uids.contains(uid))
            && last_seen(event).is_some_and(|time| now_s - time <= MAX_AGE_S)
    });
    events.sort_by_key(last_seen);
    let mut reasons = BTreeMap::new();
    for Event { involved_object: owner, message, .. } in events {
        let key = (owner.kind.unwrap_or_default(), owner.name.unwrap_or_default());
        reasons.insert(key, cause(&message.unwrap_or_default()));
    }
    reasons
}

fn last_seen(event: &Event) -> Option<i64> {
    let in_series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let precise = in_series.or(event.event_time.as_ref()).map(|time| time.0.as_second());
    precise.max(event.last_timestamp.as_ref().map(|time| time.0.as_second()))
}

/// The message without the name of the refused object, which changes with each attempt of a Job (rule 3).
fn cause(message: &str) -> String {
    let separators = [" is forbidden: ", " is invalid: ", " failed error: "];
    let rest = separators.into_iter().find_map(|separator| Some(message.split_once(separator)?.1));
    rest.unwrap_or(message).chars().take(MAX_MESSAGE).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_newest_recent_event_of_a_waiting_owner_counts() {
        let event = |name: &str, time: &str, why: &str| {
            let event = json!({
                "metadata": {},
                "involvedObject": {"kind": "Job", "name": name, "uid": name},
                "lastTimestamp": format!("2026-01-01T{time}:00Z"),
                "message": format!("Error creating: pods \"{name}-x7k2p\" is forbidden: {why}"),
            });
            serde_json::from_value(event).unwrap()
        };
        let events = vec![
            event("waits", "09:59", "exceeded quota: small"),
            event("waits", "09:50", "failed quota: small"),
            event("stale", "09:30", "exceeded quota: small"),
            event("other", "09:59", "exceeded quota: small"),
        ];
        let now_s = seconds(&json!("2026-01-01T10:00:00Z")).unwrap();
        let found = latest(events, &["waits".to_owned(), "stale".to_owned()], now_s);
        assert_eq!(
            found,
            [(("Job".to_owned(), "waits".to_owned()), "exceeded quota: small".to_owned())].into()
        );
    }

    #[test]
    fn events_are_read_only_for_jobs_without_a_pod_and_for_missed_runs() {
        let mut observed =
            Observed { now_s: seconds(&json!("2026-01-01T10:30:00Z")).unwrap(), ..Observed::default() };
        for (kind, name, status) in [
            ("Job", "refused", json!({})),
            ("Job", "running", json!({"active": 1})),
            ("Job", "finished", json!({"conditions": [{"type": "Complete"}]})),
            ("CronJob", "missed", json!({"lastScheduleTime": "2026-01-01T09:00:00Z"})),
            ("CronJob", "punctual", json!({"lastScheduleTime": "2026-01-01T10:00:00Z"})),
        ] {
            let child = json!({"metadata": {"uid": name}, "spec": {"schedule": "@hourly"}, "status": status});
            observed.children.insert((kind.to_owned(), name.to_owned()), child);
        }
        assert_eq!(waiting_owners(&observed), ["missed", "refused"]);
    }
}
