//! The syntax of HTTP's header values.

/// The contents of a value that is one quoted string. `None` for any other value.
pub(super) fn unquote(value: &[u8]) -> Option<Vec<u8>> {
    let mut rest = value.strip_prefix(b"\"")?.iter().copied();
    let mut contents = Vec::new();
    loop {
        match rest.next()? {
            b'"' => return rest.next().is_none().then_some(contents),
            b'\\' => contents.push(rest.next()?),
            byte => contents.push(byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_whole_quoted_string_is_unquoted() {
        assert_eq!(unquote(br#""a \"b\" \\""#).as_deref(), Some(&br#"a "b" \"#[..]));
        for other in ["", "a", "\"", r#""a\""#, r#""a" "b""#, r#"{"a":"b"}"#] {
            assert_eq!(unquote(other.as_bytes()), None, "{other}");
        }
    }
}
