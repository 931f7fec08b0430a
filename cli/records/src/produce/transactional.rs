//! The end of `produce --transactional-id`: commit if all input was read, and abort otherwise.

use tidemill_cli_common::{
    connect::{Signals, interrupted},
    error::{CliError, Exit},
    output,
};
use tidemill_client::{ErrorCode, TopicHandle, TransactionalProducer};

use super::verdict::Stop;
use crate::transactions::transaction_failed;

/// Succeeds only if the transaction is committed. `lines` is the number of lines that were sent.
pub(super) async fn end(
    mut transaction: TransactionalProducer,
    topic: &TopicHandle,
    stop: &Stop,
    lines: u64,
    signals: &Signals,
) -> Result<(), CliError> {
    let what = format!("produce to {}", topic.name());
    let id = transaction.transaction().transactional_id.clone();
    if *stop == Stop::End {
        // Ctrl-C also ends the process that writes the input, and that end can arrive before the signal.
        tokio::select! {
            () = transaction.producer().flush() => {}
            () = signals.stop.cancelled() => {}
        }
    }
    let (why, code) = match stop {
        _ if signals.stop.is_cancelled() => {
            (format!("interrupted after line {lines}"), ErrorCode::NotWritten)
        }
        // A commit would leave only the last part of the input in the new topic.
        Stop::End if topic.was_recreated() => {
            ("the topic was deleted and re-created".to_owned(), ErrorCode::UnknownTopic)
        }
        // After a failed record, the commit aborts and reports that failure.
        Stop::End | Stop::Failed => {
            return tokio::select! {
                biased;
                result = transaction.commit() => result.map_err(|e| transaction_failed(&what, &id, &e)),
                () = signals.now.cancelled() => Err(interrupted(what, "interrupted during the commit")
                    .help(format!("`tidemill transaction describe {id}` shows whether it was committed"))),
            };
        }
        Stop::Interrupted => (format!("interrupted after line {lines}"), ErrorCode::NotWritten),
        Stop::Line { line, why, code } => (format!("line {line}: {why}"), *code),
        Stop::Input(e) => {
            (format!("reading the input failed after line {lines}: {e}"), ErrorCode::NotWritten)
        }
        Stop::Output(e) => (format!("standard output failed after line {lines}: {e}"), ErrorCode::NotWritten),
    };
    let confirmed = tokio::select! {
        biased;
        result = transaction.abort() => result.map_err(|e| e.cause().to_string()),
        () = signals.now.cancelled() => Err("interrupted".to_owned()),
    };
    if let Err(cause) = confirmed {
        output::note(&format!(
            "warning: the abort was not confirmed, so readers may wait for the transaction timeout: {cause}"
        ));
    }
    let error = CliError::new(what, format!("{why}; the transaction was aborted"), code)
        .help("nothing was committed, so it is safe to send the whole input again");
    Err(if signals.stop.is_cancelled() { error.exit(Exit::Interrupted) } else { error })
}
