//! Keeps the order of a publisher's requests that are in flight together.
//!
//! A request is written only after this broker has seen every record of the previous one written. Whatever the broker does not
//! know makes the request fail, so forgetting a publisher costs a retry and never breaks the order.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::{api::RequestSequence, deadline::Deadline, error::RequestError};
use tidemill_types::ErrorCode;
use tokio::{sync::watch, time::Instant};

use super::recent::Recent;

/// The publishers that are remembered at least. Twice as many take about 10 MiB.
const PUBLISHERS: usize = 4_000;
/// The requests that a publisher may have in flight. The libraries keep each below 1 MiB for proxies, and need this many to fill a long link.
pub const MAX_REQUESTS_IN_FLIGHT: u32 = 16;
/// The requests that are remembered of each.
const REQUESTS: usize = 2 * MAX_REQUESTS_IN_FLIGHT as usize;
/// How long a request waits for the previous one to reach this broker.
const ARRIVAL: Duration = Duration::from_secs(1);

/// How far a request has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Its latest attempt has ended, and some record may not be written.
    Failed,
    Arrived,
    /// It has its memory, so the next request cannot take that away.
    Admitted,
    /// Every record is durable.
    Written,
}

/// The stages of a publisher's latest requests, by their sequence.
#[derive(Default)]
struct Stages(BTreeMap<u32, Stage>);

impl Stages {
    fn get(&self, sequence: u32) -> Option<Stage> {
        self.0.get(&sequence).copied()
    }

    fn set(&mut self, sequence: u32, stage: Stage) {
        // A later attempt can fail, but it cannot undo the write.
        if self.get(sequence) != Some(Stage::Written) {
            self.0.insert(sequence, stage);
        }
        if self.0.len() > REQUESTS {
            self.0.pop_first();
        }
    }
}

/// A producer id with the principal that uses it, so that nobody can release the requests of another.
type Key = (i64, String);

/// The recent publishers of this broker.
#[derive(Default)]
pub(in crate::messages) struct Gates(Mutex<Recent<Key, watch::Sender<Stages>, PUBLISHERS>>);

/// One attempt of a request. Dropping it fails the requests that wait for it, unless it is written.
pub(super) struct GatePass {
    stages: watch::Sender<Stages>,
    sequence: u32,
    /// The sequence of the request that it waits for.
    previous: Option<u32>,
    arrived: Instant,
}

impl Gates {
    pub(super) fn enter(
        &self,
        principal: &str,
        request: RequestSequence,
        after_previous: bool,
    ) -> Result<GatePass, RequestError> {
        let previous = request.sequence.checked_sub(1).filter(|_| after_previous);
        if after_previous && previous.is_none() {
            return Err(RequestError::invalid("after_previous", true, "false when publisher.sequence is 0"));
        }
        let key = (request.producer, principal.to_owned());
        let stages = {
            let mut publishers = self.0.lock();
            let stages = publishers.get(&key).cloned().unwrap_or_default();
            publishers.insert(key, stages.clone());
            stages
        };
        let pass = GatePass { stages, sequence: request.sequence, previous, arrived: Instant::now() };
        pass.reach(Stage::Arrived);
        Ok(pass)
    }
}

impl GatePass {
    pub(super) fn reach(&self, stage: Stage) {
        self.stages.send_modify(|stages| stages.set(self.sequence, stage));
    }

    /// Waits until the previous request has reached `stage`.
    pub(super) async fn follow(&self, stage: Stage, deadline: Deadline) -> Result<(), RequestError> {
        let Some(previous) = self.previous else { return Ok(()) };
        let mut changes = self.stages.subscribe();
        loop {
            let found = changes.borrow_and_update().get(previous);
            let (until, why) = match found {
                Some(Stage::Failed) => return Err(out_of_turn("has failed")),
                Some(reached) if reached >= stage => return Ok(()),
                Some(_) => (deadline, "has not finished in time"),
                None => {
                    let left = ARRIVAL.saturating_sub(self.arrived.elapsed());
                    (deadline.at_most(left), "has not reached this broker")
                }
            };
            if !matches!(until.bound(changes.changed()).await, Ok(Ok(()))) {
                return Err(out_of_turn(why));
            }
        }
    }
}

impl Drop for GatePass {
    fn drop(&mut self) {
        self.reach(Stage::Failed);
    }
}

fn out_of_turn(why: &str) -> RequestError {
    let advice = "nothing was written, so repeat this request once that one has its result";
    RequestError::new(ErrorCode::NotReady, format!("the publisher's previous request {why}; {advice}"))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tidemill_types::TopicId;

    use super::*;

    fn enter(gates: &Gates, principal: &str, sequence: u32) -> GatePass {
        let request = RequestSequence {
            producer: 7,
            sequence,
            topic_id: TopicId(1),
            partitions: 1,
            keyless_partition: None,
        };
        gates.enter(principal, request, sequence > 0).unwrap()
    }

    /// `None` while it waits.
    fn passes(pass: &GatePass, stage: Stage) -> Option<bool> {
        pass.follow(stage, Deadline::NONE).now_or_never().map(|result| result.is_ok())
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_follows_the_previous_one_stage_by_stage_whichever_arrives_first() {
        let gates = Gates::default();
        let second = enter(&gates, "app", 1);
        let state = || [Stage::Admitted, Stage::Written].map(|stage| passes(&second, stage));
        assert_eq!(state(), [None, None]);
        let first = enter(&gates, "app", 0);
        tokio::time::advance(2 * ARRIVAL).await;
        assert_eq!((state(), passes(&first, Stage::Written)), ([None, None], Some(true)));
        first.reach(Stage::Admitted);
        assert_eq!(state(), [Some(true), None]);
        first.reach(Stage::Written);
        drop(first);
        // A late copy of the first request fails.
        drop(enter(&gates, "app", 0));
        assert_eq!(state(), [Some(true), Some(true)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_reaches_the_request_that_waits() {
        let gates = Gates::default();
        let (first, second) = (enter(&gates, "app", 0), enter(&gates, "app", 1));
        first.reach(Stage::Admitted);
        let (waited, ()) = tokio::join!(second.follow(Stage::Written, Deadline::NONE), async { drop(first) });
        assert_eq!(waited.unwrap_err().code(), ErrorCode::NotReady);
    }

    #[tokio::test(start_paused = true)]
    async fn the_request_of_another_principal_releases_nothing() {
        let gates = Gates::default();
        enter(&gates, "other", 0).reach(Stage::Written);
        let second = enter(&gates, "app", 1);
        let error = second.follow(Stage::Written, Deadline::NONE).await.unwrap_err();
        assert!(error.to_string().contains("has not reached this broker"), "{error}");
        assert!(second.arrived.elapsed() >= ARRIVAL);
    }

    #[test]
    fn only_the_latest_requests_are_remembered() {
        let mut stages = Stages::default();
        for sequence in (0..100).chain([3]) {
            stages.set(sequence, Stage::Written);
        }
        assert!(stages.0.keys().copied().eq(68..100));
    }
}
