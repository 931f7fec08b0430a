//! What a run of `produce` comes to: success only when every record of the input was acknowledged.

use tidemill_cli_common::error::{CliError, Exit};
use tidemill_client::{Counters, DeliveryError, NotDelivered};
use tidemill_types::ErrorCode;

/// Why nothing more was taken from the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// It ended.
    End,
    /// A signal.
    Interrupted,
    /// A record was not delivered.
    Failed,
    /// This line was refused.
    Line { line: u64, why: String, code: ErrorCode },
    /// The input broke.
    Input(String),
    /// Standard output takes no more offsets.
    Output(String),
}

/// The error, or success. The producer has decided everything; what is undecided all the same counts as unknown.
pub(super) fn verdict(
    topic: &str,
    stop: &Stop,
    lines: u64,
    counters: Counters,
    first: Option<&DeliveryError>,
) -> Result<(), CliError> {
    let Counters { sent, acked, not_written, .. } = counters;
    let unknown = sent.saturating_sub(acked).saturating_sub(not_written);
    let mut code = match (first, unknown) {
        (_, 1..) => ErrorCode::OutcomeUnknown,
        (Some(e), 0) => {
            e.code.filter(|_| e.kind == NotDelivered::NotWritten).unwrap_or(ErrorCode::NotWritten)
        }
        (None, 0) => ErrorCode::NotWritten,
    };
    let mut why = match stop {
        Stop::End if not_written + unknown == 0 => return Ok(()),
        Stop::End => String::new(),
        Stop::Failed => format!("stopped after line {lines}; "),
        Stop::Interrupted => format!("interrupted after line {lines}; "),
        Stop::Input(e) => format!("reading the input failed after line {lines}: {e}; "),
        Stop::Output(e) => format!("standard output failed after line {lines}: {e}; "),
        Stop::Line { line, why: reason, code: of_line } => {
            if unknown == 0 {
                code = *of_line;
            }
            format!("line {line}: {reason}; ")
        }
    };
    why.push_str(&format!(
        "{acked} records acknowledged, {not_written} not written, {unknown} of unknown outcome"
    ));
    if let Some(e) = first {
        why.push_str(&format!("; first failure: {e}"));
    }
    let is_denied = matches!(code, ErrorCode::Unauthenticated | ErrorCode::PermissionDenied);
    let remedy = first.filter(|_| unknown == 0).and_then(|e| match e.code {
        Some(ErrorCode::KeyRequired) => Some("give every record a key with --key-separator, --key or --json"),
        Some(code @ ErrorCode::MessageTooLarge) => tidemill_cli_common::connect::help(code),
        _ => tidemill_cli_common::connect::limit_help(&e.message),
    });
    let mut advice = match remedy {
        Some(remedy) => format!("{remedy}; then resend the records that were not written"),
        None => help(stop, not_written, unknown),
    };
    advice.extend(
        tidemill_cli_common::connect::help(code).filter(|_| is_denied).map(|more| format!("; {more}")),
    );
    let mut error = CliError::new(format!("produce to {topic}"), why, code).help(advice);
    if unknown == 0 && (acked > 0 || error.exit == Exit::TimedOut) {
        // Every record's fate is known. Wrong usage, not found and refused mean that nothing was done.
        error = error.exit(Exit::Failed);
    }
    if *stop == Stop::Interrupted {
        error = error.exit(Exit::Interrupted);
    }
    Err(error)
}

