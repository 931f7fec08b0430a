//! Repeats a batch until each of its copies is stored, skipped or given up.

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering},
};

use tidemill_broker_base::{
    access::RequestContext, deadline::Deadline, error::RequestError, full::Full, names::without_secret,
    routing::BACKOFF,
};
use tidemill_broker_queues::sends::copies::Target;
use tidemill_queue::{GeneratedName, Sharing};
use tidemill_types::{BookieState, ErrorCode, MemberRole, exchange::Destination};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{LINGER, Lanes, WRITE_TIMEOUT, Waiting, divert, is_missing};
use crate::exchanges::{BLOCKED_AFTER, retry::Sender};

fn is_reply_queue(destination: &Destination) -> bool {
    GeneratedName::parse(destination.name()).is_some_and(|parts| parts.sharing == Sharing::Reply)
}

/// A publisher must not learn the generated name of a queue that a binding has led it to.
fn for_publisher(error: RequestError, target: &Target) -> RequestError {
    let Some(name) = target.route().map(|route| route.binding.destination.name()) else { return error };
    let mut details = error.into_details();
    details.message = details.message.replace(name, &without_secret(name));
    details.into()
}

impl Lanes {
    /// Whether the client has gone, and assumes that its messages are stored.
    fn is_forgotten(&self) -> bool {
        self.closed.lock().is_some_and(|closed| !closed.is_told)
    }

    fn has_full_disks(&self) -> bool {
        let table = self.exchanges.metadata.mirror().table();
        table.members_of(MemberRole::Bookie).any(|bookie| bookie.state == BookieState::Ro)
    }

    fn may_retry(&self) -> bool {
        let is_due = self.closed.lock().is_some_and(|closed| closed.retry_until.passed());
        !self.exchanges.node.stopping().is_cancelled()
            && (!is_due || (self.is_forgotten() && (self.has_spare_memory() || self.has_full_disks())))
    }

    fn has_spare_memory(&self) -> bool {
        let pool = &self.exchanges.unfinished;
        pool.used() <= pool.capacity() / 2 && !pool.is_exhausted()
    }

    /// Whether a copy that has failed with `error` is written again.
    fn waits(&self, destination: &Destination, copy: &Waiting, error: &RequestError) -> bool {
        let serves_others = self.serves_others.load(Ordering::Relaxed) || is_reply_queue(destination);
        let sender = Sender { is_told: copy.message.is_told, serves_others };
        (sender.waits(error) || (!is_missing(error) && self.is_owed(copy))) && self.may_retry()
    }

    /// Whether a FIFO topic still has to deliver the copy. Its destination recognizes it, so it is repeated after any failure.
    /// That spares the other destinations a repetition, which they recognize only within their window.
    fn is_owed(&self, copy: &Waiting) -> bool {
        if copy.message.owed.is_none() {
            return false;
        }
        let table = self.exchanges.metadata.mirror().table();
        let routing = table.routing();
        match &copy.target {
            Target::Fallback(route) => routing.exchange(route.binding.source.as_str()).is_some(),
            // A subscription whose attributes have changed is another binding.
            target => target.routes().any(|route| {
                let (source, to) =
                    (routing.exchange(route.binding.source.as_str()), &route.binding.destination);
                source.is_some_and(|source| source.bindings(Some(to), None).next().is_some())
            }),
        }
    }

    /// Whether the copy comes from a FIFO topic, and its subscription or its topic has been deleted.
    fn is_released(&self, copy: &Waiting) -> bool {
        copy.message.owed.is_some() && !self.is_owed(copy)
    }

    /// Finishes the released copies that wait for a failing destination. Otherwise each batch would wait for its own timeout.
    fn finish_released(&self, destination: &Destination) {
        let mut finished = Vec::new();
        if let Some(lane) = self.waiting.lock().get_mut(destination) {
            lane.retain(|copy| {
                let is_released = self.is_released(copy);
                finished.extend(is_released.then_some((copy.message.sequence, Ok(false))));
                !is_released
            });
        }
        self.progress.finish(finished);
    }

