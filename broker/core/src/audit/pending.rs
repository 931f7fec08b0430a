//! Logs a request's changes and their outcomes.

use tidemill_runtime::audit::{Outcome, PendingChange};
use tidemill_types::meta::{ControlReply, Rejection, RoutingDone, TopicDone, TopicTombstoned};

use super::{Change, text::cleaned};
use crate::{access::RequestContext, error::RequestError};

/// Changes that are in progress. If it is dropped, their outcome is logged as unknown.
#[must_use = "dropping it logs an unknown outcome"]
pub(crate) struct Audit(Vec<PendingChange>);

impl RequestContext {
    /// Logs a change before it is attempted.
    pub(crate) fn audit(&self, change: Change) -> Audit {
        self.audit_each([Some(change)])
    }

    /// Logs the changes of one command. `None` stands for an item that is not worth a line.
    pub(crate) fn audit_each(&self, changes: impl IntoIterator<Item = Option<Change>>) -> Audit {
        let begin =
            |change: Option<Change>| change.map(|change| change.0.begin(self.actor())).unwrap_or_default();
        Audit(changes.into_iter().map(begin).collect())
    }
}

/// The outcome of a change whose request has failed.
fn failure(error: &RequestError) -> Outcome {
    Outcome::of_error(error.code(), cleaned(&error.to_string()))
}

/// The outcome of a change that the quorum has decided. `applied` tells that of one that it has accepted.
pub(crate) fn outcome_of<T>(decision: &Result<T, Rejection>, applied: impl FnOnce(&T) -> Outcome) -> Outcome {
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
pub(crate) fn control_outcome(reply: &ControlReply, index: usize) -> Outcome {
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
    pub(crate) fn finish<T>(self, result: Result<T, RequestError>) -> Result<T, RequestError> {
        self.finish_each(result, |_, _, _| Outcome::Changed)
    }

    /// As [`Self::finish`], with the details that `describe` finds in the result.
    pub(crate) fn finish_with<T>(
        self,
        result: Result<T, RequestError>,
        describe: impl Fn(&T, Change) -> Change,
    ) -> Result<T, RequestError> {
        self.finish_each(result, |value, _, change| {
            *change = describe(value, change.clone());
            Outcome::Changed
        })
    }

    /// As [`Self::finish`], for a request that can succeed without changing anything.
    pub(crate) fn finish_if<T>(
        self,
        result: Result<T, RequestError>,
        is_changed: impl Fn(&T) -> bool,
    ) -> Result<T, RequestError> {
        self.finish_each(result, |value, _, _| Outcome::changed_if(is_changed(value)))
    }

    /// As [`Self::finish`], for a command that the quorum can reject.
    pub(crate) fn finish_command<T>(
        self,
        result: Result<Result<T, Rejection>, RequestError>,
    ) -> Result<Result<T, Rejection>, RequestError> {
        self.finish_each(result, |decision, _, _| outcome_of(decision, |_| Outcome::Changed))
    }

    /// Logs the outcome that `outcome` finds in the result for the change with each index. It may also revise the description.
    pub(crate) fn finish_each<T>(
        self,
        result: Result<T, RequestError>,
        outcome: impl Fn(&T, usize, &mut Change) -> Outcome,
    ) -> Result<T, RequestError> {
        self.log_outcomes(&|index, change| match &result {
            Ok(value) => outcome(value, index, change),
            Err(error) => failure(error),
        });
        result
    }

    fn log_outcomes(self, outcome: &dyn Fn(usize, &mut Change) -> Outcome) {
        for (index, mut pending) in self.0.into_iter().enumerate() {
            let Some(logged) = pending.change_mut() else { continue };
            let mut change = Change(logged.clone());
            let outcome = outcome(index, &mut change);
            // A request that was logged gets its outcome too.
            *logged = change.expected(logged.is_expected).0;
            pending.finish(&outcome);
        }
    }
}
