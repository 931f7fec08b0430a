//! A JSON tree for encoders. Unlike `serde_json::Value`, it neither rounds numbers nor hides repeated keys.

use crate::data::{DataError, read_json};

pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    String(String),
    Array(Vec<Self>),
    Object(Vec<(String, Self)>),
}

impl<'a> Json<'a> {
    pub(crate) fn parse(mut text: &'a str) -> Result<Self, DataError> {
        // This checks the syntax, the depth and the size, so what follows only has to split the text.
        read_json(text.as_bytes())?;
        Self::next(&mut text).ok_or_else(|| DataError::new("invalid JSON"))
    }

    /// Takes the next value. At a closing bracket, it takes that and returns nothing.
    fn next(text: &mut &'a str) -> Option<Self> {
        let start = text.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        let mut is_escaped = false;
        let length = match start.bytes().next()? {
            b'[' | b']' | b'{' | b'}' => 1,
            b'"' => {
                2 + start.bytes().skip(1).position(|byte| {
                    let is_end = byte == b'"' && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                    is_end
                })?
            }
            _ => start.find([' ', '\t', '\r', '\n', ',', ']', '}']).unwrap_or(start.len()),
        };
        let (token, rest) = start.split_at_checked(length)?;
        *text = rest;
        Some(match token {
            "]" | "}" => return None,
            "[" => Self::Array(std::iter::from_fn(|| Self::next(text)).collect()),
            "{" => {
                let mut members = Vec::new();
                while let Some(Self::String(key)) = Self::next(text) {
                    members.push((key, Self::next(text)?));
                }
                Self::Object(members)
            }
            "null" => Self::Null,
            "true" | "false" => Self::Bool(token == "true"),
            _ if token.starts_with('"') => Self::String(serde_json::from_str(token).ok()?),
            _ => Self::Number(token),
        })
    }

    /// The error for finding this value instead of `expected`.
    pub(crate) fn instead_of(&self, expected: &str) -> DataError {
        let found = match self {
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Number(text) => (*text).to_owned(),
            Self::String(text) if text.len() <= 64 => format!("{text:?}"),
            Self::String(text) => format!("a string of {} bytes", text.len()),
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
        };
        DataError::new(format!("expected {expected}, found {found}"))
    }
}
