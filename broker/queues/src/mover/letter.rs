//! Turns a message that a queue has given up into the dead letter for its exchange.

use bytes::Bytes;
use tidemill_broker_base::{
    api::{Header, Record},
    limits::MAX_ROUTING_KEYS,
};
use tidemill_queue::Options;
use tidemill_record::Record as Stored;
use tidemill_routing::{BCC_HEADER, CC_HEADER, DEATHS_HEADER, Death, Deaths, EXCHANGE_HEADER};
use tidemill_types::exchange::MAX_KEY_LEN;

use crate::{
    headers::{self, header},
    original::{self, FIRST_KEY},
};

/// A dead letter before it is routed.
pub(super) struct Letter {
    pub(super) record: Record,
    /// Its routing keys, beginning with that of the record.
    pub(super) keys: Vec<Bytes>,
    /// The header with those that consumers do not see.
    pub(super) hidden_keys: Option<Header>,
    pub(super) deaths: Deaths,
}

/// A malformed header has no keys.
fn listed_keys(stored: &Stored, name: &str) -> Vec<String> {
    let keys: Option<Vec<String>> =
        headers::text(stored, name).and_then(|list| serde_json::from_str(list).ok());
    keys.into_iter().flatten().filter(|key| key.len() <= MAX_KEY_LEN).take(MAX_ROUTING_KEYS).collect()
}

