//! Why a value fails a JSON schema. Unions discard most failures, so the message is built only at the end.

use std::cmp::Ordering::Greater;

use super::model::{Bound, Check, Node, Rule, Types};
use super::tokens::{Json, push_name};
use crate::DataError;
use crate::data::TOO_MUCH_WORK;

#[derive(Clone, Copy)]
pub(super) struct Failure<'a> {
    pub(super) value: Json<'a>,
    pub(super) reason: Reason<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Reason<'a> {
    Violates(&'a Node),
    Missing(&'a str),
    SeveralBranches,
    Unsupported(&'a str),
    TooMuchWork,
    TooDeep,
}

impl<'a> Reason<'a> {
    pub(super) fn at(self, value: Json<'a>) -> Failure<'a> {
        Failure { value, reason: self }
    }
}

impl Failure<'_> {
    /// Whether validation could not finish. `not` and unions must not turn that into a success.
    pub(super) fn is_fatal(&self) -> bool {
        matches!(self.reason, Reason::Unsupported(_) | Reason::TooMuchWork | Reason::TooDeep)
    }

    /// How far a branch of a union got with `value`. The best branch is probably the one that the writer meant.
    pub(super) fn progress(&self, value: Json<'_>) -> u8 {
        match self.reason {
            Reason::Violates(Node { rule: Rule::Type(_), .. }) if self.value.index == value.index => 0,
            Reason::Violates(Node { rule: Rule::Enum(..), .. } | Node { check: Check::Constants(_), .. }) => {
                1
            }
            _ => 2,
        }
    }

    pub(super) fn explain(self) -> DataError {
        let mut path = self.value.path();
        let problem = match self.reason {
            Reason::Violates(node) => violation(node, self.value),
            Reason::Missing(name) => {
                push_name(&mut path, name);
                "the required property is missing".into()
            }
            Reason::SeveralBranches => "the value matches more than one branch of `oneOf`".into(),
            Reason::Unsupported(what) => {
                format!("cannot check {what}: register a version of the schema without it")
            }
            Reason::TooMuchWork => TOO_MUCH_WORK.into(),
            Reason::TooDeep => "values and their schemas are nested too deeply".into(),
        };
        DataError::at(path, problem)
    }
}

fn violation(node: &Node, value: Json<'_>) -> String {
    match (&node.rule, &node.check) {
        (Rule::Type(Types::NONE), _) => "the schema allows no value here".into(),
        (Rule::Type(types), _) => {
            let names = types.names().replace("integer or number", "number");
            format!("expected {names}, found {}", value.kind().name())
        }
        (Rule::Enum(_, texts), _) | (_, Check::Constants(texts)) => {
            let shown: Vec<_> = texts.iter().take(10).map(|text| format!("{text:.80}")).collect();
            format!("expected one of {}{}", shown.join(", "), if texts.len() > 10 { ", ..." } else { "" })
        }
        (Rule::Bound(Bound { keyword, applies_to, limit, side, is_exclusive }), _) => {
            let relation = match (*side == Greater, is_exclusive) {
                (true, true) => "more than",
                (true, false) => "at least",
                (false, true) => "less than",
                (false, false) => "at most",
            };
            let size = if *applies_to == Types::NUMBER { "" } else { "a length of " };
            format!("expected {size}{relation} {limit} (`{keyword}`)")
        }
        (Rule::MultipleOf(factor), _) => format!("expected a multiple of {factor}"),
        (Rule::AnyOf, _) => "the value matches no branch of `anyOf`".into(),
        (Rule::OneOf, _) => "the value matches no branch of `oneOf`".into(),
        (Rule::Other { value, .. }, Check::Pattern(_)) => {
            format!("expected a match of the pattern `{value:.200}`")
        }
        (_, Check::Contains(min, None, _)) => format!("at least {min} of the items must match `contains`"),
        (_, Check::Contains(min, Some(max), _)) => {
            format!("{min} to {max} of the items must match `contains`")
        }
        (_, Check::UniqueItems) => "the item repeats an earlier one (`uniqueItems`)".into(),
        (_, Check::PropertyNames) => "the name does not match `propertyNames`".into(),
        (Rule::Other { keyword, .. }, _) => format!("the value is not allowed by `{keyword}`"),
        _ => "the schema has no such property (`additionalProperties`)".into(),
    }
}
