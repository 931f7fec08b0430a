//! Where the lists are in the request of each method, and how many items they have in an encoded one.

use std::{collections::HashMap, sync::Arc};

use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};
use prost_types::{
    DescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};
use tidemill_proto::DESCRIPTORS;

use super::limits;

/// Message types by their full name, such as `.tidemill.v1.Record`.
type Messages<'a> = HashMap<String, &'a DescriptorProto>;

/// The shapes of the requests that have lists, by the path of their method.
pub(crate) struct Shapes(HashMap<String, Arc<Shape>>);

/// The lists of one method's request.
pub(super) struct Shape {
    pub(super) method: String,
    pub(super) lists: Vec<List>,
    fields: Vec<Field>,
}

/// A map, or a repeated field of messages, strings or bytes. Repeated numbers take little memory, so they are left out.
pub(super) struct List {
    /// Its field names from the request on, such as `records.headers`.
    pub(super) path: String,
    /// The most items in the whole request.
    pub(super) max: usize,
}

/// A field that is a list or contains one.
struct Field {
    number: u32,
    /// Its index in [`Shape::lists`], if it is a list.
    list: Option<usize>,
    fields: Vec<Field>,
}

impl Shapes {
    pub(crate) fn load() -> Result<Self, DecodeError> {
        let files = FileDescriptorSet::decode(DESCRIPTORS)?.file;
        let (mut messages, mut shapes) = (Messages::new(), HashMap::new());
        for file in &files {
            index(&format!(".{}", file.package()), &file.message_type, &mut messages);
        }
        for file in &files {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let mut shape = Shape { method: path.clone(), lists: Vec::new(), fields: Vec::new() };
                    shape.fields = shape.add_lists(&messages, method.input_type(), "");
                    if !shape.lists.is_empty() {
                        shapes.insert(path, Arc::new(shape));
                    }
                }
            }
        }
        Ok(Self(shapes))
    }

    pub(super) fn get(&self, method: &str) -> Option<&Arc<Shape>> {
        self.0.get(method)
    }
}

fn index<'a>(scope: &str, declared: &'a [DescriptorProto], messages: &mut Messages<'a>) {
    for message in declared {
        let name = format!("{scope}.{}", message.name());
        index(&name, &message.nested_type, messages);
        messages.insert(name, message);
    }
}

impl Shape {
    /// Adds the lists of a message type, and returns its fields that lead to them. No request type contains itself.
    fn add_lists(&mut self, messages: &Messages<'_>, type_name: &str, prefix: &str) -> Vec<Field> {
        let Some(message) = messages.get(type_name) else { return Vec::new() };
        let mut found = Vec::new();
        for field in &message.field {
            let (path, mut list) = (format!("{prefix}{}", field.name()), None);
            if field.label() == Label::Repeated
                && matches!(field.r#type(), Type::Message | Type::String | Type::Bytes)
            {
                list = Some(self.lists.len());
                self.lists.push(List { path: path.clone(), max: limits::of(&self.method, &path) });
            }
            let fields = self.add_lists(messages, field.type_name(), &format!("{path}."));
            if list.is_some() || !fields.is_empty() {
                found.push(Field { number: field.number().unsigned_abs(), list, fields });
            }
        }
        found
    }

    /// The items of each list in an encoded request. They are summed over the whole request, because a message that occurs
    /// twice is merged when it is decoded.
    pub(super) fn count(&self, request: &[u8]) -> Result<Vec<usize>, DecodeError> {
        let mut counts = vec![0; self.lists.len()];
        count_into(&mut counts, &self.fields, request)?;
        Ok(counts)
    }
}

fn count_into(counts: &mut [usize], fields: &[Field], message: &[u8]) -> Result<(), DecodeError> {
    for_each_delimited(message, |number, contents| {
        let Some(field) = fields.iter().find(|field| field.number == number) else { return Ok(()) };
        if let Some(list) = field.list {
            counts[list] += 1;
        }
        if field.fields.is_empty() { Ok(()) } else { count_into(counts, &field.fields, contents) }
    })
}

/// Visits the number and the contents of every length-delimited field.
pub(super) fn for_each_delimited<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u32, &'a [u8]) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message)?;
        let before = message;
        skip_field(wire_type, number, &mut message, DecodeContext::default())?;
        if wire_type == WireType::LengthDelimited {
            let mut contents = &before[..before.len() - message.len()];
            decode_varint(&mut contents)?;
            visit(number, contents)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tidemill_proto::v1;

    use super::*;

    fn counts(method: &str, request: &[u8]) -> Result<Vec<(String, usize)>, DecodeError> {
        let shapes = Shapes::load().unwrap();
        let shape = shapes.get(method).unwrap();
        Ok(shape.lists.iter().map(|list| list.path.clone()).zip(shape.count(request)?).collect())
    }

    #[test]
    fn nested_lists_are_summed_and_truncation_is_an_error() {
        let record =
            v1::Record { headers: vec![v1::Header::default(); 3], timestamp_ms: 5, ..Default::default() };
        let request = v1::ProduceRequest { records: vec![record; 2], topic_id: 1_000, ..Default::default() };
        let (method, bytes) = ("/tidemill.v1.Producer/Produce", request.encode_to_vec());
        assert_eq!(
            counts(method, &bytes).unwrap(),
            [("records".to_owned(), 2), ("records.headers".to_owned(), 6)]
        );
        assert!(counts(method, &bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn a_list_is_counted_over_the_parts_of_a_merged_message() {
        let fetch =
            v1::FetchRequest { partitions: vec![v1::FetchPartition::default(); 2], ..Default::default() };
        let bytes = v1::FetchStreamRequest { fetch: Some(fetch), credit_bytes: 1 }.encode_to_vec().repeat(3);
        assert_eq!(
            counts("/tidemill.v1.Consumer/FetchStream", &bytes).unwrap(),
            [("fetch.partitions".to_owned(), 6)]
        );
    }

    #[test]
    fn every_limit_names_a_list_and_produce_streams_are_not_scanned() {
        let shapes = Shapes::load().unwrap();
        for &(method, path, max) in limits::LIMITS {
            let list = shapes.get(method).and_then(|shape| shape.lists.iter().find(|list| list.path == path));
            assert_eq!(list.map(|list| list.max), Some(max), "{method} {path}");
        }
        assert!(shapes.get("/tidemill.v1.Producer/ProduceStream").is_none());
    }
}
