//! Writes JSON in Avro's binary encoding.

use std::collections::BTreeMap;

use super::bytes;
use super::decode::validate;
use super::model::{Field, Member, Parsed, Type, TypeId};
use crate::DataError;
use crate::data::{Budget, TOO_MUCH_WORK};
use crate::json::number::Exact;
use crate::json::tokens::{Json, Kind, Tokens, push_name};
use crate::limits::{MAX_OUTPUT_BYTES, MAX_RECORD_DEPTH};

/// Added to the size of the input, to pay for defaults.
const FREE_BYTES: usize = 16_384;

pub(crate) fn from_json(schema: &Parsed, json: &str) -> Result<Vec<u8>, DataError> {
    let document = Tokens::read(json)?;
    let mut encoder =
        Encoder { schema, out: Vec::new(), budget: Budget::new(json.len() + FREE_BYTES), in_default: false };
    encoder.value(schema.root, document.root(), 0).map_err(|failure| failure.explain(schema))?;
    // The record can be much smaller than its JSON, and has a work limit of its own.
    validate(schema, &encoder.out)?;
    Ok(encoder.out)
}

/// Unions discard most failures, so the message is built only at the end.
struct Failure<'s, 'j>(Json<'j>, Reason<'s>);

#[derive(Clone, Copy)]
enum Reason<'s> {
    Expected(TypeId),
    Missing(&'s str),
    InvalidDefault(&'s str),
    UnknownField,
    RepeatedField,
    TooDeep,
    TooLarge,
    TooMuchWork,
}

impl Failure<'_, '_> {
    fn is_fatal(&self) -> bool {
        matches!(self.1, Reason::TooDeep | Reason::TooLarge | Reason::TooMuchWork)
    }

    fn explain(self, schema: &Parsed) -> DataError {
        let Self(value, reason) = self;
        let mut path = value.path();
        if let Reason::Missing(name) | Reason::InvalidDefault(name) = reason {
            push_name(&mut path, name);
        }
        let problem = match reason {
            Reason::Expected(id) => {
                let found = match value.kind() {
                    Kind::Number => format!("{:.60}", value.text()),
                    Kind::String => format!("\"{:.60}\"", value.text()),
                    kind => kind.name().into(),
                };
                format!("expected {}, found {found}", expectation(schema, id))
            }
            Reason::Missing(_) => "the field is missing and has no default".into(),
            Reason::InvalidDefault(_) => "the field is missing, and its default does not fit its type".into(),
            Reason::UnknownField => "the schema has no such field".into(),
            Reason::RepeatedField => "the field appears twice".into(),
            Reason::TooDeep => format!("values are nested more than {MAX_RECORD_DEPTH} levels deep"),
            Reason::TooLarge => format!("the encoded record has more than {MAX_OUTPUT_BYTES} bytes"),
            Reason::TooMuchWork => TOO_MUCH_WORK.into(),
        };
        DataError::at(path, problem)
    }
}

fn expectation(schema: &Parsed, id: TypeId) -> String {
    let list = |mut names: Vec<String>, separator| {
        if let Some(extra) = names.get_mut(10) {
            *extra = "...".into();
        }
        if names.is_empty() { "nothing".into() } else { names.join(separator) }
    };
    match (schema.get(id), schema.times.get(&id)) {
        (kind, Some(time)) => format!("{kind} or a string such as \"{}\"", time.print(0).unwrap_or_default()),
        (Type::Union(all), _) => {
            list(all.iter().take(11).map(|id| expectation(schema, *id)).collect(), " or ")
        }
        (Type::Enum { order, .. }, _) => {
            format!("one of {}", list(order.iter().take(11).cloned().collect(), ", "))
        }
        (kind @ (Type::Fixed { .. } | Type::Primitive("bytes", _)), _) => bytes::expectation(kind),
        (kind, _) => kind.to_string(),
    }
}

type Outcome<'s, 'j> = Result<(), Failure<'s, 'j>>;

struct Encoder<'s> {
    schema: &'s Parsed,
    out: Vec<u8>,
    budget: Budget,
    /// A default has no wrapped unions, and spells a logical type as its underlying type.
    in_default: bool,
}

