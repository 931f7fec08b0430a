//! Translates errors of the metadata client for the ledger layer.

use tidemill_ledger::MetaError as LedgerMetaError;
use tidemill_meta_client::MetaError;

/// Of a command: `Unavailable` only where it is known that nothing was applied.
pub(super) fn of_command(e: MetaError) -> LedgerMetaError {
    match e {
        // An answer that cannot be read is an answer to a command that was applied or not.
        MetaError::OutcomeUnknown { .. } | MetaError::Malformed { .. } => LedgerMetaError::OutcomeUnknown,
        e => of_read(e),
    }
}

/// Of a read: nothing was learned.
pub(super) fn of_read(e: MetaError) -> LedgerMetaError {
    match e {
        MetaError::SessionExpired => LedgerMetaError::SessionExpired,
        MetaError::Unavailable { why } => LedgerMetaError::Unavailable(why),
        e => LedgerMetaError::Unavailable(e.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unavailable_means_not_applied() {
        let unknown = MetaError::OutcomeUnknown { why: "x".into() };
        assert_eq!(of_command(unknown), LedgerMetaError::OutcomeUnknown);
        assert_eq!(of_command(MetaError::Malformed { why: "x".into() }), LedgerMetaError::OutcomeUnknown);
        assert!(matches!(
            of_command(MetaError::Unavailable { why: "x".into() }),
            LedgerMetaError::Unavailable(_)
        ));
        assert_eq!(of_command(MetaError::SessionExpired), LedgerMetaError::SessionExpired);
        assert!(matches!(of_read(MetaError::Malformed { why: "x".into() }), LedgerMetaError::Unavailable(_)));
    }
}
