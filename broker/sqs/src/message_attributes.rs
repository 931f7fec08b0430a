//! The attributes of a message: validation, selection and digest.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use md5::{Digest, Md5};
use serde_json::{Value, json};
use tidemill_broker_core::quoted;

use crate::{
    error::{Kind, Result, SqsError},
    limits::{MAX_ATTRIBUTES, is_xml_char, is_xml_text},
    params::Params,
    protocol::parse_embedded,
};

/// Characters of an attribute's name, and of its type.
const MAX_LABEL: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attribute {
    /// `String`, `Number` or `Binary`, optionally followed by a dot and a label.
    pub(crate) data_type: String,
    /// UTF-8 unless the type is binary.
    pub(crate) value: Bytes,
}

/// Attributes by name, in the order that the digest needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Attributes(pub(crate) BTreeMap<String, Attribute>);

impl Attributes {
    /// Reads the map `parameter`, whose names must satisfy `check_name`.
    pub(crate) fn parse(
        params: &mut Params,
        parameter: &str,
        check_name: fn(&str) -> Result<(), &'static str>,
    ) -> Result<Self> {
        Self::parse_up_to(params, parameter, check_name, MAX_ATTRIBUTES)
    }

    /// As [`Self::parse`], with another limit than that of SQS.
    pub(crate) fn parse_up_to(
        params: &mut Params,
        parameter: &str,
        check_name: fn(&str) -> Result<(), &'static str>,
        max: usize,
    ) -> Result<Self> {
        let entries = params.structure_map(parameter)?;
        if entries.len() > max {
            let reason = format_args!("A message can have at most {max} attributes");
            return Err(SqsError::invalid(parameter, format_args!("with {} entries", entries.len()), reason));
        }
        let parse = |(name, mut fields): (String, Params)| {
            check_name(&name).map_err(|reason| SqsError::invalid(parameter, quoted(&name), reason))?;
            let attribute = Attribute::parse(&name, &mut fields)?;
            Ok((name, attribute))
        };
        entries.into_iter().map(parse).collect::<Result<_>>().map(Self)
    }

    /// What the attributes add to the size of a message, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.0.iter().map(|(name, a)| name.len() + a.data_type.len() + a.value.len()).sum()
    }

    /// Keeps those that match one of a receiver's `patterns`: `All`, `*`, `.*`, `prefix.*` or a name.
    pub(crate) fn select(&mut self, patterns: &[String]) {
        self.0.retain(|name, _| {
            patterns.iter().any(|pattern| match pattern.strip_suffix(".*") {
                Some(prefix) => name.starts_with(prefix),
                None => pattern == "All" || pattern == "*" || pattern == name,
            })
        });
    }

    /// The digest that SDKs verify. There is none without attributes.
    pub(crate) fn md5(&self) -> Option<String> {
        fn add(digest: &mut Md5, bytes: &[u8]) {
            digest.update(u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
            digest.update(bytes);
        }
        let mut digest = Md5::new();
        for (name, attribute) in &self.0 {
            add(&mut digest, name.as_bytes());
            add(&mut digest, attribute.data_type.as_bytes());
            digest.update([if attribute.is_binary() { 2_u8 } else { 1 }]);
            add(&mut digest, &attribute.value);
        }
        (!self.0.is_empty()).then(|| hex::encode(digest.finalize()))
    }

    pub(crate) fn to_json(&self) -> Value {
        let entry = |a: &Attribute| {
            if a.is_binary() {
                json!({ "DataType": a.data_type, "BinaryValue": BASE64_STANDARD.encode(&a.value) })
            } else {
                json!({ "DataType": a.data_type, "StringValue": String::from_utf8_lossy(&a.value) })
            }
        };
        Value::Object(self.0.iter().map(|(name, attribute)| (name.clone(), entry(attribute))).collect())
    }
}

impl Attribute {
    fn parse(name: &str, fields: &mut Params) -> Result<Self> {
        let invalid = |why: &str| {
            SqsError::new(
                Kind::InvalidParameterValue,
                format!("The message attribute {} {why}.", quoted(name)),
            )
        };
        let data_type = fields.string("DataType")?.unwrap_or_default();
        let (text, binary) = (fields.string("StringValue")?, fields.string("BinaryValue")?);
        let value = match (base_type(&data_type), text, binary) {
            (None, ..) => {
                return Err(invalid(
                    "must have a DataType of String, Number or Binary, with an optional .label",
                ));
            }
            (Some("Binary"), None, Some(binary)) if !binary.is_empty() => {
                BASE64_STANDARD.decode(binary).map_err(|_| invalid("must have a BinaryValue in base64"))?
            }
            (Some("Binary"), ..) => {
                return Err(invalid("must have a non-empty BinaryValue and no StringValue"));
            }
            (_, Some(text), None) if data_type == "Number.Array" && !is_number(&text) => {
                let items = parse_embedded("MessageAttributes", &text)?.unwrap_or_default();
                if !items.as_array().is_some_and(|items| items.iter().all(Value::is_number)) {
                    return Err(invalid("must be a JSON array of numbers"));
                }
                text.into_bytes()
            }
            (Some("Number"), Some(text), None) if !is_number(&text) => {
                return Err(invalid("must be a number with at most 38 digits, between 10^-128 and 10^126"));
            }
            (_, Some(text), None) if !text.is_empty() => {
                check_characters(&text, &format!("message attribute {}", quoted(name)))?;
                text.into_bytes()
            }
            _ => return Err(invalid("must have a non-empty StringValue and no BinaryValue")),
        };
        Ok(Self { data_type, value: value.into() })
    }