impl<'s> Encoder<'s> {
    fn spend<'j>(&mut self, steps: usize, value: Json<'j>) -> Outcome<'s, 'j> {
        self.budget.spend(steps).map_err(|_| Failure(value, Reason::TooMuchWork))
    }

    fn integer(&mut self, number: i64) {
        let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
        while rest >= 0x80 {
            self.out.push(rest.to_le_bytes()[0] | 0x80);
            rest >>= 7;
        }
        self.out.push(rest.to_le_bytes()[0]);
    }

    fn count(&mut self, count: usize) {
        self.integer(count as i64);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }

    fn value<'j>(&mut self, id: TypeId, value: Json<'j>, depth: usize) -> Outcome<'s, 'j> {
        self.spend(4 + value.text().len() / 4, value)?;
        match (self.schema.get(id), value.kind()) {
            (Type::Union(branches), _) => self.union(id, branches, value, depth),
            (_, Kind::Array | Kind::Object) if depth == MAX_RECORD_DEPTH => {
                Err(Failure(value, Reason::TooDeep))
            }
            (Type::Record { fields, members, .. }, Kind::Object) => {
                self.record(fields, members, value, depth + 1)
            }
            (Type::Array(items), Kind::Array) | (Type::Map(items), Kind::Object) => {
                self.block(*items, value, depth + 1)
            }
            _ => {
                let start = self.out.len();
                self.scalar(id, value).ok_or(Failure(value, Reason::Expected(id)))?;
                self.spend((self.out.len() - start) / 4, value)
            }
        }?;
        if self.out.len() > MAX_OUTPUT_BYTES { Err(Failure(value, Reason::TooLarge)) } else { Ok(()) }
    }

    fn scalar(&mut self, id: TypeId, value: Json<'_>) -> Option<()> {
        let (expected, text) = (self.schema.get(id), value.text());
        let is_special = matches!(text, "NaN" | "Infinity" | "-Infinity");
        let is_float = value.kind() == Kind::Number || is_special || self.in_default;
        match (expected, value.kind()) {
            (Type::Primitive("null", _), Kind::Null) => {}
            (Type::Primitive("boolean", _), Kind::Boolean) => self.out.push(u8::from(text == "true")),
            (Type::Primitive("string", _), Kind::String) => self.bytes(text.as_bytes()),
            (Type::Primitive(name @ ("int" | "long"), _), kind) => {
                let number = match kind {
                    Kind::Number => Exact::parse(text)?.integer()?,
                    _ => self.schema.times.get(&id)?.parse(text)?,
                };
                self.integer(if *name == "int" {
                    i32::try_from(number).ok()?.into()
                } else {
                    number.try_into().ok()?
                });
            }
            (Type::Primitive("float", _), _) if is_float => {
                self.out
                    .extend(text.parse::<f32>().ok().filter(|x| x.is_finite() || is_special)?.to_le_bytes());
            }
            (Type::Primitive("double", _), _) if is_float => {
                self.out
                    .extend(text.parse::<f64>().ok().filter(|x| x.is_finite() || is_special)?.to_le_bytes());
            }
            (Type::Primitive("bytes", _), _) => self.bytes(&bytes::parse(expected, value, self.in_default)?),
            (Type::Fixed { size, .. }, _) => {
                let bytes = bytes::parse(expected, value, self.in_default);
                self.out.extend(bytes.filter(|bytes| bytes.len() as u64 == *size)?);
            }
            (Type::Enum { symbols, .. }, Kind::String) => self.count(*symbols.get(text)?),
            _ => return None,
        }
        Some(())
    }

    fn block<'j>(&mut self, items: TypeId, container: Json<'j>, depth: usize) -> Outcome<'s, 'j> {
        if container.len() > 0 {
            self.count(container.len());
        }
        for item in container.children() {
            if container.kind() == Kind::Object {
                self.spend(item.key().len() / 4, item)?;
                self.bytes(item.key().text().as_bytes());
            }
            self.value(items, item, depth)?;
        }
        self.count(0);
        Ok(())
    }

    fn record<'j>(
        &mut self,
        fields: &BTreeMap<String, Field>,
        members: &'s [Member],
        object: Json<'j>,
        depth: usize,
    ) -> Outcome<'s, 'j> {
        let mut given = BTreeMap::new();
        for value in object.children() {
            self.spend(4 + value.key().len() / 4, value)?;
            if !fields.contains_key(value.key().text()) && !self.in_default {
                return Err(Failure(value, Reason::UnknownField));
            }
            if given.insert(value.key().text(), value).is_some() {
                return Err(Failure(value, Reason::RepeatedField));
            }
        }
        for member in members {
            match given.get(member.name.as_str()) {
                Some(value) => self.value(member.value, *value, depth)?,
                None => self.default(member, depth).map_err(|reason| Failure(object, reason))?,
            }
        }
        Ok(())
    }

    fn default(&mut self, member: &'s Member, depth: usize) -> Result<(), Reason<'s>> {
        let text = member.default.as_ref().ok_or(Reason::Missing(&member.name))?;
        self.budget.spend(text.len()).map_err(|_| Reason::TooMuchWork)?;
        let invalid = Reason::InvalidDefault(&member.name);
        let document = Tokens::read(text).map_err(|_| invalid)?;
        let outer = std::mem::replace(&mut self.in_default, true);
        let outcome = self.value(member.value, document.root(), depth);
        self.in_default = outer;
        outcome.map_err(|failure| if failure.is_fatal() { failure.1 } else { invalid })
    }

    /// Takes the branch that a wrapper names, or else the first one that fits the plain value.
    fn union<'j>(
        &mut self,
        id: TypeId,
        branches: &[TypeId],
        value: Json<'j>,
        depth: usize,
    ) -> Outcome<'s, 'j> {
        self.spend(branches.len() / 4, value)?;
        let is_wrapper = value.kind() == Kind::Object && value.len() == 1 && !self.in_default;
        let wrapped = value.children().next().filter(|_| is_wrapper);
        let (start, mut best) = (self.out.len(), Failure(value, Reason::Expected(id)));
        let rank = |Failure(at, reason): &Failure<'_, '_>| match reason {
            Reason::Expected(_) if at.index == value.index => 0,
            Reason::UnknownField => 1,
            _ => 2,
        };
        for attempt in [Attempt::FullName, Attempt::ShortName, Attempt::Plain, Attempt::Float] {
            for (index, branch) in branches.iter().enumerate() {
                let kind = self.schema.get(*branch);
                let is_lossy = kind.kind() == "float" && !self.in_default;
                let content = match (attempt, wrapped.map(|inner| (inner.key().text(), inner))) {
                    (Attempt::FullName, Some((key, inner))) if kind.label() == key => inner,
                    (Attempt::ShortName, Some((key, inner)))
                        if kind.label() != key && kind.has_label(key) =>
                    {
                        inner
                    }
                    (Attempt::Plain, _) if !is_lossy => value,
                    (Attempt::Float, _) if is_lossy => value,
                    _ => continue,
                };
                self.count(index);
                match self.value(*branch, content, depth) {
                    Err(failure) if !failure.is_fatal() => {
                        if rank(&failure) > rank(&best) {
                            best = failure;
                        }
                    }
                    outcome => return outcome,
                }
                self.out.truncate(start);
            }
        }
        Err(best)
    }
}

/// The ways to choose a branch of a union. `float` is last, because it loses digits.
#[derive(Clone, Copy)]
enum Attempt {
    FullName,
    ShortName,
    Plain,
    Float,
}
