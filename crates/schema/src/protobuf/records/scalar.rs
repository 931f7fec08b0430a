//! Converts numbers, enums, strings and bytes between the wire format and JSON.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use prost::encoding::{WireType, encode_varint};
use prost_types::field_descriptor_proto::Type;
use serde_json::Value;

use super::tables::{EnumType, Field, Tables};
use super::{Result, list, wire};
use crate::Integers;
use crate::data::check_output;
use crate::json::tokens::{Json, Kind};

/// Readers ignore the upper half of a varint in a 32-bit field.
pub(super) fn low_half(bits: u64) -> u32 {
    (bits & 0xffff_ffff) as u32
}

/// Whether a value is its type's default. Negative zero is not.
pub(super) fn is_default(field: &Field, value: &[u8]) -> bool {
    match field.kind {
        Type::String | Type::Bytes | Type::Message | Type::Group => value.is_empty(),
        Type::Int32 | Type::Uint32 | Type::Sint32 | Type::Enum => {
            low_half(wire::bits(field.wire_type, value)) == 0
        }
        _ => wire::bits(field.wire_type, value) == 0,
    }
}

/// The JSON text of a value. No bytes stand for the default.
pub(super) fn to_json(tables: &Tables, field: &Field, value: &[u8], integers: Integers) -> Result<String> {
    let long = || wire::bits(field.wire_type, value);
    let short = || low_half(long());
    let unzigzag = |bits: u64| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed();
    let wide = |n: i128| match integers {
        Integers::NumbersWhereExact if n.abs() < 1 << f64::MANTISSA_DIGITS => n.to_string(),
        Integers::NumbersWhereExact | Integers::Strings => format!("\"{n}\""),
    };
    Ok(match field.kind {
        Type::String => quote(wire::text(value)?)?,
        Type::Bytes | Type::Message | Type::Group => {
            check_output(value.len())?;
            format!("\"{}\"", STANDARD.encode(value))
        }
        Type::Bool => (long() != 0).to_string(),
        Type::Int32 | Type::Sfixed32 => short().cast_signed().to_string(),
        Type::Uint32 | Type::Fixed32 => short().to_string(),
        Type::Sint32 => unzigzag(short().into()).to_string(),
        Type::Int64 | Type::Sfixed64 => wide(long().cast_signed().into()),
        Type::Uint64 | Type::Fixed64 => wide(long().into()),
        Type::Sint64 => wide(unzigzag(long()).into()),
        Type::Float => float_to_json(format!("{:?}", f32::from_bits(short()))),
        Type::Double => float_to_json(format!("{:?}", f64::from_bits(long()))),
        Type::Enum => {
            let (values, number) = (&tables.enums[field.target], short().cast_signed());
            match values.names.get(&number) {
                Some(_) if values.is_null => "null".to_owned(),
                Some(name) => quote(name)?,
                None => number.to_string(),
            }
        }
    })
}

pub(super) fn quote(text: &str) -> Result<String> {
    // The escape of a control character has up to six bytes.
    check_output(text.len() + 5 * text.bytes().filter(|byte| *byte < b' ').count())?;
    Ok(Value::from(text).to_string())
}

fn float_to_json(shortest: String) -> String {
    match shortest.as_str() {
        "NaN" => r#""NaN""#.to_owned(),
        "inf" => r#""Infinity""#.to_owned(),
        "-inf" => r#""-Infinity""#.to_owned(),
        _ => shortest,
    }
}