impl Letter {
    /// `record` is what a move makes of `stored`, which leaves `queue` at `now_ms`.
    pub(super) fn new(
        stored: &Stored,
        mut record: Record,
        (queue, options): (&str, &Options),
        now_ms: i64,
    ) -> Self {
        let (key, cc) = (stored.key.clone().unwrap_or_default(), listed_keys(stored, CC_HEADER));
        let reason =
            record.headers.iter().rfind(|h| h.key == headers::REASON).and_then(|h| h.value.as_deref());
        let shown = original::key_in_history(&key);
        let mut deaths = Deaths::parse(headers::text(stored, DEATHS_HEADER).unwrap_or_default().as_bytes());
        deaths.record(Death {
            queue: queue.to_owned(),
            reason: String::from_utf8_lossy(reason.unwrap_or_default()).into_owned(),
            time_ms: now_ms,
            exchange: headers::text(stored, EXCHANGE_HEADER)
                .unwrap_or_default()
                .chars()
                .take(MAX_KEY_LEN)
                .collect(),
            keys: std::iter::once(shown).chain(cc.iter().cloned()).collect(),
            ..Death::default()
        });
        record.headers.retain(|h| ![EXCHANGE_HEADER, DEATHS_HEADER, FIRST_KEY].contains(&h.key.as_str()));
        record
            .headers
            .push(header(EXCHANGE_HEADER, &options.dead_letter_exchange.as_deref().unwrap_or_default()));
        record.headers.push(Header { key: DEATHS_HEADER.to_owned(), value: Some(deaths.encode().into()) });
        let replaced = options.dead_letter_key.clone().map(Bytes::from);
        let new_key = replaced.as_ref().or(stored.key.as_ref());
        record.headers.extend(original::first_key_header(stored, new_key, &deaths));
        if let Some(key) = replaced {
            record.headers.retain(|h| h.key != CC_HEADER);
            record.key = Some(key.clone());
            return Self { record, keys: vec![key], hidden_keys: None, deaths };
        }
        let further = cc.into_iter().chain(listed_keys(stored, BCC_HEADER)).map(Bytes::from);
        let hidden_keys = headers::text(stored, BCC_HEADER).map(|list| header(BCC_HEADER, &list));
        Self { record, keys: std::iter::once(key).chain(further).collect(), hidden_keys, deaths }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_queue::{Pending, Reason};
    use tidemill_types::{ClusterId, PartitionId, TopicId};

    use super::*;

    fn letter(dead_letter_key: Option<&str>) -> Letter {
        let header = |(key, value): (&'static str, &'static str)| tidemill_record::Header {
            key: key.into(),
            value: Some(value.into()),
        };
        let headers = [
            (EXCHANGE_HEADER, "orders"),
            (CC_HEADER, r#"["cc"]"#),
            (BCC_HEADER, r#"["bcc"]"#),
            (headers::TTL, "5"),
        ];
        let stored = Stored {
            offset_delta: 0,
            timestamp: 1,
            key: Some("k".into()),
            value: None,
            headers: headers.into_iter().map(header).collect(),
        };
        let pending = Pending { offset: 0, reason: Reason::Expired, deliveries: 0, error: None };
        let (cluster, partition) =
            (ClusterId(uuid::Uuid::nil()), PartitionId { topic: TopicId(1), index: 0 });
        let moved = headers::moved(
            &stored,
            &pending,
            &headers::Origin { cluster, queue: "q", topic: "q", partition },
        );
        let options = Options {
            dead_letter_exchange: Some("dead".into()),
            dead_letter_key: dead_letter_key.map(str::to_owned),
            ..Options::default()
        };
        Letter::new(&stored, moved, ("q", &options), 7)
    }

    fn values(letter: &Letter, name: &str) -> Vec<Bytes> {
        letter.record.headers.iter().filter(|h| h.key == name).filter_map(|h| h.value.clone()).collect()
    }

    #[test]
    fn a_dead_letter_keeps_its_keys_and_hides_the_hidden_ones() {
        let letter = letter(None);
        assert_eq!(letter.keys, ["k", "cc", "bcc"]);
        assert_eq!(values(&letter, EXCHANGE_HEADER), ["dead"]);
        assert_eq!(values(&letter, CC_HEADER), [r#"["cc"]"#]);
        assert!(values(&letter, BCC_HEADER).is_empty() && values(&letter, headers::TTL).is_empty());
        let history = r#"[{"queue":"q","reason":"expired","count":1,"time_ms":7,"exchange":"orders","keys":["k","cc"],"first":true}]"#;
        assert_eq!(values(&letter, DEATHS_HEADER), [history]);
    }

    #[test]
    fn a_dead_letter_key_replaces_all_keys() {
        let letter = letter(Some("failed"));
        assert_eq!(letter.keys, ["failed"]);
        assert_eq!(letter.record.key, Some("failed".into()));
        assert!(values(&letter, CC_HEADER).is_empty() && letter.hidden_keys.is_none());
    }

    fn stored(record: Record) -> Stored {
        let header = |h: Header| tidemill_record::Header { key: h.key.into(), value: h.value };
        let headers = record.headers.into_iter().map(header).collect();
        Stored { offset_delta: 0, timestamp: 1, key: record.key, value: record.value, headers }
    }

    fn moved(stored: &Stored, reason: Reason) -> Record {
        let (cluster, partition) =
            (ClusterId(uuid::Uuid::nil()), PartitionId { topic: TopicId(1), index: 0 });
        let pending = Pending { offset: 0, reason, deliveries: 0, error: None };
        headers::moved(stored, &pending, &headers::Origin { cluster, queue: "q", topic: "q", partition })
    }

    #[test]
    fn a_redrive_undoes_every_route() {
        // A hop goes to a dead-letter topic, or through an exchange that may replace the key.
        let hops = [None, Some(None), Some(Some("failed")), Some(Some(""))];
        let keys: [Option<&[u8]>; 5] = [None, Some(b""), Some(b"k"), Some(b"\xff"), Some(&[b'k'; 300])];
        let routed = vec![header(EXCHANGE_HEADER, &"orders"), header(CC_HEADER, &r#"["cc"]"#)];
        for (key, routing) in keys.into_iter().flat_map(|key| [(key, Vec::new()), (key, routed.clone())]) {
            let (key, headers) = (key.map(Bytes::copy_from_slice), [vec![header("a", &1)], routing].concat());
            let sent = Record { key, value: Some("job".into()), headers, timestamp_ms: 1 };
            for route in (0..64).map(|n| [hops[n % 4], hops[n / 4 % 4], hops[n / 16]]) {
                let mut current = stored(sent.clone());
                for (hop, queue) in route.into_iter().zip(["a", "b", "a"]) {
                    let mut next = moved(&current, Reason::Rejected);
                    if let Some(key) = hop {
                        let (dead_letter_exchange, dead_letter_key) =
                            (Some("dead".into()), key.map(Into::into));
                        let options = Options { dead_letter_exchange, dead_letter_key, ..Options::default() };
                        next = Letter::new(&current, next, (queue, &options), 7).record;
                    }
                    current = stored(next);
                    let mut back = moved(&current, Reason::Redrive { topic: TopicId(1), queue: 2 });
                    // The message's ID, and its recipient.
                    back.headers.truncate(back.headers.len() - 2);
                    assert_eq!(back, sent, "{route:?}");
                }
            }
        }
    }
}
