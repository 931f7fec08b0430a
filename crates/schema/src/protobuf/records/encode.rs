//! Encodes JSON as a record, with its fields in the order of their numbers.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::field_descriptor_proto::Type;

use super::tables::{Field, MessageType, Shape, Tables};
use super::well_known::{self, ANY_BYTES, ANY_TYPE, DURATION_FORM, TIMESTAMP_FORM, WellKnown};
use super::{Result, check, list, scalar};
use crate::data::{DataError, check_output, deeper};
use crate::json::tokens::{Json, Kind, Tokens};
use crate::limits::MAX_JSON_VALUES;

pub(super) fn from_json(tables: &Tables, message: &MessageType, json: &str) -> Result<Vec<u8>> {
    let document = Tokens::read(json)?;
    if document.value_count() > MAX_JSON_VALUES {
        return Err(DataError::new(format!("the record has more than {MAX_JSON_VALUES} JSON values")));
    }
    Encoder { tables }.message(message, document.root(), 0)
}

struct Encoder<'t> {
    tables: &'t Tables,
}

impl Encoder<'_> {
    fn message(&self, message: &MessageType, json: Json<'_>, depth: usize) -> Result<Vec<u8>> {
        let position = match message.well_known {
            None => return self.members(message, &object(json)?, depth),
            Some(WellKnown::Any) => return self.any(message, object(json)?, depth),
            Some(WellKnown::Duration) => return time(json, well_known::parse_duration, DURATION_FORM),
            Some(WellKnown::FieldMask) => return field_mask(json),
            Some(WellKnown::Timestamp) => return time(json, well_known::parse_timestamp, TIMESTAMP_FORM),
            Some(WellKnown::Value) => match json.kind() {
                Kind::Null => 0,
                Kind::Number => 1,
                Kind::String => 2,
                Kind::Boolean => 3,
                Kind::Object => 4,
                Kind::Array => 5,
            },
            Some(WellKnown::Wrapper) => 0,
        };
        let mut output = Vec::new();
        self.field(&message.fields[position], json, depth, &mut output)?;
        Ok(output)
    }

    fn members(&self, message: &MessageType, members: &[Json<'_>], depth: usize) -> Result<Vec<u8>> {
        let mut by_position = BTreeMap::new();
        for &member in members {
            let key = member.key().text();
            let position = message.field_names.get(key).ok_or_else(|| {
                let names = list(&mut message.fields.iter().map(|field| field.name.as_str()));
                DataError::at(key, format!("unknown field; {} has {names}", message.name))
            })?;
            if by_position.insert(*position, member).is_some() {
                return Err(DataError::at(key, "the field is given twice"));
            }
        }
        let mut output = Vec::new();
        let mut oneofs = BTreeMap::new();
        for (position, json) in by_position {
            let key = json.key().text();
            let field = &message.fields[position];
            if json.kind() == Kind::Null && !self.holds_null(field) {
                continue;
            }
            if let Some(other) = field.oneof.and_then(|oneof| oneofs.insert(oneof, key)) {
                return Err(DataError::at(
                    key,
                    format!("`{other}` is in the same oneof; set only one of them"),
                ));
            }
            self.field(field, json, depth, &mut output).map_err(|error| error.in_field(key))?;
        }
        Ok(output)
    }

    /// For all other fields, `null` means that they are not set.
    fn holds_null(&self, field: &Field) -> bool {
        match field.kind {
            _ if field.is_repeated() => false,
            Type::Enum => self.tables.enums[field.target].is_null,
            _ => self
                .tables
                .message_of(field)
                .is_some_and(|message| message.well_known == Some(WellKnown::Value)),
        }
    }

    fn field(&self, field: &Field, json: Json<'_>, depth: usize, output: &mut Vec<u8>) -> Result<()> {
        let Shape::Repeated { is_packed } = field.shape else {
            let value = self.single(field, json, depth)?;
            if field.shape == Shape::Implicit && scalar::is_default(field, &value) {
                return Ok(());
            }
            return write(field.number, field.wire_type, &value, output);
        };
        if let Some(entry) = self.tables.message_of(field).filter(|message| message.is_map_entry) {
            let mut keys = BTreeSet::new();
            for member in object(json)? {
                let value = self
                    .entry(entry, member, &mut keys, depth)
                    .map_err(|error| error.in_field(member.key().text()))?;
                write(field.number, field.wire_type, &value, output)?;
            }
            return Ok(());
        }
        if json.kind() != Kind::Array {
            return Err(json.instead_of("an array"));
        }
        let mut packed = Vec::new();
        for (index, item) in json.children().enumerate() {
            let mut value = self.single(field, item, depth).map_err(|error| error.in_item(index))?;
            if is_packed && field.is_packable() {
                packed.append(&mut value);
            } else {
                write(field.number, field.wire_type, &value, output)?;
            }
        }
        if packed.is_empty() {
            Ok(())
        } else {
            write(field.number, WireType::LengthDelimited, &packed, output)
        }
    }

    fn single(&self, field: &Field, json: Json<'_>, depth: usize) -> Result<Vec<u8>> {
        match self.tables.message_of(field) {
            Some(message) => self.message(message, json, deeper(depth)?),
            None => scalar::from_json(self.tables, field, json),
        }
    }

    fn entry(
        &self,
        entry: &MessageType,
        json: Json<'_>,
        keys: &mut BTreeSet<Vec<u8>>,
        depth: usize,
    ) -> Result<Vec<u8>> {
        let (key_field, value_field) = (&entry.fields[0], &entry.fields[1]);
        let key = match (key_field.kind, json.key().text().parse::<bool>()) {
            (Type::Bool, Ok(value)) => vec![u8::from(value)],
            _ => scalar::from_json(self.tables, key_field, json.key())?,
        };
        let mut output = Vec::new();
        write(1, key_field.wire_type, &key, &mut output)?;
        if !keys.insert(key) {
            return Err(DataError::new("the key is given twice"));
        }
        write(2, value_field.wire_type, &self.single(value_field, json, deeper(depth)?)?, &mut output)?;
        Ok(output)
    }

    fn any(&self, any: &MessageType, mut members: Vec<Json<'_>>, depth: usize) -> Result<Vec<u8>> {
        if members.is_empty() {
            return Ok(Vec::new());
        }
        let position = members.iter().position(|member| member.key().text() == ANY_TYPE);
        let Some(url) = position.and_then(|position| members.remove(position).as_str()) else {
            return Err(DataError::at(
                ANY_TYPE,
                r#"expected a type URL, such as "type.googleapis.com/shop.Order""#,
            ));
        };
        let name = well_known::type_name(url);
        let message = self.tables.named(name);
        let value = match (message, &members[..]) {
            (None, &[json]) if json.key().text() == ANY_BYTES => self.single(&any.fields[1], json, depth),
            (Some(message), _) if message.well_known.is_none() => {
                self.members(message, &members, deeper(depth)?)
            }
            (Some(message), &[json]) if json.key().text() == "value" => {
                self.message(message, json, deeper(depth)?)
            }
            (Some(_), _) => Err(DataError::new(format!("expected only `{ANY_TYPE}` and `value` for {name}"))),
            (None, _) => Err(DataError::new(format!(
                "the schema does not import `{name}`; give the encoded message in base64 as `{ANY_BYTES}`"
            ))),
        }?;
        if let Some(message) = message {
            check::message(self.tables, message, &value, deeper(depth)?)?;
        }
        let output = prost_types::Any { type_url: url.to_owned(), value }.encode_to_vec();
        check_output(output.len()).map(|()| output)
    }
}

