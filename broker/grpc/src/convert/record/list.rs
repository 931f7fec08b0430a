//! Reads the records of an encoded `RecordList` in place.

use bytes::Bytes;
use prost::{
    Message,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};
use tidemill_broker_core::{
    RequestError,
    api::{EncodedRecords, Record, RecordRef, RecordVisitor},
    limits::MAX_HEADERS,
};
use tidemill_proto::v1;
use tidemill_record::HeaderRef;

use crate::lists::MAX_PUBLISH_HEADERS;

const ALLOWED: &str = "an encoded RecordList";

/// The value of `PublishBatchRequest.records`.
pub(crate) struct RecordList(pub(crate) Bytes);

/// The value of a field, by its wire type.
enum Value<'a> {
    Number(u64),
    Delimited(&'a [u8]),
    Other,
}

impl EncodedRecords for RecordList {
    fn visit(&self, visitor: &mut RecordVisitor<'_>) -> Result<(), RequestError> {
        let (mut rest, mut headers) = (&self.0[..], Vec::new());
        let (mut index, mut all_headers) = (0, 0);
        while let [_, ..] = rest {
            if let Some((record, after)) = plain_record(rest) {
                if let refused @ Err(_) = visitor(&record) {
                    return refused;
                }
                (rest, index) = (after, index + 1);
                continue;
            }
            let encoded = match next_field(&mut rest) {
                Some((1, Value::Delimited(encoded))) => encoded,
                Some((2.., _)) => continue,
                _ => return Err(malformed(index)),
            };
            headers.clear();
            let record = read_record(encoded, &mut headers).ok_or_else(|| malformed(index))?;
            all_headers += headers.len();
            if headers.len() > MAX_HEADERS {
                return Err(too_many(&format!("records[{index}].headers"), MAX_HEADERS));
            }
            if all_headers > MAX_PUBLISH_HEADERS {
                return Err(too_many("records.headers", MAX_PUBLISH_HEADERS));
            }
            visitor(&RecordRef { headers: &headers, ..record })?;
            index += 1;
        }
        Ok(())
    }

    fn decode(&self) -> Result<Vec<Record>, RequestError> {
        let list = v1::RecordList::decode(self.0.clone());
        let list = list.map_err(|e| RequestError::invalid_because("records", &e.to_string(), ALLOWED))?;
        Ok(list.records.into_iter().map(super::from_proto).collect())
    }
}

fn malformed(index: usize) -> RequestError {
    RequestError::invalid_because("records", &format!("record {index} cannot be decoded"), ALLOWED)
}

fn too_many(field: &str, max: usize) -> RequestError {
    RequestError::invalid_because(field, &format!("there are more than {max}"), &format!("at most {max}"))
}

/// The first record of a list and what follows it, if it has only a key, a value or both, in the usual encoding.
///
/// Most records do, and this is much faster than the general decoder. It uses patterns instead of methods and `?`, because
/// the release profile calls those in unoptimised crates.
#[inline]
fn plain_record(list: &[u8]) -> Option<(RecordRef<'_>, &[u8])> {
    let (Some(fields), after) = short_field(list, 1) else { return None };
    let (key, fields) = short_field(fields, 1);
    let (value, []) = short_field(fields, 2) else { return None };
    Some((RecordRef { key, value, headers: &[], timestamp_ms: 0 }, after))
}

/// The bytes of the first field and what follows them, if it has this number and fewer than 16,384 bytes. Otherwise it takes nothing.
#[inline]
fn short_field(message: &[u8], number: u8) -> (Option<&[u8]>, &[u8]) {
    let tag = number << 3 | 2;
    let (length, rest) = match message {
        [first, low @ ..128, rest @ ..] if *first == tag => (*low as usize, rest),
        [first, low, high @ ..128, rest @ ..] if *first == tag => {
            (*low as usize - 128 + ((*high as usize) << 7), rest)
        }
        _ => return (None, message),
    };
    if length > rest.len() {
        return (None, message);
    }
    let (contents, after) = rest.split_at(length);
    (Some(contents), after)
}

