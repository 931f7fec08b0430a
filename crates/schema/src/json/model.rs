//! A JSON schema as a graph of constraints, without the differences between drafts.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Number, Value};
use tidemill_pattern::Pattern;

use super::number::Exact;
use super::tokens::Kind;

/// An index into [`Parsed::nodes`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct NodeId(pub(super) usize);

/// The schema `true`.
pub(super) const ANYTHING: NodeId = NodeId(0);
/// The schema `false`.
pub(super) const NOTHING: NodeId = NodeId(1);
/// A missing `additionalProperties` or `items`. It differs from `true` only for the `unevaluated` keywords.
pub(super) const UNSPECIFIED: NodeId = NodeId(2);

/// A schema with those of its references.
pub(crate) struct Parsed {
    pub(super) nodes: Vec<Node>,
    /// Each regular expression, or why it cannot be checked.
    pub(super) patterns: Vec<Result<Pattern, String>>,
    pub(crate) ambiguous_patterns: Vec<String>,
    pub(super) root: NodeId,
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

    pub(crate) fn unsupported_pattern(&self) -> Option<&str> {
        self.patterns.iter().find_map(|pattern| pattern.as_ref().err()).map(String::as_str)
    }

    /// An estimate, in which a node's cost stands for its texts and children.
    pub(crate) fn memory_bytes(&self) -> usize {
        let nodes = self.nodes.iter().map(|node| match node.rule {
            Rule::Enum(..) | Rule::Required(_) | Rule::Properties { .. } => 384 + 96 * node.cost,
            _ => 64 * node.cost,
        });
        let patterns = self
            .patterns
            .iter()
            .map(|pattern| pattern.as_ref().map_or_else(String::len, Pattern::memory_bytes));
        let warnings: usize = self.ambiguous_patterns.iter().map(String::capacity).sum();
        let texts = self.canonical.capacity() + self.text.capacity() + warnings;
        texts + self.nodes.capacity() * size_of::<Node>() + nodes.chain(patterns).sum::<usize>()
    }

    pub(super) fn get(&self, id: NodeId) -> &Node {
        &self.nodes[id.0]
    }
}

/// A constraint, and the schemas that it applies.
pub(super) struct Node {
    pub(super) rule: Rule,
    pub(super) check: Check,
    pub(super) children: Vec<NodeId>,
    /// The steps that a comparison counts for reading it.
    pub(super) cost: usize,
}

impl Node {
    pub(super) fn new(rule: Rule, children: Vec<NodeId>) -> Self {
        let text = |text: &String| 1 + text.len() / 64;
        let cost = match &rule {
            Rule::Enum(_, texts) | Rule::Required(texts) => texts.iter().map(text).sum(),
            Rule::Properties { names, patterns } => names.keys().chain(patterns.keys()).map(text).sum(),
            Rule::Other { value, .. } => text(value),
            _ => 0,
        };
        Self { cost: 1 + cost + children.len(), rule, check: Check::Rule, children }
    }

    /// The schema for the remaining properties or items.
    pub(super) fn rest(&self) -> NodeId {
        self.children.last().copied().unwrap_or(ANYTHING)
    }

    /// The schema that this node certainly applies to a property.
    pub(super) fn property(&self, name: &str) -> Option<NodeId> {
        let Rule::Properties { names, patterns } = &self.rule else { return None };
        names
            .get(name)
            .map(|index| self.children[*index])
            .or_else(|| patterns.is_empty().then(|| self.rest()))
    }

    /// The schema that this node applies to an item of an array.
    pub(super) fn item(&self, index: usize) -> NodeId {
        self.children.get(index).copied().unwrap_or_else(|| self.rest())
    }
}

