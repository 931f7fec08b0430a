//! From a line to a record.

use std::borrow::Cow;

use super::{json, parsed::Parsed};

/// How lines are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// The line is the value.
    Plain,
    /// The key, the separator, the value.
    Keyed(Vec<u8>),
    /// A JSON object.
    Json,
}

impl Form {
    /// Whether the line is blank and cannot be a record. A plain blank line is a record with an empty value.
    pub(super) fn skips(&self, line: &[u8]) -> bool {
        match self {
            Self::Plain => false,
            Self::Keyed(separator) => line.trim_ascii().is_empty() && find(line, separator).is_none(),
            Self::Json => line.trim_ascii().is_empty(),
        }
    }
}

/// Reads a line.
///
/// # Errors
/// What is wrong with it, for people.
pub(super) fn parse<'a>(form: &Form, line: &'a [u8]) -> Result<Parsed<'a>, String> {
    match form {
        Form::Plain => Ok(Parsed { value: Some(Cow::Borrowed(line)), ..Parsed::default() }),
        Form::Keyed(separator) => {
            let at = find(line, separator).ok_or_else(|| {
                format!("the key separator {:?} is missing", String::from_utf8_lossy(separator))
            })?;
            Ok(Parsed {
                key: Some(Cow::Borrowed(&line[..at])),
                value: Some(Cow::Borrowed(&line[at + separator.len()..])),
                ..Parsed::default()
            })
        }
        Form::Json => json::parse(line),
    }
}

fn find(line: &[u8], what: &[u8]) -> Option<usize> {
    match what {
        [] => None,
        [one] => line.iter().position(|b| b == one),
        _ => line.windows(what.len()).position(|w| w == what),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_separator_counts() {
        let p = parse(&Form::Keyed(b":".to_vec()), b"a:b:c").unwrap();
        assert_eq!((p.key.as_deref(), p.value.as_deref()), (Some(&b"a"[..]), Some(&b"b:c"[..])));
        let p = parse(&Form::Keyed(b"::".to_vec()), b"a:b::").unwrap();
        assert_eq!((p.key.as_deref(), p.value.as_deref()), (Some(&b"a:b"[..]), Some(&b""[..])));
        let e = parse(&Form::Keyed(b"|".to_vec()), b"a:b").unwrap_err();
        assert_eq!(e, "the key separator \"|\" is missing");
    }

    #[test]
    fn a_plain_line_is_any_bytes() {
        let p = parse(&Form::Plain, b"\xff\x00\r").unwrap();
        assert_eq!((p.key, p.value.as_deref()), (None, Some(&b"\xff\x00\r"[..])));
    }
}
