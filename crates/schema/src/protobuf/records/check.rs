//! Validates a record in one pass. This runs for every write, so it builds a path only for an error.

use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type;

use super::Result;
use super::tables::{Field, MessageType, Shape, Tables};
use super::wire::{self, Malformed, Reader};
use crate::data::{DataError, deeper};

/// A message with more required fields is the only valid one that needs an allocation.
const INLINE_REQUIRED: usize = 128;

pub(super) fn message(tables: &Tables, message: &MessageType, payload: &[u8], depth: usize) -> Result<()> {
    complete(tables, message, &mut Reader(payload), None, depth)
}

/// Checks a message or group with its required fields. If it is split into parts, each must have them all.
fn complete(
    tables: &Tables,
    message: &MessageType,
    reader: &mut Reader<'_>,
    group: Option<u32>,
    depth: usize,
) -> Result<()> {
    let (mut inline, mut allocated);
    let seen: &mut [bool] = match message.required_count {
        0 => return fields(tables, message, reader, group, depth, &mut []),
        count @ ..=INLINE_REQUIRED => {
            inline = [false; INLINE_REQUIRED];
            &mut inline[..count]
        }
        count => {
            allocated = vec![false; count];
            &mut allocated
        }
    };
    fields(tables, message, reader, group, depth, seen)?;
    let missing = seen.iter().position(|is_seen| !is_seen).map(Shape::Required);
    match missing.and_then(|shape| message.fields.iter().find(|field| field.shape == shape)) {
        Some(field) => Err(DataError::at(&field.name, "the required field is missing")),
        None => Ok(()),
    }
}

fn fields(
    tables: &Tables,
    message: &MessageType,
    reader: &mut Reader<'_>,
    group: Option<u32>,
    depth: usize,
    seen_required: &mut [bool],
) -> Result<()> {
    let start = reader.0;
    loop {
        let offset = start.len() - reader.0.len();
        let Some((number, wire_type)) = reader.tag(group)? else { return Ok(()) };
        let Some(field) = message.field(number) else {
            reader.value(number, wire_type, depth).map_err(|problem| in_unknown_field(problem, number))?;
            continue;
        };
        value(tables, field, wire_type, reader, depth)
            .map_err(|error| locate(error, field, &start[..offset]))?;
        if let Shape::Required(position) = field.shape {
            seen_required[position] = true;
        }
    }
}

#[inline]
fn value(
    tables: &Tables,
    field: &Field,
    wire_type: WireType,
    reader: &mut Reader<'_>,
    depth: usize,
) -> Result<()> {
    if wire_type != field.wire_type {
        if wire_type != WireType::LengthDelimited || !field.is_packable() {
            return Err(wrong_wire_type(field, wire_type));
        }
        return packed(field, reader.value(field.number, wire_type, depth)?);
    }
    if field.kind == Type::Group {
        return complete(tables, &tables.messages[field.target], reader, Some(field.number), deeper(depth)?);
    }
    let value = reader.value(field.number, wire_type, depth)?;
    match field.kind {
        Type::String if !value.is_ascii() && !field.allows_invalid_utf8 => wire::text(value).map(drop),
        Type::Message => message(tables, &tables.messages[field.target], value, deeper(depth)?),
        _ => Ok(()),
    }
}

fn packed(field: &Field, values: &[u8]) -> Result<()> {
    if field.wire_type == WireType::Varint {
        let mut reader = Reader(values);
        while !reader.0.is_empty() {
            reader.varint()?;
        }
        return Ok(());
    }
    let width = if field.wire_type == WireType::SixtyFourBit { 8 } else { 4 };
    if values.len().is_multiple_of(width) { Ok(()) } else { Err(Malformed::Truncated.into()) }
}

/// Adds the field to the path. `before` holds the valid fields before it, which give its position in a list.
#[cold]
fn locate(error: DataError, field: &Field, before: &[u8]) -> DataError {
    if !field.is_repeated() || field.is_packable() {
        return error.in_field(&field.name);
    }
    let (mut reader, mut index) = (Reader(before), 0);
    while let Ok(Some((number, wire_type))) = reader.tag(None)
        && reader.value(number, wire_type, 0).is_ok()
    {
        index += usize::from(number == field.number);
    }
    error.in_item(index).in_field(&field.name)
}

#[cold]
fn in_unknown_field(problem: Malformed, number: u32) -> DataError {
    DataError::new(format!("{problem} (in the unknown field {number})"))
}

#[cold]
fn wrong_wire_type(field: &Field, found: WireType) -> DataError {
    let [expected, found] = [field.wire_type, found].map(|wire_type| match wire_type {
        WireType::Varint => "a varint",
        WireType::SixtyFourBit => "a 64-bit value",
        WireType::ThirtyTwoBit => "a 32-bit value",
        WireType::LengthDelimited => "a length-delimited value",
        WireType::StartGroup | WireType::EndGroup => "a group",
    });
    let kind = field.kind.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase();
    DataError::new(format!(
        "wrong wire type for {kind} field {}: expected {expected}, found {found}",
        field.number
    ))
}