/// Takes the first field off a message, and returns its number and its value. Like the functions below, it returns `None` for what
/// the generated decoder refuses.
#[inline]
fn next_field<'a>(message: &mut &'a [u8]) -> Option<(u32, Value<'a>)> {
    let (number, wire_type) = decode_key(message).ok()?;
    let value = match wire_type {
        WireType::Varint => Value::Number(decode_varint(message).ok()?),
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(message).ok()?).ok()?;
            let all: &'a [u8] = message;
            let (contents, rest) = all.split_at_checked(length)?;
            *message = rest;
            Value::Delimited(contents)
        }
        _ => {
            skip_field(wire_type, number, message, DecodeContext::default()).ok()?;
            Value::Other
        }
    };
    Some((number, value))
}

/// A `Record` without its headers, which go into `headers`. It stops at the first one that is too many.
#[inline]
fn read_record<'a>(mut message: &'a [u8], headers: &mut Vec<HeaderRef<'a>>) -> Option<RecordRef<'a>> {
    let mut record = RecordRef::default();
    while !message.is_empty() && headers.len() <= MAX_HEADERS {
        match next_field(&mut message)? {
            (1, Value::Delimited(key)) => record.key = Some(key),
            (2, Value::Delimited(value)) => record.value = Some(value),
            (3, Value::Delimited(header)) => headers.push(read_header(header)?),
            (4, Value::Number(ms)) => record.timestamp_ms = ms.cast_signed(),
            (5, Value::Number(_)) | (6.., _) => {}
            _ => return None,
        }
    }
    Some(record)
}

fn read_header(mut message: &[u8]) -> Option<HeaderRef<'_>> {
    let mut header = HeaderRef { key: "", value: None };
    while !message.is_empty() {
        match next_field(&mut message)? {
            (1, Value::Delimited(key)) => header.key = std::str::from_utf8(key).ok()?,
            (2, Value::Delimited(value)) => header.value = Some(value),
            (3.., _) => {}
            _ => return None,
        }
    }
    Some(header)
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};
    use tidemill_broker_core::api::Header;

    use super::*;

    fn visited(list: &RecordList) -> Result<Vec<Record>, RequestError> {
        let (mut records, copy) = (Vec::new(), |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice));
        list.visit(&mut |r: &RecordRef<'_>| {
            let headers =
                r.headers.iter().map(|h| Header { key: h.key.to_owned(), value: copy(h.value) }).collect();
            records.push(Record {
                key: copy(r.key),
                value: copy(r.value),
                headers,
                timestamp_ms: r.timestamp_ms,
            });
            Ok(())
        })?;
        Ok(records)
    }

    #[test]
    fn it_reads_and_refuses_what_the_generated_decoder_does() {
        let header = |key: &str, value: Option<Bytes>| v1::Header { key: key.to_owned(), value };
        let full = v1::Record {
            key: Some("k".into()),
            value: Some("value".into()),
            headers: vec![header("é", Some(Bytes::new())), header("", None)],
            timestamp_ms: -300,
            offset: 7,
        };
        let empty = v1::Record { key: Some(Bytes::new()), ..Default::default() };
        let plain = v1::Record { value: Some(vec![7; 130].into()), ..empty.clone() };
        let encoded =
            v1::RecordList { records: vec![full.clone(), v1::Record::default(), empty, plain, full] }
                .encode_to_vec();
        let (mut random, mut accepted) = (SmallRng::seed_from_u64(1), 0);
        for round in 0..20_000 {
            let mut bytes = encoded.clone();
            for _ in 0..round % 3 {
                let at = random.random_range(0..bytes.len());
                bytes[at] = random.random::<u8>() >> (round % 4);
            }
            if round % 5 == 0 {
                bytes.truncate(random.random_range(0..bytes.len()));
            }
            let list = RecordList(bytes.into());
            let found = visited(&list).ok();
            assert_eq!(found, list.decode().ok(), "{:?}", list.0);
            accepted += usize::from(found.is_some());
        }
        assert!((5_000..19_500).contains(&accepted), "{accepted}");
    }

    #[test]
    fn headers_are_limited_in_each_record_and_in_total() {
        let field = |headers, records| {
            let record = v1::Record { headers: vec![v1::Header::default(); headers], ..Default::default() };
            let list =
                RecordList(v1::RecordList { records: vec![record] }.encode_to_vec().repeat(records).into());
            list.visit(&mut |_: &RecordRef<'_>| Ok(())).map_err(|e| e.violation().unwrap().0.to_owned())
        };
        assert_eq!(field(1_000, 500), Ok(()));
        assert_eq!(field(1_000, 501), Err("records.headers".to_owned()));
        assert_eq!(field(1_001, 1), Err("records[0].headers".to_owned()));
    }
}