fn help(stop: &Stop, not_written: u64, unknown: u64) -> String {
    if unknown > 0 {
        return "records of unknown outcome may be in the topic, so resending them can create duplicates; check with \
                `tidemill consume`"
            .to_owned();
    }
    match stop {
        Stop::Line { line: 1, .. } => "nothing was written; fix the input and retry".to_owned(),
        Stop::Line { line, .. } if not_written == 0 => {
            format!("lines before {line} were written; fix the input and continue from line {line}")
        }
        Stop::Interrupted if not_written == 0 => "the rest of the input was not sent".to_owned(),
        _ => "check `tidemill cluster status`, then resend the records that were not written".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(acked: u64, not_written: u64, unknown: u64) -> Counters {
        Counters { sent: acked + not_written + unknown, acked, not_written, unknown, batch_retries: 0 }
    }

    fn failure(kind: NotDelivered, code: Option<ErrorCode>) -> Option<DeliveryError> {
        Some(DeliveryError { kind, code, message: "write to t/0: no".into() })
    }

    #[test]
    fn success_only_when_all_are_acknowledged() {
        assert!(verdict("t", &Stop::End, 3, counts(3, 0, 0), None).is_ok());
        for (not_written, unknown) in [(1, 0), (0, 1)] {
            assert!(verdict("t", &Stop::End, 3, counts(2, not_written, unknown), None).is_err());
        }
        for stop in [Stop::Interrupted, Stop::Failed, Stop::Input("x".into()), Stop::Output("x".into())] {
            assert!(verdict("t", &stop, 3, counts(3, 0, 0), None).is_err());
        }
    }

    #[test]
    fn unknown_outcomes_have_their_own_exit_code() {
        let e = failure(NotDelivered::Unknown, None);
        let e = verdict("t", &Stop::Failed, 9, counts(5, 3, 1), e.as_ref()).unwrap_err();
        assert_eq!(e.exit, Exit::TimedOut);
        assert_eq!(
            e.to_string().lines().next().unwrap(),
            "error: produce to t: stopped after line 9; 5 records acknowledged, 3 not written, 1 of unknown outcome; \
             first failure: write to t/0: no [outcome unknown] (OUTCOME_UNKNOWN)"
        );
    }

    #[test]
    fn what_wrote_nothing_ends_as_its_code_says() {
        let exit = |code, acked| {
            let line = Stop::Line { line: acked + 1, why: "no".into(), code };
            verdict("t", &line, acked, counts(acked, 0, 0), None).unwrap_err().exit
        };
        assert_eq!(exit(ErrorCode::UnknownPartition, 0), Exit::NotFound);
        assert_eq!(exit(ErrorCode::MessageTooLarge, 0), Exit::Usage);
        assert_eq!(exit(ErrorCode::UnknownPartition, 1), Exit::Failed);
        let late = failure(NotDelivered::NotWritten, Some(ErrorCode::DeadlineExceeded));
        let e = verdict("t", &Stop::Failed, 1, counts(0, 1, 0), late.as_ref()).unwrap_err();
        assert_eq!(e.exit, Exit::Failed, "its outcome is known");
    }

    #[test]
    fn known_outcomes_are_plain_failures() {
        let e = failure(NotDelivered::NotWritten, Some(ErrorCode::DiskFull));
        let e = verdict("t", &Stop::Failed, 9, counts(5, 4, 0), e.as_ref()).unwrap_err();
        assert_eq!((e.exit, e.code.as_str()), (Exit::Failed, "DISK_FULL"));
        let line = Stop::Line { line: 7, why: "bad".into(), code: ErrorCode::InvalidArgument };
        let e = verdict("t", &line, 6, counts(6, 0, 0), None).unwrap_err();
        assert_eq!((e.exit, e.code.as_str()), (Exit::Failed, "INVALID_ARGUMENT"));
        assert!(e.why.starts_with("line 7: bad; 6 records acknowledged"));
        assert!(e.help.unwrap().contains("lines before 7 were written"));
        // Not all of them were.
        let e = verdict("t", &line, 6, counts(5, 1, 0), None).unwrap_err();
        assert!(!e.help.unwrap().contains("lines before"));
        let first = Stop::Line { line: 1, why: "bad".into(), code: ErrorCode::InvalidArgument };
        let e = verdict("t", &first, 0, counts(0, 0, 0), None).unwrap_err();
        assert!(e.help.unwrap().starts_with("nothing was written"));
    }

    #[test]
    fn a_reached_limit_has_its_own_help() {
        for (subcode, command) in [
            ("TENANT_LIMIT", "tenant list"),
            ("TOPIC_FULL", "topic truncate"),
            ("TOPIC_READ_ONLY", "mirror promote"),
        ] {
            let refused = DeliveryError {
                kind: NotDelivered::NotWritten,
                code: Some(ErrorCode::WrongState),
                message: format!("write to t/0: no [subcode {subcode}]").into(),
            };
            let help = |unknown| {
                verdict("t", &Stop::End, 2, counts(0, 1, unknown), Some(&refused)).unwrap_err().help.unwrap()
            };
            assert!(help(0).contains(command) && !help(0).contains("cluster status"), "{}", help(0));
            assert!(help(1).contains("duplicates"));
        }
    }

    #[test]
    fn a_signal_wins_over_the_rest() {
        let e = verdict("t", &Stop::Interrupted, 6, counts(4, 1, 1), None).unwrap_err();
        assert_eq!(e.exit, Exit::Interrupted);
    }

    #[test]
    fn what_is_undecided_counts_as_unknown() {
        let c = Counters { sent: 10, acked: 6, not_written: 1, unknown: 0, batch_retries: 0 };
        let e = verdict("t", &Stop::End, 10, c, None).unwrap_err();
        assert_eq!(e.why, "6 records acknowledged, 1 not written, 3 of unknown outcome");
    }

    #[test]
    fn a_record_without_a_key_is_not_blamed_on_the_cluster() {
        let refused = failure(NotDelivered::NotWritten, Some(ErrorCode::KeyRequired));
        let help = verdict("t", &Stop::End, 1, counts(0, 1, 0), refused.as_ref()).unwrap_err().help.unwrap();
        assert!(help.contains("--key-separator") && !help.contains("cluster status"), "{help}");
    }
}