/// The values of an object's members.
fn object(json: Json<'_>) -> Result<Vec<Json<'_>>> {
    match json.kind() {
        Kind::Object => Ok(json.children().collect()),
        _ => Err(json.instead_of("an object")),
    }
}

/// A timestamp and a duration have the same fields.
fn time(json: Json<'_>, parse: fn(&str) -> Option<(i64, i32)>, form: &str) -> Result<Vec<u8>> {
    let (seconds, nanos) = json.as_str().and_then(parse).ok_or_else(|| json.instead_of(form))?;
    Ok(prost_types::Duration { seconds, nanos }.encode_to_vec())
}

fn field_mask(json: Json<'_>) -> Result<Vec<u8>> {
    let invalid = || json.instead_of(r#"paths in camel case, such as "id,user.displayName""#);
    let text = json.as_str().ok_or_else(invalid)?;
    let mut output = Vec::new();
    for path in text.split_terminator(',') {
        let path = well_known::parse_path(path).ok_or_else(invalid)?;
        write(1, WireType::LengthDelimited, path.as_bytes(), &mut output)?;
    }
    Ok(output)
}

fn write(number: u32, wire_type: WireType, value: &[u8], output: &mut Vec<u8>) -> Result<()> {
    encode_key(number, wire_type, output);
    if wire_type == WireType::LengthDelimited {
        encode_varint(value.len() as u64, output);
    }
    output.extend_from_slice(value);
    if wire_type == WireType::StartGroup {
        encode_key(number, WireType::EndGroup, output);
    }
    check_output(output.len())
}
