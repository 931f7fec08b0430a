//! Removes secrets from clients' text, and limits its length.

use std::{borrow::Cow, fmt::Write};

use tidemill_queue::GeneratedName;

/// The most bytes of a name or a value. Every valid name is shorter.
const MAX_BYTES: usize = 1_024;
pub(super) const HIDDEN: &str = "***";
/// Clients choose the keys of arguments, tags and policies, and some keep credentials there.
const SECRET_WORDS: [&str; 11] = [
    "password",
    "passwd",
    "passphrase",
    "secret",
    "token",
    "credential",
    "authorization",
    "apikey",
    "accesskey",
    "privatekey",
    "jaas",
];

/// A name or a message, without the credentials of URLs and the random parts of generated queue names.
pub(super) fn cleaned(text: &str) -> String {
    let mut text = without_generated(&without_url_secrets(text));
    if text.len() > MAX_BYTES {
        let bytes = text.len();
        text.truncate(text.floor_char_boundary(MAX_BYTES));
        let _infallible = write!(text, "... ({bytes} bytes)");
    }
    text
}

/// The key of a detail. Plain words need no quotes.
pub(super) fn label(key: &str) -> String {
    if key.chars().all(|c| c.is_ascii_alphabetic() || c == ' ') { cleaned(key) } else { word(key) }
}

/// A key or a value, in quotes if it could be mistaken for the punctuation between details.
pub(super) fn word(text: &str) -> String {
    let text = cleaned(text);
    let is_plain = !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || ";\"\\()".contains(c));
    if is_plain { text } else { format!("{text:?}") }
}

/// The value of `key`. It is hidden if the key or a key inside the value suggests a secret.
pub(super) fn value(key: &str, text: &str) -> String {
    if suggests_secret(key) || inner_keys(text).any(suggests_secret) { HIDDEN.to_owned() } else { word(text) }
}

pub(super) fn suggests_secret(key: &str) -> bool {
    let letters: String =
        key.chars().filter(char::is_ascii_alphabetic).map(|c| c.to_ascii_lowercase()).collect();
    SECRET_WORDS.iter().any(|word| letters.contains(word))
}

/// The words before `=`, and before the `":` of JSON.
fn inner_keys(text: &str) -> impl Iterator<Item = &str> {
    let is_boundary = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
    let before = move |separator: &'static str| {
        text.split_inclusive(separator).filter_map(move |part| part.strip_suffix(separator))
    };
    before("=").chain(before("\":")).filter_map(move |part| part.trim_end().rsplit(is_boundary).next())
}

/// Hides the user information and the query of each URL.
fn without_url_secrets(text: &str) -> Cow<'_, str> {
    if !text.contains("://") {
        return Cow::Borrowed(text);
    }
    let mut parts = text.split("://");
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        result.push_str("://");
        // Passwords are often not escaped, so they may contain any character.
        let rest = part.rsplit_once('@').map_or(part, |(_, rest)| {
            result.extend([HIDDEN, "@"]);
            rest
        });
        let (url, after) =
            rest.split_at(rest.find(|c: char| c.is_whitespace() || c == '"').unwrap_or(rest.len()));
        match url.split_once('?') {
            Some((address, _)) => result.extend([address, "?", HIDDEN]),
            None => result.push_str(url),
        }
        result.push_str(after);
    }
    Cow::Owned(result)
}

/// Whoever knows a generated name may use its queue.
fn without_generated(text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('@') {
        let end = rest[at + 1..].find(|c: char| !c.is_ascii_alphanumeric() && c != '.');
        let (before, after) = rest.split_at(end.map_or(rest.len(), |end| at + 1 + end));
        let name = before.trim_end_matches('.');
        if GeneratedName::parse(name).is_some() {
            result.extend([crate::names::without_secret(name).as_str(), &before[name.len()..]]);
        } else {
            result.push_str(before);
        }
        rest = after;
    }
    result + rest
}
