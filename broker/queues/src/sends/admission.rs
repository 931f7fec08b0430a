//! Refuses a send that would wait unread behind messages which no worker can remove now.
//!
//! The coordinator knows the queue's memory, and senders ask it a few times a second. If it does not respond, they keep what it
//! reported last, because a send must not depend on it.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::{access::RequestContext, api::OutgoingMessage, error::RequestError};
use tidemill_queue::Admission;
use tidemill_types::{GroupName, Subcode, TopicId};
use tokio::time::Instant;

use super::Sends;
use crate::{bounds::millis, calls::requests::Admit, catalog::definition::Definition, state_topic};

/// How long a sender relies on a response that admits its messages.
const VALIDITY: Duration = Duration::from_millis(200);
/// How long a send waits for the coordinator.
const TIMEOUT: Duration = Duration::from_millis(250);
/// The pause after the coordinator has not responded, and the age at which an entry is forgotten.
const PAUSE: Duration = Duration::from_secs(3);

/// A queue's name and ID.
type QueueKey = (GroupName, u64);

#[derive(Default)]
pub(super) struct Admissions {
    /// What the coordinators have reported, and until when it is valid.
    reported: Mutex<BTreeMap<QueueKey, (Admission, Instant)>>,
}

impl Admissions {
    pub(super) fn sweep(&self) {
        let now = Instant::now();
        self.reported.lock().retain(|_, (_, until)| now < *until + PAUSE);
    }

    /// The latest report, and whether it is still valid. If not, the caller renews it, and others use it meanwhile.
    fn latest(&self, queue: &QueueKey) -> (Admission, bool) {
        let (mut reported, now) = (self.reported.lock(), Instant::now());
        let (admission, until) = reported.get(queue).copied().unwrap_or((Admission::All, now));
        if now >= until {
            reported.insert(queue.clone(), (admission, now + TIMEOUT));
        }
        (admission, now < until)
    }
}

impl Sends {
    /// Fails with `OVERLOADED` if the queue has no room for these messages in `topic`.
    pub(super) async fn check_admission(
        &self,
        ctx: &RequestContext,
        (queue, topic): (&Definition, TopicId),
        messages: &[OutgoingMessage],
    ) -> Result<(), RequestError> {
        let has_delay = messages.iter().any(|m| m.delay.map_or(queue.options.delay_ms, millis) > 0);
        let strictest = if has_delay { Admission::All } else { Admission::Undelayed };
        let name = queue.name();
        let key = (name.clone(), queue.options.id);
        let (mut admission, is_valid) = self.admissions.latest(&key);
        if (!is_valid || admission > strictest) && self.metadata.topic(state_topic::NAME).is_ok() {
            let brief = ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
            let validity = match Box::pin(self.calls.call_queue(&brief, name, Admit(topic))).await {
                Ok(current) => {
                    admission = current;
                    VALIDITY
                }
                Err(error) => {
                    tracing::debug!(queue = %name, %error, "cannot ask whether a queue has room");
                    PAUSE
                }
            };
            self.admissions.reported.lock().insert(key, (admission, Instant::now() + validity));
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
}
