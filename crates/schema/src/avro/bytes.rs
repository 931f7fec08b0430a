//! The JSON strings for `bytes` and `fixed`, including decimals and UUIDs.

use super::model::{Decimal, Type};
use crate::json::number::Exact;
use crate::json::tokens::{Json, Kind};

/// The size of a decimal that is converted, which takes quadratic time. Others are written in hexadecimal.
const MAX_DECIMAL_BYTES: usize = 128;
const MAX_DIGITS: u64 = 300;

pub(super) fn print(kind: &Type, bytes: &[u8]) -> String {
    match (kind, kind.decimal()) {
        (_, Some(decimal)) => {
            print_decimal(decimal, bytes).unwrap_or_else(|| format!("0x{}", hex::encode(bytes)))
        }
        (Type::Fixed { is_uuid: true, .. }, _) => {
            [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&bytes[group])).join("-")
        }
        _ => bytes.iter().copied().map(char::from).collect(),
    }
}

/// With `is_raw`, a string is read as plain bytes whatever the logical type.
pub(super) fn parse(kind: &Type, value: Json<'_>, is_raw: bool) -> Option<Vec<u8>> {
    let text = value.text();
    let raw = || text.chars().map(|character| character.try_into().ok()).collect();
    match (kind, kind.decimal(), value.kind()) {
        (_, _, Kind::String) if is_raw => raw(),
        (_, Some(decimal), Kind::String | Kind::Number) => {
            text.strip_prefix("0x").map_or_else(|| parse_decimal(kind, decimal, text), from_hex)
        }
        (Type::Fixed { is_uuid: true, .. }, _, Kind::String) => from_hex(&text.replace('-', "")),
        (_, _, Kind::String) => raw(),
        _ => None,
    }
}

pub(super) fn expectation(kind: &Type) -> String {
    match (kind, kind.decimal()) {
        (_, Some(decimal)) => format!("a number that fits {decimal}"),
        (Type::Fixed { is_uuid: true, .. }, _) => "a UUID".into(),
        (Type::Fixed { size, .. }, _) => format!("a string of {size} characters up to U+00FF"),
        _ => "a string of characters up to U+00FF".into(),
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).ok()
}

/// Negates a big-endian number in two's complement.
fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}

/// Converts big-endian digits to another base, and pads them with zeros to `min_len`.
fn convert(digits: &[u8], from: u32, to: u32, min_len: usize) -> Vec<u8> {
    let mut converted = Vec::new();
    for digit in digits {
        let mut carry = u32::from(*digit);
        for place in &mut converted {
            carry += u32::from(*place) * from;
            *place = (carry % to).to_le_bytes()[0];
            carry /= to;
        }
        while carry > 0 {
            converted.push((carry % to).to_le_bytes()[0]);
            carry /= to;
        }
    }
    converted.resize(converted.len().max(min_len), 0);
    converted.reverse();
    converted
}

fn print_decimal(decimal: Decimal, bytes: &[u8]) -> Option<String> {
    if bytes.len() > MAX_DECIMAL_BYTES || decimal.scale > MAX_DIGITS {
        return None;
    }
    let (is_negative, mut size) = (*bytes.first()? >= 0x80, bytes.to_vec());
    if is_negative {
        negate(&mut size);
    }
    let scale = usize::try_from(decimal.scale).ok()?;
    let digits = convert(&size, 256, 10, scale + 1);
    let digits: String = digits.iter().map(|digit| char::from(b'0' + digit)).collect();
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let fits = digits.trim_start_matches('0').len() as u64 <= decimal.precision.min(MAX_DIGITS);
    fits.then(|| {
        [if is_negative { "-" } else { "" }, whole, if scale > 0 { "." } else { "" }, fraction].concat()
    })
}

/// Fails instead of rounding.
fn parse_decimal(kind: &Type, decimal: Decimal, text: &str) -> Option<Vec<u8>> {
    let Exact { is_negative, mut digits, exponent } = Exact::parse(text)?;
    let len = decimal.scale.checked_add_signed(exponent)?.checked_add(digits.len() as u64)?;
    let size = if let Type::Fixed { size, .. } = kind { usize::try_from(*size).ok()? } else { 1 };
    if len > decimal.precision.min(MAX_DIGITS) || size > MAX_DECIMAL_BYTES {
        return None;
    }
    digits.resize(len.try_into().ok()?, 0);
    let mut bytes = convert(&digits, 10, 256, size);
    if is_negative {
        negate(&mut bytes);
    }
    if (*bytes.first()? >= 0x80) != is_negative {
        bytes.insert(0, if is_negative { 0xff } else { 0 });
    }
    Some(bytes)
}
