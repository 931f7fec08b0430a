//! Prints a valid record as JSON.

use std::collections::BTreeMap;

use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type;

use super::tables::{Field, MessageType, Shape, Tables};
use super::well_known::{self, ANY_BYTES, ANY_TYPE, DURATION_FORM, TIMESTAMP_FORM, WellKnown};
use super::wire::{self, Reader};
use super::{Result, check, scalar};
use crate::data::{DataError, check_output, deeper};
use crate::limits::MAX_JSON_VALUES;
use crate::{Defaults, Integers};

/// A group has no length, so each group around it reads it again. This many of its bytes count as a value.
const GROUP_BYTES_PER_VALUE: usize = 128;

/// The occurrences of each known field of a message, by number.
#[derive(Default)]
struct Values<'a>(BTreeMap<u32, Vec<&'a [u8]>>);

impl<'a> Values<'a> {
    fn all(&self, number: u32) -> &[&'a [u8]] {
        self.0.get(&number).map_or(&[], Vec::as_slice)
    }

    fn last(&self, number: u32) -> &'a [u8] {
        self.all(number).last().copied().unwrap_or_default()
    }
}

pub(super) fn to_json(
    tables: &Tables,
    message: &MessageType,
    payload: &[u8],
    defaults: Defaults,
    integers: Integers,
    is_limited: bool,
) -> Result<String> {
    let mut printer = Printer { tables, defaults, integers, is_limited, json: String::new(), value_count: 0 };
    printer.message(message, &[payload], 0)?;
    Ok(printer.json)
}

struct Printer<'t> {
    tables: &'t Tables,
    defaults: Defaults,
    integers: Integers,
    /// Whether the limits on the total size and the number of values apply.
    is_limited: bool,
    json: String,
    value_count: usize,
}

