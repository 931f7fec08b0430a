//! Validates Protobuf records, and converts them by the proto3 JSON mapping.
//!
//! All of it works on the wire format with [`Tables`]. Decoding into a dynamic message would allocate for every field,
//! and would leave the memory, and the nesting of `Any`, to the sender.

mod check;
mod decode;
mod encode;
mod framed;
mod scalar;
mod tables;
mod well_known;
mod wire;

pub(crate) use self::framed::{framed_to_json, validate_framed};
use self::tables::MessageType;
pub(super) use self::tables::Tables;
use crate::{DataError, Defaults, Integers, Message};

type Result<T> = std::result::Result<T, DataError>;

/// How many names an error suggests.
const LISTED_NAMES: usize = 10;

/// Reads and writes one type of message.
pub(crate) struct Codec<'a> {
    tables: &'a Tables,
    message: &'a MessageType,
}

impl<'a> Codec<'a> {
    pub(super) fn select(tables: &'a Tables, selector: &Message<'_>) -> Result<Self> {
        let missing = |which: String| {
            let own =
                tables.messages.iter().filter(|message| !message.indexes.is_empty() && !message.is_map_entry);
            let names = list(&mut own.map(|message| message.name.as_str()));
            DataError::new(format!("the schema has no message {which}; it has {names}"))
        };
        let message = match *selector {
            Message::First | Message::Name("") | Message::Indexes([]) => {
                tables.at(&[0]).ok_or_else(|| DataError::new("the schema declares no message"))
            }
            Message::Name(name) => tables.named(name).ok_or_else(|| missing(format!("`{name}`"))),
            Message::Indexes(indexes) => {
                tables.at(indexes).ok_or_else(|| missing(format!("at the indexes {indexes:?}")))
            }
        }?;
        Ok(Self { tables, message })
    }

    pub(crate) fn name(&self) -> &'a str {
        &self.message.name
    }

    pub(crate) fn indexes(&self) -> Result<&'a [u32]> {
        if self.message.indexes.is_empty() {
            let name = self.name();
            return Err(DataError::new(format!("`{name}` is imported; use the schema that declares it")));
        }
        Ok(&self.message.indexes)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<()> {
        check::message(self.tables, self.message, payload, 0)
    }

    pub(crate) fn decode(&self, payload: &[u8], defaults: Defaults) -> Result<String> {
        self.validate(payload)?;
        decode::to_json(self.tables, self.message, payload, defaults, Integers::Strings, true)
    }

    /// Prints a payload that this program has encoded itself, so its size is limited already.
    pub(crate) fn decode_own(&self, payload: &[u8], integers: Integers) -> Result<String> {
        self.validate(payload)?;
        decode::to_json(self.tables, self.message, payload, Defaults::Show, integers, false)
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>> {
        let payload = encode::from_json(self.tables, self.message, json)?;
        // This finds missing required fields.
        self.validate(&payload)?;
        Ok(payload)
    }
}

/// The first few names, for an error.
fn list(names: &mut dyn Iterator<Item = &str>) -> String {
    let mut shown: Vec<_> = names.take(LISTED_NAMES).collect();
    shown.extend(names.next().map(|_| "..."));
    if shown.is_empty() { "none".to_owned() } else { shown.join(", ") }
}
