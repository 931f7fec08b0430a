//! Logs a request's changes and their outcomes.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{FutureExt, future::BoxFuture};
use tidemill_runtime::audit::{Outcome, PendingChanges};
use tidemill_types::meta::{ControlReply, Rejection, RoutingDone, TopicDone, TopicTombstoned};

use super::{Change, text::cleaned};
use crate::{
    access::{LineLimit, RequestContext},
    error::RequestError,
};

/// Changes that are in progress. If it is dropped, their outcome is logged as unknown.
#[must_use = "dropping it logs an unknown outcome"]
pub struct Audit(PendingChanges);

/// Resolves with a request's result once its audit lines are written. It is no `async fn`, which would be compiled for each caller.
#[must_use = "the lines must be written before the response"]
pub struct Logged<T> {
    written: BoxFuture<'static, ()>,
    result: Option<Result<T, RequestError>>,
}

impl<T> Unpin for Logged<T> {}

impl<T> Future for Logged<T> {
    type Output = Result<T, RequestError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        ready!(self.written.poll_unpin(cx));
        self.result.take().map_or(Poll::Pending, Poll::Ready)
    }
}

impl RequestContext {
    /// Logs a change before it is attempted.
    pub fn audit(&self, change: Change) -> BoxFuture<'static, Audit> {
        self.audit_each([Some(change)])
    }

    /// Logs the changes of one command. `None` stands for an item that is not worth a line.
    pub fn audit_each(&self, changes: impl IntoIterator<Item = Option<Change>>) -> BoxFuture<'static, Audit> {
        let changes = changes.into_iter().map(|change| change.map(|change| change.0)).collect();
        Box::pin(PendingChanges::begin(changes, &|| self.actor()).map(Audit))
    }

    /// For the changes of temporary queues and their bindings, which some clients make for every request. Their lines are thinned
    /// like those of reads. Callers that are no users share the limit `shared`.
    pub fn audit_temporary(&self, shared: &LineLimit, changes: impl IntoIterator<Item = Change>) -> Audit {
        let changes = changes.into_iter().map(|change| change.0).collect();
        Audit(PendingChanges::thinned(changes, &|| self.actor(), self.temporary_thinning(shared)))
    }
}

/// The outcome of a change whose request has failed.
fn failure(error: &RequestError) -> Outcome {
    Outcome::of_error(error.code(), cleaned(&error.to_string()))
}

/// The outcome of a change that the quorum has decided. `applied` tells that of one that it has accepted.
pub fn outcome_of<T>(decision: &Result<T, Rejection>, applied: impl FnOnce(&T) -> Outcome) -> Outcome {
    let rejection = match decision {
        Ok(reply) => return applied(reply),
        Err(rejection) => rejection,
    };
    let code = RequestError::rejected("", rejection).code();
    let reason = cleaned(&rejection.to_string());
    match rejection {
        Rejection::OutcomeUnknown => Outcome::Unknown(code, reason),
        _ => Outcome::Failed(code, reason),
    }
}

/// The outcome of the item with this index of a control command that the quorum has accepted.
pub fn control_outcome(reply: &ControlReply, index: usize) -> Outcome {
    // Some commands have one result for all their items.
    fn item<T>(results: &[Result<T, Rejection>], index: usize, is_changed: fn(&T) -> bool) -> Outcome {
        let result = results.get(index).or(results.first());
        result.map_or(Outcome::Changed, |result| {
            outcome_of(result, |done| Outcome::changed_if(is_changed(done)))
        })
    }
    match reply {
        ControlReply::Applied(each) => item(each, index, |applied| applied.done != TopicDone::Unchanged),
        ControlReply::Tombstoned(each) => {
            item(each, index, |done| matches!(done, TopicTombstoned::Tombstone { news: true, .. }))
        }
        ControlReply::Each(each) => item(each, index, |()| true),
        ControlReply::Routing { results, .. } => item(results, index, |done| *done != RoutingDone::Unchanged),
        ControlReply::Released(each) => Outcome::changed_if(each.get(index) != Some(&false)),
        ControlReply::Mirror(applied) => Outcome::changed_if(applied.done != TopicDone::Unchanged),
        ControlReply::Epoch(_) | ControlReply::FeatureLevel(_) | ControlReply::Done => Outcome::Changed,
    }
}

impl Audit {
    /// Logs that the changes took effect, unless `result` is an error. Returns `result`.
    pub fn finish<T>(self, result: Result<T, RequestError>) -> Logged<T> {
        self.finish_each(result, |_, _, _| Outcome::Changed)
    }

    /// As [`Self::finish`], with the details that `describe` finds in the result.
    pub fn finish_with<T>(
        self,
        result: Result<T, RequestError>,
        describe: impl Fn(&T, Change) -> Change,
    ) -> Logged<T> {
        self.finish_each(result, |value, _, change| {
            *change = describe(value, change.clone());
            Outcome::Changed
        })
    }

    /// As [`Self::finish`], for a request that can succeed without changing anything.
    pub fn finish_if<T>(self, result: Result<T, RequestError>, is_changed: impl Fn(&T) -> bool) -> Logged<T> {
        self.finish_each(result, |value, _, _| Outcome::changed_if(is_changed(value)))
    }

    /// As [`Self::finish`], for a command that the quorum can reject.
    pub(crate) fn finish_command<T>(
        self,
        result: Result<Result<T, Rejection>, RequestError>,
    ) -> Logged<Result<T, Rejection>> {
        self.finish_each(result, |decision, _, _| outcome_of(decision, |_| Outcome::Changed))
    }

    /// Logs the outcome that `outcome` finds in the result for the change with each index. It may also revise the description.
    pub fn finish_each<T>(
        self,
        result: Result<T, RequestError>,
        outcome: impl Fn(&T, usize, &mut Change) -> Outcome,
    ) -> Logged<T> {
        let written = self.log_outcomes(&|index, change| match &result {
            Ok(value) => outcome(value, index, change),
            Err(error) => failure(error),
        });
        Logged { written, result: Some(result) }
    }

    fn log_outcomes(self, outcome: &dyn Fn(usize, &mut Change) -> Outcome) -> BoxFuture<'static, ()> {
        self.0.finish_each(&|index, logged| {
            let mut change = Change(logged.clone());
            let outcome = outcome(index, &mut change);
            *logged = change.0;
            outcome
        })
    }
}
