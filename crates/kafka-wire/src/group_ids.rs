//! Kafka's group ids, which may be any text, as names of visible ASCII characters.

/// The name of the group whose id is empty. No other id has it, because a single `%` is not escaped.
const UNNAMED: &str = "%25";
const DIGITS: &[u8; 16] = b"0123456789ABCDEF";

/// The name for a group id. Other bytes than visible ASCII are percent-encoded, and no two ids have the same name.
#[must_use]
pub fn escape_group_id(id: &str) -> String {
    if id.is_empty() {
        return UNNAMED.to_owned();
    }
    let mut name = String::with_capacity(id.len());
    for (at, byte) in id.bytes().enumerate() {
        if byte.is_ascii_graphic() && escaped(&id.as_bytes()[at..]).is_none() {
            name.push(byte.into());
        } else {
            name.extend(
                [b'%', DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]].map(char::from),
            );
        }
    }
    name
}

/// The id by which Kafka clients know the group with this name.
#[must_use]
pub fn unescape_group_id(name: &str) -> String {
    if name == UNNAMED {
        return String::new();
    }
    let (mut rest, mut id) = (name.as_bytes(), Vec::new());
    while let Some(first) = rest.first() {
        let (byte, len) = escaped(rest).map_or((*first, 1), |byte| (byte, 3));
        id.push(byte);
        rest = &rest[len..];
    }
    String::from_utf8(id).unwrap_or_else(|_| name.to_owned())
}

/// The byte whose escape starts `text`. Only `%` and the bytes that need an escape have one.
fn escaped(text: &[u8]) -> Option<u8> {
    let [b'%', high, low, ..] = text else { return None };
    let digit = |c: &u8| DIGITS.iter().position(|d| d == c);
    u8::try_from(digit(high)? * 16 + digit(low)?)
        .ok()
        .filter(|byte| *byte == b'%' || !byte.is_ascii_graphic())
}
