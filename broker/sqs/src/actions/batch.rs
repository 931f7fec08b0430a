//! What the three batch actions share.

use serde_json::{Value, json};
use tidemill_broker_core::quoted;

use super::{object, unless_empty};
use crate::{
    error::{Kind, Result, SqsError},
    limits::{self, MAX_BATCH},
    params::Params,
};

/// The ids of a batch's entries, and the entries.
pub(super) fn entries(params: &mut Params) -> Result<(Vec<String>, Vec<Params>)> {
    let mut entries = params.structures("Entries")?;
    if entries.is_empty() {
        return Err(SqsError::new(
            Kind::EmptyBatchRequest,
            "There should be at least one entry in the request.",
        ));
    }
    if entries.len() > MAX_BATCH as usize {
        let message = format!(
            "Maximum number of entries per request are {MAX_BATCH}. You have sent {}.",
            entries.len()
        );
        return Err(SqsError::new(Kind::TooManyEntriesInBatchRequest, message));
    }
    let mut ids = Vec::new();
    for entry in &mut entries {
        let id = entry.string("Id")?.unwrap_or_default();
        if !limits::is_name(&id) {
            let message =
                format!("Id {} must be 1 to 80 letters, digits, hyphens and underscores.", quoted(&id));
            return Err(SqsError::new(Kind::InvalidBatchEntryId, message));
        }
        if ids.contains(&id) {
            return Err(SqsError::new(Kind::BatchEntryIdsNotDistinct, format!("Id {id} repeated.")));
        }
        ids.push(id);
    }
    Ok((ids, entries))
}

/// Takes the valid entries out, for the core. What remains of each entry waits for its result.
pub(super) fn split<T, U>(entries: Vec<Result<(T, U)>>) -> (Vec<T>, Vec<Result<U>>) {
    let mut valid = Vec::new();
    let mut take = |(item, rest)| {
        valid.push(item);
        rest
    };
    let rest = entries.into_iter().map(|entry| entry.map(&mut take)).collect();
    (valid, rest)
}

/// Pairs the entries that [`split`] found valid with the core's results.
pub(super) fn join<U, R>(
    entries: Vec<Result<U>>,
    results: Vec<Result<R>>,
) -> impl Iterator<Item = Result<(U, R)>> {
    let mut results = results.into_iter();
    entries.into_iter().map(move |entry| Ok((entry?, results.next().ok_or_else(no_result)??)))
}

/// The outcome of an action that is a batch of one.
pub(super) fn only(outcomes: Vec<Result<Value>>) -> Result<Value> {
    outcomes.into_iter().next().ok_or_else(no_result)?
}

fn no_result() -> SqsError {
    SqsError::new(Kind::InternalError, "The broker returned no result for a message.")
}

/// SDKs retry a failed request but not a failed entry, so a batch of which nothing could be served fails as a whole.
pub(super) fn output(ids: Vec<String>, outcomes: Vec<Result<Value>>) -> Result<Value> {
    if let Some(Err(first)) = outcomes.first()
        && outcomes.iter().all(|outcome| outcome.as_ref().is_err_and(|error| !error.is_sender_fault()))
    {
        return Err(first.clone());
    }
    let (mut successful, mut failed) = (Vec::new(), Vec::new());
    for (id, outcome) in ids.into_iter().zip(outcomes) {
        match outcome {
            Ok(mut entry) => {
                // Null becomes an object here.
                entry["Id"] = id.into();
                successful.push(entry);
            }
            Err(error) => failed.push(json!({
                "Id": id,
                "Code": error.kind.code(),
                "Message": error.message,
                "SenderFault": error.is_sender_fault(),
            })),
        }
    }
    Ok(object([("Successful", successful.into()), ("Failed", unless_empty(failed))]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_fails_as_a_whole_only_if_no_entry_was_served() {
        let busy = || Err(SqsError::new(Kind::ServiceUnavailable, "busy"));
        let ids = || vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(output(ids(), vec![busy(), busy()]), busy());
        let failed =
            json!({ "Id": "a", "Code": "ServiceUnavailable", "Message": "busy", "SenderFault": false });
        let partial = json!({ "Successful": [{ "Id": "b" }], "Failed": [failed] });
        assert_eq!(output(ids(), vec![busy(), Ok(Value::Null)]), Ok(partial));
    }
}
