//! Decides whether a queue's key patterns become wider. Brokers use a quicker test, which can miss that.

use tidemill_queue::keys::FILTER_KEY;
use tidemill_types::{RecordFilter, setting::Deletion};

/// Keys that are tried for one pattern. A pattern that needs more counts as not covered.
const MAX_KEYS: usize = 1_024;

/// Removes a change of the key patterns from `deleting` if the new ones match every key that the old ones match.
pub(super) fn excuse_wider(deleting: &mut Vec<Deletion>, patterns: [Option<&String>; 2]) {
    let [old, new] = patterns.map(|patterns| patterns.map_or("#", String::as_str));
    deleting.retain(|deletion| deletion.key != FILTER_KEY || !covers(new, old));
}

/// Whether the comma-separated patterns `wide` match every key that those in `narrow` match.
fn covers(wide: &str, narrow: &str) -> bool {
    let mut filter = RecordFilter::default();
    if filter.add_keys(wide).is_err() {
        return false;
    }
    // A pattern needs a `#` to match more unknown words than it has stars, and then it matches any number of them.
    let longest = wide.split(',').map(|pattern| pattern.matches('*').count()).max().unwrap_or(0) + 1;
    let takes = |key: &Vec<&str>| filter.matches(Some(key.join(".").as_bytes()), |_, _| true);
    narrow.split(',').all(|pattern| {
        wide.split(',').any(|same| same == pattern)
            || keys_of(pattern, longest).is_some_and(|keys| keys.iter().all(takes))
    })
}

/// The keys of a pattern in which a `#` has up to `longest` words. Each free word is `*`, which only a wildcard matches.
fn keys_of(pattern: &str, longest: usize) -> Option<Vec<Vec<&str>>> {
    let mut keys: Vec<Vec<&str>> = vec![Vec::new()];
    for word in pattern.split('.') {
        if word != "#" {
            for key in &mut keys {
                key.push(word);
            }
            continue;
        }
        if keys.len() * (longest + 1) > MAX_KEYS {
            return None;
        }
        let mut longer = Vec::new();
        for key in &keys {
            longer.extend((0..=longest).map(|count| [key.clone(), vec!["*"; count]].concat()));
        }
        keys = longer;
    }
    Some(keys)
}