    /// Reports a result for every copy of the batch, or passes the copy to another lane.
    pub(super) async fn store(self: &Arc<Self>, destination: &Destination, mut batch: Vec<Waiting>) {
        let (mut blocked, mut has_refreshed) = (None, false);
        let (mut backoff, start) = (BACKOFF.start(), Instant::now());
        let is_deduplicated = batch.iter().any(|copy| copy.message.is_deduplicated);
        loop {
            if is_deduplicated && self.failed.lock().contains(destination) {
                let error = RequestError::new(ErrorCode::NotWritten, "an earlier message has failed");
                return self
                    .progress
                    .finish(batch.iter().map(|copy| (copy.message.sequence, Err(error.clone()))).collect());
            }
            let mut ctx = RequestContext::system(Deadline::within(WRITE_TIMEOUT));
            // A publisher serves one client.
            ctx.on_behalf_of = batch.first().map(|copy| copy.message.publisher.clone());
            let give_up = ctx.give_up.insert(CancellationToken::new()).clone();
            let mut results = tokio::select! {
                biased;
                results = self.attempt(&ctx, destination, &batch, has_refreshed) => results,
                never = self.supervise(ctx.deadline, &batch, &give_up) => match never {},
            };
            let has_waited = start.elapsed() >= BLOCKED_AFTER;
            let is_skipped = |copy: &Waiting, error: &RequestError| {
                (has_refreshed || !is_missing(error)) && copy.is_skipped(error, has_waited)
            };
            let missed = divert::missed(&batch, &mut results, is_skipped);
            if !missed.is_empty() {
                Box::pin(self.prepare_diversion(destination, &batch, &missed, &mut results)).await;
            }
            let (mut finished, mut again, mut is_stale) =
                (Vec::with_capacity(batch.len()), Vec::new(), false);
            let (mut dropped, mut has_skipped, mut has_released) = (None, false, false);
            for (copy, result) in batch.into_iter().zip(results) {
                let error = match result {
                    Err(error) => error,
                    Ok(false) if matches!(copy.target, Target::Fallback(_)) => {
                        let why = format!("the dead-letter {destination} of a subscription does not exist");
                        dropped.get_or_insert((0, RequestError::new(ErrorCode::UnknownQueue, why))).0 += 1;
                        finished.push((copy.message.sequence, Ok(false)));
                        continue;
                    }
                    Ok(false) if copy.target.destinations() > 1 => {
                        self.divert(&copy, 1);
                        self.add(&copy.message, copy.target.into_substitute().into_iter().collect());
                        continue;
                    }
                    Ok(is_stored) => {
                        self.divert(&copy, usize::from(!is_stored));
                        finished.push((copy.message.sequence, Ok(is_stored)));
                        continue;
                    }
                };
                let follows_retry =
                    (has_skipped || !again.is_empty()) && error.code() == ErrorCode::NotWritten;
                if is_skipped(&copy, &error) {
                    has_skipped = true;
                    if !self.divert(&copy, copy.target.destinations()) {
                        dropped.get_or_insert((0, error)).0 += 1;
                    }
                    finished.push((copy.message.sequence, Ok(false)));
                } else if self.is_released(&copy) {
                    (has_skipped, has_released) = (true, true);
                    finished.push((copy.message.sequence, Ok(false)));
                } else if follows_retry || self.waits(destination, &copy, &error) {
                    if error.code() == ErrorCode::DiskFull || start.elapsed() >= BLOCKED_AFTER {
                        blocked
                            .get_or_insert_with(|| self.progress.block(&for_publisher(error, &copy.target)));
                    }
                    again.push(copy);
                } else if is_missing(&error) && !has_refreshed {
                    is_stale = true;
                    again.push(copy);
                } else {
                    if !copy.message.is_told && (Full::of(&error).is_some() || self.is_forgotten()) {
                        dropped.get_or_insert_with(|| (0, error.clone())).0 += 1;
                    }
                    finished.push((copy.message.sequence, Err(for_publisher(error, &copy.target))));
                }
            }
            if let Some((messages, error)) = dropped {
                let queue = if let Destination::Queue(name) = destination { Some(name) } else { None };
                self.exchanges.sends.report_dropped(queue, messages, &error).await;
            }
            if finished.iter().any(|(_, result)| result.is_ok()) {
                backoff.reset();
                if let Some(closed) = self.closed.lock().as_mut() {
                    closed.retry_until = Deadline::within(LINGER);
                }
            }
            if is_deduplicated && finished.iter().any(|(_, result)| result.is_err()) {
                self.failed.lock().insert(destination.clone());
            }
            self.progress.finish(finished);
            if has_released {
                self.finish_released(destination);
            }
            if again.is_empty() {
                return;
            }
            batch = again;
            if !is_stale {
                tokio::time::sleep(backoff.next_delay()).await;
                continue;
            }
            has_refreshed = true;
            if let Err(error) = Box::pin(self.exchanges.metadata.refresh_metadata(&ctx)).await {
                tracing::debug!(%destination, %error, "cannot check whether a destination still exists");
            }
        }
    }

    /// Decides how long a write may take beyond its deadline. One that is given up may have been stored, so it cannot be repeated.
    /// It therefore continues while disks are full, or its client would not learn of the failure.
    async fn supervise(
        &self,
        deadline: Deadline,
        batch: &[Waiting],
        give_up: &CancellationToken,
    ) -> Infallible {
        deadline.wait().await;
        let is_told = batch.iter().all(|copy| copy.message.is_told);
        let mut blocked = None;
        while self.may_retry() && (!is_told || self.has_full_disks()) {
            blocked.get_or_insert_with(|| {
                self.progress
                    .block(&RequestError::overloaded("a destination is unavailable, or its disks are full"))
            });
            tokio::time::sleep(BLOCKED_AFTER).await;
        }
        drop(blocked);
        give_up.cancel();
        std::future::pending().await
    }
}
