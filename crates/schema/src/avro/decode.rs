//! Reads Avro's binary encoding, and prints it as JSON if asked to.

use std::fmt::Arguments;

use super::model::{Member, Parsed, Type, TypeId};
use crate::DataError;
use crate::data::{Budget, check_output, deeper};
use crate::json::tokens::{append, escape_controls, quote};

pub(crate) fn validate(schema: &Parsed, payload: &[u8]) -> Result<(), DataError> {
    decode(schema, payload, None)
}

pub(crate) fn to_json(schema: &Parsed, payload: &[u8]) -> Result<String, DataError> {
    let mut json = String::new();
    decode(schema, payload, Some(&mut json))?;
    escape_controls(json)
}

fn decode(schema: &Parsed, payload: &[u8], out: Option<&mut String>) -> Result<(), DataError> {
    let mut decoder = Decoder { schema, rest: payload, out, budget: Budget::new(payload.len()) };
    decoder.value(schema.root, 0)?;
    match decoder.rest.len() {
        0 => Ok(()),
        left => Err(DataError::new(format!(
            "the value ends after {} of {} bytes",
            payload.len() - left,
            payload.len()
        ))),
    }
}

struct Decoder<'a> {
    schema: &'a Parsed,
    rest: &'a [u8],
    out: Option<&'a mut String>,
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn print(&mut self, text: Arguments<'_>) {
        if let Some(out) = &mut self.out {
            append(out, text);
        }
    }

    fn quote(&mut self, before: &str, text: &str, after: &str) {
        if let Some(out) = &mut self.out {
            out.push_str(before);
            quote(out, text);
            out.push_str(after);
        }
    }

    fn take(&mut self, len: u64) -> Result<&'a [u8], DataError> {
        let parts = usize::try_from(len).ok().and_then(|len| self.rest.split_at_checked(len));
        let (taken, rest) =
            parts.ok_or_else(|| DataError::new(format!("{TRUNCATED}, which has a length of {len}")))?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DataError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(|| DataError::new(TRUNCATED))?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Reads a zigzag varint of at most `bits` bits.
    fn integer(&mut self, bits: u32) -> Result<i64, DataError> {
        let (mut value, mut shift) = (0_u64, 0);
        loop {
            let [byte] = self.array()?;
            if bits - shift < 7 && byte >> (bits - shift) != 0 {
                return Err(DataError::new(format!("the integer has more than {bits} bits")));
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
            shift += 7;
        }
    }

    fn length(&mut self) -> Result<u64, DataError> {
        let len = self.integer(64)?;
        len.try_into().map_err(|_| DataError::new(format!("the length {len} is negative")))
    }

    fn string(&mut self) -> Result<&'a str, DataError> {
        let len = self.length()?;
        str::from_utf8(self.take(len)?).map_err(|_| DataError::new("the string is not valid UTF-8"))
    }

    fn index(&mut self, count: usize, what: &str) -> Result<usize, DataError> {
        let index = self.integer(32)?;
        let valid = usize::try_from(index).ok().filter(|index| *index < count);
        valid.ok_or_else(|| {
            DataError::new(format!(
                "invalid {what} index {index}: it must be at least 0 and less than {count}"
            ))
        })
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), DataError> {
        // Nulls and empty records take no bytes, so the size of the payload does not limit their number.
        self.budget.spend(1)?;
        match self.schema.get(id) {
            Type::Record { members, .. } => self.record(members, deeper(depth)?),
            Type::Array(items) => self.blocks(*items, false, deeper(depth)?),
            Type::Map(values) => self.blocks(*values, true, deeper(depth)?),
            Type::Union(branches) => self.union(branches, depth),
            Type::Enum { order, .. } => {
                self.index(order.len(), "enum").map(|at| self.quote("", &order[at], ""))
            }
            Type::Fixed { size, .. } => self.bytes(id, *size),
            Type::Primitive(kind, _) => self.primitive(id, kind),
        }?;
        self.out.as_ref().map_or(Ok(()), |out| check_output(out.len()))
    }

    fn primitive(&mut self, id: TypeId, kind: &str) -> Result<(), DataError> {
        match kind {
            "string" => self.string().map(|text| self.quote("", text, ""))?,
            "int" | "long" => {
                let number = self.integer(if kind == "int" { 32 } else { 64 })?;
                match self.out.as_ref().and_then(|_| self.schema.times.get(&id)?.print(number)) {
                    Some(text) => self.quote("", &text, ""),
                    None => self.print(format_args!("{number}")),
                }
            }
            "boolean" => match self.array()? {
                [byte @ (0 | 1)] => self.print(format_args!("{}", byte == 1)),
                [byte] => return Err(DataError::new(format!("invalid boolean {byte}: it must be 0 or 1"))),
            },
            "float" => {
                let number = f32::from_le_bytes(self.array()?);
                self.float(number.into(), format_args!("{number:?}"));
            }
            "double" => {
                let number = f64::from_le_bytes(self.array()?);
                self.float(number, format_args!("{number:?}"));
            }
            "bytes" => self.length().and_then(|len| self.bytes(id, len))?,
            _ => self.print(format_args!("null")),
        }
        Ok(())
    }

    fn float(&mut self, number: f64, finite: Arguments<'_>) {
        match number {
            f64::INFINITY => self.quote("", "Infinity", ""),
            f64::NEG_INFINITY => self.quote("", "-Infinity", ""),
            _ if number.is_nan() => self.quote("", "NaN", ""),
            _ => self.print(finite),
        }
    }

    fn bytes(&mut self, id: TypeId, len: u64) -> Result<(), DataError> {
        let bytes = self.take(len)?;
        if let Some(out) = &mut self.out {
            quote(out, &super::bytes::print(self.schema.get(id), bytes));
        }
        Ok(())
    }

    fn record(&mut self, members: &'a [Member], depth: usize) -> Result<(), DataError> {
        self.print(format_args!("{{"));
        for (index, member) in members.iter().enumerate() {
            self.quote(if index > 0 { "," } else { "" }, &member.name, ":");
            self.value(member.value, depth).map_err(|error| error.in_field(&member.name))?;
        }
        self.print(format_args!("}}"));
        Ok(())
    }

    /// The number of items in the next block, and its size in bytes if the writer gave one.
    fn block_header(&mut self) -> Result<(u64, Option<u64>), DataError> {
        let count = self.integer(64)?;
        Ok((count.unsigned_abs(), if count < 0 { Some(self.length()?) } else { None }))
    }

    fn blocks(&mut self, items: TypeId, is_map: bool, depth: usize) -> Result<(), DataError> {
        self.print(format_args!("{}", if is_map { '{' } else { '[' }));
        let mut index = 0;
        while let (count @ 1.., size) = self.block_header()? {
            let before = self.rest.len();
            for _ in 0..count {
                self.print(format_args!("{}", if index > 0 { "," } else { "" }));
                if is_map {
                    let key = self.string()?;
                    self.quote("", key, ":");
                    self.value(items, depth).map_err(|error| error.in_field(key))?;
                } else {
                    self.value(items, depth).map_err(|error| error.in_item(index))?;
                }
                index += 1;
            }
            // A reader that skips this field relies on the size.
            let used = (before - self.rest.len()) as u64;
            if let Some(size) = size.filter(|size| *size != used) {
                return Err(DataError::new(format!(
                    "a block declares {size} bytes, but its items have {used}"
                )));
            }
        }
        self.print(format_args!("{}", if is_map { '}' } else { ']' }));
        Ok(())
    }

    fn union(&mut self, branches: &[TypeId], depth: usize) -> Result<(), DataError> {
        let id = branches[self.index(branches.len(), "union")?];
        if self.out.is_none() || !self.needs_wrapper(branches, id) {
            return self.value(id, depth);
        }
        self.quote("{", self.schema.get(id).label(), ":");
        self.value(id, depth)?;
        self.print(format_args!("}}"));
        Ok(())
    }

    /// An optional value is printed plain, unless it could be mistaken for a wrapper.
    fn needs_wrapper(&mut self, branches: &[TypeId], id: TypeId) -> bool {
        let schema = self.schema;
        let is_label = |key: &str| branches.iter().any(|branch| schema.get(*branch).has_label(key));
        match schema.get(id) {
            Type::Primitive("null", _) => false,
            _ if branches.iter().any(|other| *other != id && schema.get(*other).kind() != "null") => true,
            Type::Record { members, .. } => matches!(&members[..], [only] if is_label(&only.name)),
            Type::Map(_) => {
                let rest = self.rest;
                let is_ambiguous =
                    matches!(self.block_header(), Ok((1.., _))) && self.string().is_ok_and(is_label);
                self.rest = rest;
                is_ambiguous
            }
            _ => false,
        }
    }
}

const TRUNCATED: &str = "the record ends before the end of this value";