impl Printer<'_> {
    fn push(&mut self, text: &str) -> Result<()> {
        if self.is_limited {
            check_output(self.json.len() + text.len())?;
        }
        self.json.push_str(text);
        Ok(())
    }

    fn separate(&mut self) -> Result<()> {
        if self.json.ends_with(['{', '[']) { Ok(()) } else { self.push(",") }
    }

    fn key(&mut self, name: &str) -> Result<()> {
        self.separate()?;
        self.push(&scalar::quote(name)?)?;
        self.push(":")
    }

    fn count(&mut self, values: usize) -> Result<()> {
        self.value_count += values;
        if self.is_limited && self.value_count > MAX_JSON_VALUES {
            return Err(DataError::new(format!("the record has more than {MAX_JSON_VALUES} values")));
        }
        Ok(())
    }

    /// Sorts the values of a message by field. A message that occurs several times has several parts, which are merged.
    fn split<'a>(&mut self, message: &MessageType, parts: &[&'a [u8]]) -> Result<Values<'a>> {
        let mut values = Values::default();
        let mut oneofs = BTreeMap::new();
        for part in parts {
            let mut reader = Reader(part);
            while let Some((number, wire_type)) = reader.tag(None)? {
                let value = reader.value(number, wire_type, 0)?;
                let Some(field) = message.field(number) else { continue };
                self.count(
                    1 + if field.kind == Type::Group { value.len() / GROUP_BYTES_PER_VALUE } else { 0 },
                )?;
                if let Some(earlier) = field.oneof.and_then(|oneof| oneofs.insert(oneof, number))
                    && earlier != number
                {
                    values.0.remove(&earlier);
                }
                if !(field.is_packable() && value.is_empty()) {
                    values.0.entry(number).or_default().push(value);
                }
            }
        }
        Ok(values)
    }

    fn message(&mut self, message: &MessageType, parts: &[&[u8]], depth: usize) -> Result<()> {
        let values = self.split(message, parts)?;
        match message.well_known {
            None => {
                self.push("{")?;
                self.members(message, &values, depth)?;
                self.push("}")
            }
            Some(WellKnown::Any) => self.any(message, &values, depth),
            Some(WellKnown::Duration) => self.time(&values, well_known::print_duration, DURATION_FORM),
            Some(WellKnown::FieldMask) => self.field_mask(values.all(1)),
            Some(WellKnown::Timestamp) => self.time(&values, well_known::print_timestamp, TIMESTAMP_FORM),
            Some(WellKnown::Value) => self.dynamic_value(message, &values, depth),
            Some(WellKnown::Wrapper) => self.field(&message.fields[0], values.all(1), depth),
        }
    }

    fn members(&mut self, message: &MessageType, values: &Values<'_>, depth: usize) -> Result<()> {
        if self.defaults == Defaults::Show {
            // Absent fields count too, or many empty messages of a wide type would take unlimited time.
            self.count(message.fields.len() - values.0.len())?;
            let is_shown = |field: &&Field| field.lacks_presence() || values.0.contains_key(&field.number);
            return message
                .fields
                .iter()
                .filter(is_shown)
                .try_for_each(|field| self.member(field, values, depth));
        }
        for field in values.0.keys().filter_map(|number| message.field(*number)) {
            if field.shape != Shape::Implicit || !scalar::is_default(field, values.last(field.number)) {
                self.member(field, values, depth)?;
            }
        }
        Ok(())
    }

    fn member(&mut self, field: &Field, values: &Values<'_>, depth: usize) -> Result<()> {
        self.key(&field.json_name)?;
        self.field(field, values.all(field.number), depth).map_err(|error| error.in_field(&field.name))
    }

    fn field(&mut self, field: &Field, values: &[&[u8]], depth: usize) -> Result<()> {
        match self.tables.message_of(field) {
            _ if !field.is_repeated() => self.single(field, values, depth),
            Some(entry) if entry.is_map_entry => self.map(entry, values, depth),
            _ => self.list(field, values, depth),
        }
    }

    fn single(&mut self, field: &Field, values: &[&[u8]], depth: usize) -> Result<()> {
        match self.tables.message_of(field) {
            Some(message) => self.message(message, values, deeper(depth)?),
            None => self.push(&scalar::to_json(
                self.tables,
                field,
                values.last().copied().unwrap_or_default(),
                self.integers,
            )?),
        }
    }

    fn list(&mut self, field: &Field, values: &[&[u8]], depth: usize) -> Result<()> {
        self.push("[")?;
        for (index, value) in values.iter().enumerate() {
            if field.is_packable() {
                // An unpacked number has the same bytes as a packed list of one.
                let mut reader = Reader(value);
                while !reader.0.is_empty() {
                    self.separate()?;
                    self.single(field, &[reader.value(field.number, field.wire_type, depth)?], depth)?;
                }
            } else {
                self.separate()?;
                self.single(field, &[value], depth).map_err(|error| error.in_item(index))?;
            }
        }
        self.push("]")
    }

    /// Prints the last value of each key, sorted by key.
    fn map(&mut self, entry: &MessageType, entries: &[&[u8]], depth: usize) -> Result<()> {
        let (key_field, value_field) = (&entry.fields[0], &entry.fields[1]);
        let mut by_key = BTreeMap::new();
        for bytes in entries {
            let values = self.split(entry, &[bytes])?;
            let key = match key_field.kind {
                Type::String => wire::text(values.last(1))?.to_owned(),
                _ => scalar::to_json(self.tables, key_field, values.last(1), self.integers)?.replace('"', ""),
            };
            by_key.insert(key, values.all(2).to_vec());
        }
        self.push("{")?;
        for (key, values) in by_key {
            self.key(&key)?;
            self.single(value_field, &values, deeper(depth)?).map_err(|error| error.in_field(&key))?;
        }
        self.push("}")
    }

    fn any(&mut self, any: &MessageType, values: &Values<'_>, depth: usize) -> Result<()> {
        let (url, payload) = (wire::text(values.last(1))?, values.last(2));
        if url.is_empty() && payload.is_empty() {
            return self.push("{}");
        }
        self.push("{")?;
        self.key(ANY_TYPE)?;
        self.push(&scalar::quote(url)?)?;
        if let Some(message) = self.tables.named(well_known::type_name(url)) {
            let depth = deeper(depth)?;
            check::message(self.tables, message, payload, depth)?;
            if message.well_known.is_some() {
                self.key("value")?;
                self.message(message, &[payload], depth)?;
            } else {
                let values = self.split(message, &[payload])?;
                self.members(message, &values, depth)?;
            }
        } else {
            self.key(ANY_BYTES)?;
            self.single(&any.fields[1], &[payload], depth)?;
        }
        self.push("}")
    }

    fn time(&mut self, values: &Values<'_>, print: fn(i64, i32) -> Option<String>, form: &str) -> Result<()> {
        let seconds = wire::bits(WireType::Varint, values.last(1)).cast_signed();
        let nanos = scalar::low_half(wire::bits(WireType::Varint, values.last(2))).cast_signed();
        let text = print(seconds, nanos).ok_or_else(|| {
            DataError::new(format!("expected {form}, found {seconds} seconds and {nanos} nanoseconds"))
        })?;
        self.push(&scalar::quote(&text)?)
    }

    fn field_mask(&mut self, paths: &[&[u8]]) -> Result<()> {
        let mut printed = Vec::new();
        for path in paths {
            let path = well_known::print_path(wire::text(path)?);
            printed.push(
                path.ok_or_else(|| DataError::new("each path of a field mask must be a name in snake case"))?,
            );
        }
        self.push(&scalar::quote(&printed.join(","))?)
    }

    fn dynamic_value(&mut self, message: &MessageType, values: &Values<'_>, depth: usize) -> Result<()> {
        let field = values.0.keys().next().and_then(|number| message.field(*number));
        let Some(field) = field.filter(|field| field.kind != Type::Enum) else { return self.push("null") };
        if field.kind == Type::Double
            && !f64::from_bits(wire::bits(field.wire_type, values.last(field.number))).is_finite()
        {
            return Err(DataError::new("a number in a google.protobuf.Value must be finite"));
        }
        self.single(field, values.all(field.number), depth)
    }
}
