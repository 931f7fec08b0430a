//! Finds out how a dead letter was first sent. A dead-letter exchange replaces its exchange, and can replace its routing keys.

use bytes::Bytes;
use tidemill_broker_base::api::Header;
use tidemill_record::Record as Stored;
use tidemill_routing::{CC_HEADER, DEATHS_HEADER, Death, Deaths, EXCHANGE_HEADER};
use tidemill_types::exchange::MAX_KEY_LEN;

/// The first key of a dead letter, if its history cannot express it. That holds only text of a limited length.
pub(super) const FIRST_KEY: &str = "tidemill-first-key";

/// A message as it was first sent.
pub(super) struct Original {
    pub(super) key: Option<Bytes>,
    /// The headers with its exchange and its further routing keys.
    pub(super) routing: Vec<Header>,
}

/// A key in the form that a history has.
pub(super) fn key_in_history(key: &[u8]) -> String {
    String::from_utf8_lossy(&key[..key.len().min(MAX_KEY_LEN)]).into_owned()
}

/// The first key according to the `first` entry of the history of a record that has the key `current`.
fn key_from_history(first: &Death, current: Option<&Bytes>) -> Option<Bytes> {
    match first.keys.first().filter(|key| !key.is_empty()) {
        Some(key) if current.is_some_and(|current| key_in_history(current) == *key) => current.cloned(),
        Some(key) => Some(key.clone().into()),
        None => (!first.exchange.is_empty()).then(Bytes::new),
    }
}

/// `None` if the record has passed no dead-letter exchange.
pub(super) fn of(record: &Stored) -> Option<Original> {
    let last = |name: &str| record.headers.iter().rfind(|h| h.key == name.as_bytes());
    let deaths = Deaths::parse(last(DEATHS_HEADER)?.value.as_deref()?);
    let first = deaths.first()?;
    let key =
        last(FIRST_KEY).map_or_else(|| key_from_history(first, record.key.as_ref()), |h| h.value.clone());
    let header = |name: &str, value: String| Header { key: name.to_owned(), value: Some(value.into()) };
    let exchange = (!first.exchange.is_empty()).then(|| header(EXCHANGE_HEADER, first.exchange.clone()));
    let cc = first.keys.get(1..).filter(|keys| !keys.is_empty());
    let cc = cc.map(|keys| header(CC_HEADER, serde_json::Value::from(keys).to_string()));
    Some(Original { key, routing: exchange.into_iter().chain(cc).collect() })
}

/// The [`FIRST_KEY`] header for the dead letter with `key` and `deaths` that `stored` becomes, if it needs one.
pub(super) fn first_key_header(stored: &Stored, key: Option<&Bytes>, deaths: &Deaths) -> Option<Header> {
    let first_key = of(stored).map_or_else(|| stored.key.clone(), |original| original.key);
    (key_from_history(deaths.first()?, key) != first_key)
        .then(|| Header { key: FIRST_KEY.to_owned(), value: first_key })
}