/// The bytes of a value, without a tag or a length.
pub(super) fn from_json(tables: &Tables, field: &Field, json: Json<'_>) -> Result<Vec<u8>> {
    let zigzag = |bits: u64| bits << 1 ^ (bits.cast_signed() >> 63).cast_unsigned();
    let bits = match (field.kind, json.kind()) {
        (Type::String, Kind::String) => return Ok(json.text().as_bytes().to_vec()),
        (Type::String, _) => return Err(json.instead_of("a string")),
        (Type::Bytes | Type::Message | Type::Group, _) => {
            return base64(json).ok_or_else(|| json.instead_of("a string in base64"));
        }
        (Type::Bool, Kind::Boolean) => u64::from(json.text() == "true"),
        (Type::Bool, _) => return Err(json.instead_of("true or false")),
        (Type::Int32 | Type::Sfixed32, _) => int32(json)?,
        (Type::Uint32 | Type::Fixed32, _) => integer(json, 0, u32::MAX.into())?,
        (Type::Sint32, _) => zigzag(int32(json)?),
        (Type::Int64 | Type::Sfixed64, _) => integer(json, i64::MIN.into(), i64::MAX.into())?,
        (Type::Uint64 | Type::Fixed64, _) => integer(json, 0, u64::MAX.into())?,
        (Type::Sint64, _) => zigzag(integer(json, i64::MIN.into(), i64::MAX.into())?),
        (Type::Float | Type::Double, _) => float(field.kind, json).ok_or_else(|| {
            json.instead_of(r#"a number in the range of its type, "NaN", "Infinity" or "-Infinity""#)
        })?,
        (Type::Enum, _) => enumeration(&tables.enums[field.target], json)?,
    };
    let mut value = Vec::new();
    match field.wire_type {
        WireType::ThirtyTwoBit => value.extend(low_half(bits).to_le_bytes()),
        WireType::SixtyFourBit => value.extend(bits.to_le_bytes()),
        _ => encode_varint(bits, &mut value),
    }
    Ok(value)
}

/// Accepts both alphabets, with or without padding.
fn base64(json: Json<'_>) -> Option<Vec<u8>> {
    let text = json.as_str()?;
    STANDARD_NO_PAD.decode(text.trim_end_matches('=').replace('-', "+").replace('_', "/")).ok()
}

/// Any number may be written in quotes.
fn number_text(json: Json<'_>) -> Option<&str> {
    matches!(json.kind(), Kind::Number | Kind::String).then(|| json.text())
}

fn float(kind: Type, json: Json<'_>) -> Option<u64> {
    let text = number_text(json)?;
    let (bits, is_finite) = if kind == Type::Float {
        text.parse().map(|value: f32| (value.to_bits().into(), value.is_finite())).ok()?
    } else {
        text.parse().map(|value: f64| (value.to_bits(), value.is_finite())).ok()?
    };
    (is_finite || matches!(text, "NaN" | "Infinity" | "-Infinity")).then_some(bits)
}

fn int32(json: Json<'_>) -> Result<u64> {
    integer(json, i32::MIN.into(), i32::MAX.into())
}

/// An integer in two's complement.
fn integer(json: Json<'_>, min: i128, max: i128) -> Result<u64> {
    number_text(json)
        .and_then(whole_number)
        .filter(|value| (min..=max).contains(value))
        .and_then(|value| u64::try_from(value.rem_euclid(1 << 64)).ok())
        .ok_or_else(|| json.instead_of(&format!("an integer from {min} to {max}")))
}

/// Also reads forms such as `1.0` and `1.5e3`, without rounding.
fn whole_number(text: &str) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() {
        return None;
    }
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
    if exponent < 0 { (digits % scale == 0).then(|| digits / scale) } else { digits.checked_mul(scale) }
}

fn enumeration(values: &EnumType, json: Json<'_>) -> Result<u64> {
    let bits = match json.kind() {
        Kind::Null if values.is_null => Some(0),
        Kind::String => values.numbers.get(json.text()).map(|number| i64::from(*number).cast_unsigned()),
        _ => None,
    };
    bits.or_else(|| int32(json).ok()).ok_or_else(|| {
        json.instead_of(&format!(
            "a 32-bit integer or one of {}",
            list(&mut values.names.values().map(String::as_str))
        ))
    })
}
