//! The types of an Avro schema.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub(super) const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// An index into [`Parsed::types`]. A named type is stored once, however often it is used.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct TypeId(pub(super) usize);

/// A schema with the types of its references.
pub(crate) struct Parsed {
    pub(super) types: Vec<Type>,
    pub(super) root: TypeId,
    pub(super) canonical: String,
    pub(super) text: String,
}

impl Parsed {
    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn get(&self, id: TypeId) -> &Type {
        &self.types[id.0]
    }

    /// The branches of a union. Any other type is its own only branch.
    pub(super) fn branches<'a>(&'a self, id: &'a TypeId) -> &'a [TypeId] {
        match self.get(*id) {
            Type::Union(branches) => branches,
            _ => std::slice::from_ref(id),
        }
    }
}

pub(super) enum Type {
    Primitive(&'static str, Option<Decimal>),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record { name: Name, fields: BTreeMap<String, Field> },
    Enum { name: Name, symbols: BTreeSet<String>, has_default: bool },
    Fixed { name: Name, size: u64, decimal: Option<Decimal> },
}

impl Type {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Primitive(kind, _) => kind,
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed { .. } => "fixed",
        }
    }

    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Self::Record { name, .. } | Self::Enum { name, .. } | Self::Fixed { name, .. } => Some(name),
            _ => None,
        }
    }

    /// What distinguishes the branches of a union.
    pub(super) fn key(&self) -> (&'static str, Option<&str>) {
        (self.kind(), self.name().map(|name| name.full.as_str()))
    }

    pub(super) fn decimal(&self) -> Option<Decimal> {
        match self {
            Self::Primitive(_, decimal) | Self::Fixed { decimal, .. } => *decimal,
            _ => None,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => write!(f, "{} `{}`", self.kind(), name.full),
            None => f.write_str(self.kind()),
        }
    }
}

pub(super) struct Name {
    pub(super) full: String,
    /// Full names.
    pub(super) aliases: BTreeSet<String>,
}

/// Splits a full name into its namespace and its short name.
pub(super) fn split(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

pub(super) struct Field {
    pub(super) value: TypeId,
    pub(super) aliases: BTreeSet<String>,
    /// Whether it has a default of a JSON type that fits.
    pub(super) has_default: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Decimal {
    pub(super) precision: u64,
    pub(super) scale: u64,
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "decimal({}, {})", self.precision, self.scale)
    }
}