/// What validation needs to know in addition to the [`Rule`]. Comparisons ignore it.
pub(super) enum Check {
    /// Nothing more.
    Rule,
    /// `format`, which every value passes.
    Annotation,
    /// Draft 4's `type`, for which 1.0 is not an integer.
    PlainInteger,
    Factor(Exact),
    /// An index into [`Parsed::patterns`].
    Pattern(usize),
    PropertyPatterns(Vec<(usize, NodeId)>),
    PropertyNames,
    Dependency,
    UniqueItems,
    /// The least and the greatest number of matching items, and whether they count as evaluated.
    Contains(u64, Option<u64>, bool),
    /// A union of distinct constants, with their canonical texts.
    Constants(BTreeSet<String>),
    Not,
    If,
    Unevaluated,
    /// A schema that ends with an `unevaluated` keyword, which applies the other keywords itself.
    LastChild,
    /// Validation fails when it gets here.
    Unsupported(&'static str),
}

#[derive(PartialEq)]
pub(super) enum Rule {
    /// A schema object, `allOf` or `$ref`.
    AllOf,
    AnyOf,
    OneOf,
    Type(Types),
    /// `enum` or `const`: the canonical texts of the allowed values of one type.
    Enum(Types, BTreeSet<String>),
    Bound(Bound),
    MultipleOf(Number),
    Required(BTreeSet<String>),
    /// The maps hold indexes of children. The last child is `additionalProperties`.
    Properties {
        names: BTreeMap<String, usize>,
        patterns: BTreeMap<String, usize>,
    },
    /// One child for each position of a tuple, and a last one for the remaining items.
    Items,
    /// A keyword that is only compared for equality.
    Other {
        keyword: &'static str,
        applies_to: Types,
        value: String,
    },
}

impl Rule {
    /// Values of other types always pass.
    pub(super) fn applies_to(&self) -> Types {
        match self {
            Self::Bound(Bound { applies_to, .. }) | Self::Other { applies_to, .. } => *applies_to,
            Self::Enum(applies_to, _) => *applies_to,
            Self::MultipleOf(_) => Types::NUMBER,
            Self::Required(_) | Self::Properties { .. } => Types::OBJECT,
            Self::Items => Types::ARRAY,
            _ => Types::ALL,
        }
    }

    pub(super) fn is_union(&self) -> bool {
        matches!(self, Self::AnyOf | Self::OneOf)
    }
}

/// A limit on a number, or on the size of a string, array or object.
#[derive(PartialEq)]
pub(super) struct Bound {
    pub(super) keyword: &'static str,
    pub(super) applies_to: Types,
    pub(super) limit: Number,
    /// How the allowed values compare with the limit.
    pub(super) side: Ordering,
    pub(super) is_exclusive: bool,
}

impl Bound {
    /// Whether every value within `other` is within this bound.
    pub(super) fn contains(&self, other: &Self) -> bool {
        let order = match (other.limit.as_i128(), self.limit.as_i128()) {
            (Some(other), Some(own)) => Some(other.cmp(&own)),
            _ => other.limit.as_f64().partial_cmp(&self.limit.as_f64()),
        };
        (self.applies_to, self.side) == (other.applies_to, other.side)
            && (order == Some(self.side)
                || self.limit == other.limit && (other.is_exclusive || !self.is_exclusive))
    }
}

/// A set of JSON types. Integers and other numbers are separate members.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Types(u8);

impl Types {
    pub(super) const NONE: Self = Self(0);
    pub(super) const NULL: Self = Self(1);
    const BOOLEAN: Self = Self(2);
    pub(super) const INTEGER: Self = Self(4);
    pub(super) const NUMBER: Self = Self(4 | 8);
    pub(super) const STRING: Self = Self(16);
    pub(super) const ARRAY: Self = Self(32);
    pub(super) const OBJECT: Self = Self(64);
    pub(super) const ALL: Self = Self(127);
    /// In the order of the bits.
    const NAMES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

    pub(super) fn named(name: &str) -> Option<Self> {
        let bit = Self::NAMES.iter().position(|known| *known == name)?;
        Some(if name == "number" { Self::NUMBER } else { Self(1 << bit) })
    }

    pub(super) fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::NULL,
            Value::Bool(_) => Self::BOOLEAN,
            Value::Number(number) if number.is_f64() => Self::NUMBER,
            Value::Number(_) => Self::INTEGER,
            Value::String(_) => Self::STRING,
            Value::Array(_) => Self::ARRAY,
            Value::Object(_) => Self::OBJECT,
        }
    }

    pub(super) fn of_kind(kind: Kind) -> Self {
        match kind {
            Kind::Null => Self::NULL,
            Kind::Boolean => Self::BOOLEAN,
            Kind::Number => Self::NUMBER,
            Kind::String => Self::STRING,
            Kind::Array => Self::ARRAY,
            Kind::Object => Self::OBJECT,
        }
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        self.and(other) != Self::NONE
    }

    pub(super) fn members(self) -> impl Iterator<Item = (Self, &'static str)> {
        (0..7).map(|bit| Self(1 << bit)).zip(Self::NAMES).filter(move |(member, _)| self.overlaps(*member))
    }

    pub(super) fn names(self) -> String {
        self.members().map(|(_, name)| name).collect::<Vec<_>>().join(" or ")
    }
}
