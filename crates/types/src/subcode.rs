//! Error codes added after version 0.2.0.
//!
//! Programs match [`ErrorCode`](crate::ErrorCode) exhaustively, and older clients cannot classify a code that they do not know. A new kind
//! of failure therefore keeps the closest existing code, which decides about retries, and adds a [`Subcode`].

use std::fmt;

const MARKER: &str = " [subcode ";

/// A stable name that narrows an [`ErrorCode`](crate::ErrorCode). The set is open: a server may send one that this version does not know.
///
/// It travels in the error's message as `[subcode NAME]`, so it passes unchanged through every protocol and through older brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Subcode<'a>(&'a str);

impl Subcode<'static> {
    /// The subcodes that this version sends. Declare each one as a constant in this block, and list it here.
    pub const ALL: &'static [Self] = &[];
}

impl<'a> Subcode<'a> {
    /// The subcode with this name, or `None` unless the name consists of capital letters, digits and underscores.
    #[must_use]
    pub fn from_wire(name: &'a str) -> Option<Self> {
        let allowed = |b: u8| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_';
        (!name.is_empty() && name.bytes().all(allowed)).then_some(Self(name))
    }

    /// The last subcode in an error's message, if it has one.
    #[must_use]
    pub fn in_message(message: &'a str) -> Option<Self> {
        let (_, rest) = message.rsplit_once(MARKER)?;
        Self::from_wire(rest.split_once(']')?.0)
    }

    /// The name, which never changes its meaning.
    #[must_use]
    pub fn wire(self) -> &'a str {
        self.0
    }

    /// Returns `message` with this subcode appended.
    #[must_use]
    pub fn append_to(self, message: &str) -> String {
        format!("{message}{MARKER}{}]", self.0)
    }
}

impl fmt::Display for Subcode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subcode_is_found_in_a_message_that_was_wrapped() {
        let subcode = Subcode::from_wire("TOPIC_PAUSED").unwrap();
        let message = subcode.append_to("the topic is paused");
        assert_eq!(message, "the topic is paused [subcode TOPIC_PAUSED]");
        assert_eq!(Subcode::in_message(&format!("produce: {message} (WRONG_STATE)")), Some(subcode));
    }

    #[test]
    fn other_text_is_not_a_subcode() {
        for message in ["", "no [TOPIC]", "a [subcode ]", "a [subcode lower]", "a [subcode OPEN"] {
            assert_eq!(Subcode::in_message(message), None, "{message}");
        }
    }
}
