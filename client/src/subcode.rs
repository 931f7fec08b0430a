//! Keeps a subcode at the end of a [`ClientError`](crate::ClientError)'s message, because that struct cannot gain a field.
//!
//! Every constructor of the error passes its message through [`attach`], so text from a user is never read as a subcode.

use tidemill_types::Subcode;

const MARKER: &str = " [subcode ";

/// Returns a message in which [`read`] finds exactly `subcode`. Text that only looks like one gets a full stop.
pub(crate) fn attach(message: String, subcode: Option<Subcode<'_>>) -> String {
    match subcode {
        // The message of an error that is wrapped in another.
        Some(subcode) if read(&message) == Some(subcode) => message,
        Some(subcode) => format!("{message}{MARKER}{subcode}]"),
        None if read(&message).is_some() => message + ".",
        None => message,
    }
}

/// The subcode at the very end of `message`.
pub(crate) fn read(message: &str) -> Option<Subcode<'_>> {
    Subcode::from_wire(message.strip_suffix(']')?.rsplit_once(MARKER)?.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subcode_is_attached_once() {
        let once = attach("refused".to_owned(), Some(Subcode::TOPIC_FULL));
        assert_eq!(once, "refused [subcode TOPIC_FULL]");
        assert_eq!(attach(once.clone(), Some(Subcode::TOPIC_FULL)), once);
    }
}
