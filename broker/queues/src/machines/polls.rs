//! Answers the next poll of a link before it arrives.
//!
//! A response waits for the writes that it has seen, and a link has one poll at a time. A lease that is granted meanwhile would
//! wait for that response, and then for all writes that the next poll has seen. Instead, it is read in the entry that grants it.
//! To the link, that is a poll with a slow response.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::error::RequestError;
use tidemill_queue::{Granted, Poll, Polled};
use tidemill_types::{ErrorCode, SessionId};
use tokio::{sync::mpsc, time::Instant};

use super::{activity::Activity, machine::QueueMachine};

/// The most messages in the response to a poll.
const POLL_MESSAGES: usize = 2_048;
/// Responses are discarded if the link's next poll takes longer than this to arrive.
const MAX_IDLE: Duration = Duration::from_secs(1);

/// The durable responses to a poll, and to those that follow it if the link accepts every lease.
pub(crate) struct LinkWatch {
    /// The poll that the next response is for.
    next: Poll,
    responses: mpsc::UnboundedReceiver<Polled>,
    /// Whether the responses still continue each other.
    is_complete: bool,
}

impl LinkWatch {
    fn start(activity: &Activity, poll: &Poll) -> Result<Self, RequestError> {
        let (name, id, mut ahead) = (activity.name.clone(), activity.queue_id, Some(poll.clone()));
        // The responses that wait are limited by the link's credit.
        let responses = activity.handle.watch(name.clone(), move |machine: &QueueMachine| {
            let poll = ahead.as_mut()?;
            let state = machine.store.queue(&name).filter(|_| !machine.store.belongs_to_another(&name, id));
            // The update finds out that the queue was deleted.
            let polled = state.map_or(Some(Polled::NeedsUpdate), |state| state.poll(poll, POLL_MESSAGES))?;
            match &polled {
                Polled::Leases(leases) if leases.len() < POLL_MESSAGES => poll.advance(leases),
                Polled::Leases(_) | Polled::NeedsUpdate => ahead = None,
            }
            Some(polled)
        })?;
        Ok(Self { next: poll.clone(), responses, is_complete: true })
    }

    /// Waits for a response, and adds the leases of the later ones that are durable too.
    pub(crate) async fn next(&mut self) -> Result<Polled, RequestError> {
        let moved = || RequestError::new(ErrorCode::NotReady, "the coordinator moved");
        let Polled::Leases(mut leases) = self.responses.recv().await.ok_or_else(moved)? else {
            self.is_complete = false;
            return Ok(Polled::NeedsUpdate);
        };
        while self.is_complete && leases.len() < POLL_MESSAGES {
            match self.responses.try_recv() {
                Ok(Polled::Leases(more)) => leases.extend(more),
                Ok(Polled::NeedsUpdate) => self.is_complete = false,
                Err(_) => break,
            }
        }
        self.is_complete &= leases.len() < POLL_MESSAGES;
        leases.truncate(POLL_MESSAGES);
        Ok(Polled::Leases(leases))
    }
}

/// The watches of a queue's links between two polls, each with the time of the last response.
#[derive(Default)]
pub(crate) struct LinkWatches(Mutex<BTreeMap<SessionId, (LinkWatch, Instant)>>);

impl LinkWatches {
    /// The watch that has expected this poll, or else a new one (K5).
    pub(crate) fn take(&self, activity: &Activity, poll: &Poll) -> Result<LinkWatch, RequestError> {
        let kept = self.0.lock().remove(&poll.session());
        match kept {
            Some((watch, since)) if since.elapsed() < MAX_IDLE && watch.next.has_position_of(poll) => {
                Ok(watch)
            }
            _ => LinkWatch::start(activity, poll),
        }
    }

    /// Keeps a watch for the poll that follows `leases`, which must be all of its last response.
    pub(crate) fn keep(&self, mut watch: LinkWatch, leases: &[Granted]) {
        let mut watches = self.0.lock();
        watches.retain(|_, (_, since)| since.elapsed() < MAX_IDLE);
        if watch.is_complete {
            watch.next.advance(leases);
            watches.insert(watch.next.session(), (watch, Instant::now()));
        }
    }
}