    pub(crate) fn is_binary(&self) -> bool {
        self.data_type.starts_with("Binary")
    }
}

/// The type without its label, if `data_type` is valid.
pub(crate) fn base_type(data_type: &str) -> Option<&str> {
    let base = data_type.split('.').next()?;
    let valid = ["String", "Number", "Binary"].contains(&base)
        && data_type.len() <= MAX_LABEL
        && data_type.chars().all(is_xml_char);
    valid.then_some(base)
}

/// The rule for the names of users' attributes.
pub(crate) fn check_name(name: &str) -> Result<(), &'static str> {
    let is_part =
        |part: &str| !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
    if name.chars().count() > MAX_LABEL || !name.split('.').all(is_part) {
        return Err(
            "A name has 1 to 256 letters, digits, hyphens, underscores and single periods between them",
        );
    }
    match name.split_once('.') {
        Some((first, _)) if first.eq_ignore_ascii_case("aws") || first.eq_ignore_ascii_case("amazon") => {
            Err("Names that start with AWS. or Amazon. are reserved")
        }
        _ => Ok(()),
    }
}

/// Rejects the characters that SQS does not allow in `what`.
pub(crate) fn check_characters(text: &str, what: &str) -> Result<()> {
    if is_xml_text(text) {
        return Ok(());
    }
    let Some(c) = text.chars().find(|c| !is_xml_char(*c)) else { return Ok(()) };
    let message = format!(
        "Invalid character #x{:X} in the {what}. The allowed characters are #x9, #xA, #xD, #x20 to #xD7FF, \
         #xE000 to #xFFFD and #x10000 to #x10FFFF.",
        u32::from(c)
    );
    Err(SqsError::new(Kind::InvalidMessageContents, message))
}

fn is_number(text: &str) -> bool {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    let precision = digits.trim_matches('0').len();
    let in_range =
        |number: f64| (1e-128..=1e126).contains(&number.abs()) || (precision == 0 && number == 0.0);
    precision <= 38 && text.parse().is_ok_and(in_range)
}

/// The digest of a message body.
pub(crate) fn md5(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(attributes: &Value) -> Result<Attributes> {
        Attributes::parse(&mut Params::of(json!({ "A": attributes })), "A", check_name)
    }

    #[test]
    fn the_digest_covers_full_types_and_raw_bytes() {
        let attributes = parse(&json!({
            "b": { "DataType": "Binary", "BinaryValue": "AQI=" },
            "a": { "DataType": "Number.int", "StringValue": "7" },
        }));
        assert_eq!(attributes.unwrap().md5().unwrap(), "8fe280ddd9617be74b76c9a92a7ddb69");
        assert_eq!(Attributes::default().md5(), None);
        assert_eq!(md5(b"hello"), "5d41402abc4b2a76b9719d911017c592");
    }

    #[test]
    fn invalid_names_types_and_values_are_rejected() {
        for name in ["", ".a", "a.", "a..b", "a b", "aWs.x", "Amazon.x", "€", "a:b", &"x".repeat(257)] {
            assert!(check_name(name).is_err(), "{name}");
        }
        for name in ["AWSome.a-b_c", "größe", &"é".repeat(256)] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
        for (data_type, field, value) in [
            ("Strings", "StringValue", "x"),
            ("String", "StringValue", ""),
            ("String", "StringValue", "\u{0}"),
            ("String", "BinaryValue", "AQI="),
            ("Binary", "StringValue", "x"),
            ("Binary", "BinaryValue", "*"),
        ] {
            assert!(
                parse(&json!({ "a": { "DataType": data_type, field: value } })).is_err(),
                "{data_type} {value}"
            );
        }
    }

    #[test]
    fn numbers_are_decimal_and_bounded() {
        assert!(["0", "-0.0", "007", "1e126", "-1.5E-3", &"9".repeat(38)].into_iter().all(is_number));
        assert!(
            !["", "x", "NaN", "inf", "1e127", "1e-999", "0x1", &"9".repeat(39)].into_iter().any(is_number)
        );
    }
}
