//! Refuses a send that would wait unread behind messages which no worker can remove now.
//!
//! The coordinator knows the queue's memory, and senders ask it a few times a second. If it does not respond, they keep what it
//! reported last, because a send must not depend on it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_queue::Admission;
use tidemill_types::{GroupName, Subcode, TopicId};
use tokio::time::Instant;

use super::{
    Queues,
    definition::{Definition, millis},
    machine::Changes,
    requests::Admit,
    state_topic,
};
use crate::{access::RequestContext, api::OutgoingMessage, error::RequestError};

/// How long a sender relies on a response that admits its messages.
const VALIDITY: Duration = Duration::from_millis(200);
/// How long a send waits for the coordinator.
const TIMEOUT: Duration = Duration::from_millis(250);
/// The pause after the coordinator has not responded, and the age at which an entry is forgotten.
const PAUSE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Admissions {
    /// The queues that are coordinated here and do not admit everything, each with the time when that was seen last.
    restricted: Mutex<BTreeMap<GroupName, Instant>>,
    /// What the coordinators have reported, and until when it is valid.
    reported: Mutex<BTreeMap<GroupName, (Admission, Instant)>>,
}

impl Admissions {
    pub(super) fn restrict(&self, name: &GroupName) {
        self.restricted.lock().insert(name.clone(), Instant::now());
    }

    pub(super) fn sweep(&self) {
        let now = Instant::now();
        self.restricted.lock().retain(|_, seen| now < *seen + PAUSE);
        self.reported.lock().retain(|_, (_, until)| now < *until + PAUSE);
    }

    /// The latest report, and whether it is still valid. If not, the caller renews it, and others use it meanwhile.
    fn latest(&self, name: &GroupName) -> (Admission, bool) {
        let (mut reported, now) = (self.reported.lock(), Instant::now());
        let (admission, until) = reported.get(name).copied().unwrap_or((Admission::All, now));
        if now >= until {
            reported.insert(name.clone(), (admission, now + TIMEOUT));
        }
        (admission, now < until)
    }
}

impl Queues {
    /// Fails with `OVERLOADED` if the queue has no room for these messages in `topic`.
    pub(super) async fn check_admission(
        self: &Arc<Self>,
        ctx: &RequestContext,
        (queue, topic): (&Definition, TopicId),
        messages: &[OutgoingMessage],
    ) -> Result<(), RequestError> {
        // The request needs the same feature level as the tally.
        if !self.allows_tally(queue.options.id) {
            return Ok(());
        }
        let has_delay = messages.iter().any(|m| m.delay.map_or(queue.options.delay_ms, millis) > 0);
        let strictest = if has_delay { Admission::All } else { Admission::Undelayed };
        let name = queue.name();
        let (mut admission, is_valid) = self.admissions.latest(name);
        if (!is_valid || admission > strictest) && self.metadata.topic(state_topic::NAME).is_ok() {
            let brief = ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
            let validity = match Box::pin(self.call_queue(&brief, name, Admit(topic))).await {
                Ok(current) => {
                    admission = current;
                    VALIDITY
                }
                Err(error) => {
                    tracing::debug!(queue = %name, %error, "cannot ask whether a queue has room");
                    PAUSE
                }
            };
            self.admissions.reported.lock().insert(name.clone(), (admission, Instant::now() + validity));
        }
        if admission <= strictest {
            return Ok(());
        }
        let what = if admission == Admission::Undelayed { "delayed messages" } else { "messages" };
        let why = format!(
            "queue {name} has no room for more {what}: its memory is filled by messages that wait for a delay, for an \
             earlier one with their key, or for the dead-letter topic; nothing was written. Send again after some have \
             left, or raise memory-bytes of the brokers"
        );
        Err(RequestError::overloaded(why).with_subcode(Subcode::QUEUE_FULL))
    }

    /// What a queue that this broker coordinates admits in all partitions of `topic`.
    pub(super) async fn admission(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        topic: TopicId,
    ) -> Result<Admission, RequestError> {
        let is_restricted = self.admissions.restricted.lock().contains_key(name);
        if !is_restricted {
            return Ok(Admission::All);
        }
        let activity = self.activity(name, ctx.deadline).await?;
        let found = activity.apply(ctx.deadline, move |machine, name, _| {
            let partitions = machine.store.queue(&name).into_iter().flat_map(|queue| &queue.partitions);
            let strictest = partitions.filter(|(id, _)| id.topic == topic).map(|(_, p)| p.admission()).max();
            (Changes::default(), strictest.unwrap_or_default())
        });
        found.await
    }
}
