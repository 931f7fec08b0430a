//! Maps the names that clients use within a namespace to those of queues and exchanges. The results are stored, so the
//! mapping must never change.

use tidemill_types::TopicName;

const SEPARATOR: &str = "--";
/// The longest form of a namespace.
const MAX_NAMESPACE_LEN: usize = 64;
/// A dot and 16 hexadecimal digits.
const HASH_LEN: usize = 17;

/// What every name in a namespace begins with, such as `shop--`. It is empty for the root namespace, which is `""`.
#[must_use]
pub fn namespace_prefix(namespace: &str) -> String {
    if namespace.is_empty() {
        return String::new();
    }
    // With a final dash, the separator would be ambiguous.
    let is_kept = is_plain(namespace, MAX_NAMESPACE_LEN) && !namespace.ends_with('-');
    let form = if is_kept { namespace.to_owned() } else { sanitised(namespace, MAX_NAMESPACE_LEN) };
    form + SEPARATOR
}

/// The valid topic name that stands for `name` in a namespace, such as `shop--jobs`. A name that is not valid or contains `--`
/// is sanitised and gets a hash, so that no name leads into another namespace.
#[must_use]
pub fn scoped_name(namespace: &str, name: &str) -> String {
    let prefix = namespace_prefix(namespace);
    let room = TopicName::MAX_LEN - prefix.len();
    if is_plain(name, room) { prefix + name } else { prefix + &sanitised(name, room) }
}

/// Whether [`scoped_name`] changes this name in some namespace.
#[must_use]
pub fn may_be_sanitised(name: &str) -> bool {
    !is_plain(name, TopicName::MAX_LEN - MAX_NAMESPACE_LEN - SEPARATOR.len())
}

/// Whether a stored name belongs to no other namespace than the root.
#[must_use]
pub fn is_in_root_namespace(name: &str) -> bool {
    !name.contains(SEPARATOR)
}

/// The [prefix](namespace_prefix) of the namespace that a stored name belongs to.
#[must_use]
pub fn prefix_of(name: &str) -> &str {
    name.find(SEPARATOR).map_or("", |at| &name[..at + SEPARATOR.len()])
}

fn is_allowed(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

fn is_plain(name: &str, room: usize) -> bool {
    (1..=room).contains(&name.len())
        && name.chars().all(is_allowed)
        && !matches!(name, "." | "..")
        && !name.contains(SEPARATOR)
        && !name.starts_with("__")
}

fn sanitised(name: &str, room: usize) -> String {
    // 64-bit FNV-1a.
    let hash = name
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, b| (hash ^ u64::from(b)).wrapping_mul(0x100_0000_01b3));
    let mut readable = String::new();
    for c in name.chars().take(room - HASH_LEN) {
        let is_separator = c == '-' && readable.ends_with('-');
        let c = if is_allowed(c) && !is_separator { c } else { '_' };
        // Internal topics begin with two underscores.
        if !(c == '_' && readable == "_") {
            readable.push(c);
        }
    }
    format!("{readable}.{hash:016x}")
}
