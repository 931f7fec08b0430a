//! Confluent's framing and the selection of a Protobuf message.

use tidemill_schema::{Format, Message, Schema};
use tidemill_types::schema::{SchemaId, SchemaType};
use tidemill_types::schema_framing::{Frame, FramingError, SchemaTag, prefix};

use crate::corpus::protobuf_record::ORDER;

/// The indexes and payloads are those of PyPI's confluent-kafka 2.16, which counts map entries as nested messages.
#[test]
fn the_prefix_is_read_from_the_data_or_a_header() {
    for (name, indexes, payload, json) in [
        ("shop.Order", &[0][..], &b"\n\x01a"[..], r#"{"orderId":"a"}"#),
        ("shop.Scalars", &[2, 2], b"\x18\x01", r#"{"int32":1}"#),
        ("shop.Order.Item", &[4, 0, 6], b"\n\x01a", r#"{"sku":"a"}"#),
    ] {
        let record = [&[0, 0, 0, 0, 2], indexes, payload].concat();
        assert_eq!(ORDER.framed_from_json(SchemaId(2), &Message::Name(name), json).unwrap(), record);
        let header = [&[1][..], &[7; 16], indexes].concat();
        for (frame, tag) in [
            (Frame::read(None, &record).unwrap(), SchemaTag::Id(SchemaId(2))),
            (Frame::read(Some(&header), payload).unwrap(), SchemaTag::Guid([7; 16])),
        ] {
            assert_eq!((frame.tag, ORDER.framed_to_json(&frame).as_deref()), (tag, Ok(json)));
        }
    }
}

#[test]
fn only_protobuf_has_indexes() {
    let schema = Schema::parse(Format::Avro, r#""int""#, &[]).unwrap();
    let record = schema.framed_from_json(SchemaId(258), &Message::First, "3").unwrap();
    assert_eq!(record, [0, 0, 0, 1, 2, 6]);
    assert_eq!(schema.framed_to_json(&Frame::read(None, &record).unwrap()).unwrap(), "3");
}

#[test]
fn malformed_prefixes_are_rejected() {
    let read = |data: &[u8]| Ok(Frame::read(None, data)?.body(SchemaType::Protobuf)?.0.to_vec());
    let tag = SchemaTag::Id(SchemaId(1));
    assert_eq!(read(&prefix(tag, &[300; 32])), Ok(vec![300; 32]));
    assert_eq!(read(&prefix(tag, &[300; 33])), Err(FramingError::Indexes));
    assert_eq!(read(b""), Err(FramingError::Short(0)));
    assert_eq!(read(&[1; 16]), Err(FramingError::Short(16)));
    assert_eq!(read(b"{}"), Err(FramingError::Magic(b'{')));
    for indexes in [&[][..], &[1], &[2], &[2, 1], &[0x80; 12]] {
        assert_eq!(read(&[&prefix(tag, &[]), indexes].concat()), Err(FramingError::Indexes), "{indexes:?}");
    }
}

#[test]
fn a_missing_message_is_reported_with_the_existing_ones() {
    for message in [Message::Name("Order"), Message::Indexes(&[3]), Message::Indexes(&[1, 0])] {
        let problem = ORDER.message_name(&message).unwrap_err().problem;
        assert!(
            problem.ends_with("it has shop.Order, shop.Order.Item, shop.Scalars, shop.Known"),
            "{problem}"
        );
    }
    let imported = ORDER.framed_from_json(SchemaId(1), &Message::Name("shop.Legacy"), r#"{"id":1}"#);
    assert!(imported.unwrap_err().problem.contains("is imported"));
}

#[test]
fn a_schema_that_was_registered_as_a_descriptor_keeps_its_indexes() {
    let text =
        "message M { message A {} map<int32, A> x = 2; message B {} map<int32, B> y = 1; message C {} }";
    let parse = |definition: &str| Schema::parse(Format::Protobuf, definition, &[]).unwrap();
    let stored = parse(parse(parse(text).serialized()).text());
    for (index, name) in [(0, "M.A"), (2, "M.B"), (4, "M.C")] {
        assert_eq!(stored.message_name(&Message::Indexes(&[0, index])), Ok(Some(name)));
    }
}
