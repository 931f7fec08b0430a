//! Checks the keywords that apply no other schema.

use std::cmp::Ordering::Equal;
use std::collections::BTreeSet;

use tidemill_pattern::Scratch;

use super::evaluate::Outcome;
use super::failure::Reason;
use super::model::{Bound, Check, Node, Parsed, Rule, Types};
use super::number::{self, Exact};
use super::tokens::{Json, Kind, append, quote};
use crate::data::Budget;

pub(super) struct Assertions<'a> {
    schema: &'a Parsed,
    budget: Budget,
    scratch: Scratch,
    /// Values in the spelling that all equal values share.
    canonical: String,
}

impl<'a> Assertions<'a> {
    pub(super) fn new(schema: &'a Parsed, budget: Budget) -> Self {
        Self { schema, budget, scratch: Scratch::default(), canonical: String::new() }
    }

    pub(super) fn spend(&mut self, steps: usize, value: Json<'a>) -> Outcome<'a> {
        self.budget.spend(steps).map_err(|_| Reason::TooMuchWork.at(value))
    }

    /// The node must apply to the value's type.
    pub(super) fn check(&mut self, node: &'a Node, value: Json<'a>) -> Outcome<'a> {
        if value.kind() == Kind::Number {
            self.spend(1 + value.len() / 2, value)?;
        }
        let is_valid = match (&node.rule, &node.check) {
            (Rule::Type(types), check) => has_type(value, *types, check),
            (Rule::Enum(types, _), _) if !types.overlaps(exact_type(value)) => true,
            (Rule::Enum(_, allowed), _) | (_, Check::Constants(allowed)) => {
                self.canonical.clear();
                self.write(value, true)?;
                allowed.contains(&self.canonical)
            }
            (Rule::Bound(bound), _) => self.is_within(bound, value)?,
            (_, Check::Factor(factor)) => {
                self.spend(16, value)?;
                Exact::parse(value.text()).is_some_and(|number| number.is_multiple_of(factor))
            }
            (Rule::Required(names), _) => return self.required(names, value),
            (_, Check::Pattern(pattern)) => self.is_match(*pattern, value)?,
            (_, Check::UniqueItems) => return self.unique(node, value),
            (_, Check::Annotation) => true,
            _ => return Err(Reason::Unsupported("one of the schema's keywords").at(value)),
        };
        if is_valid { Ok(()) } else { Err(Reason::Violates(node).at(value)) }
    }

    pub(super) fn is_match(&mut self, pattern: usize, value: Json<'a>) -> Outcome<'a, bool> {
        let pattern =
            self.schema.patterns[pattern].as_ref().map_err(|why| Reason::Unsupported(why).at(value))?;
        let found = pattern.matches(value.text(), self.budget.steps_left(), &mut self.scratch);
        found.map_err(|_| Reason::TooMuchWork.at(value))
    }

    fn is_within(&mut self, bound: &Bound, value: Json<'a>) -> Outcome<'a, bool> {
        let size = |size: usize| bound.limit.as_u64().map(|limit| (size as u64).cmp(&limit));
        let order = match value.kind() {
            Kind::Number => number::compare(value.text(), &bound.limit),
            Kind::String => {
                self.spend(value.len() / 16, value)?;
                size(value.text().chars().count())
            }
            _ => size(value.len()),
        };
        Ok(order == Some(bound.side) || order == Some(Equal) && !bound.is_exclusive)
    }

    fn required(&mut self, names: &'a BTreeSet<String>, object: Json<'a>) -> Outcome<'a> {
        let members = self.sorted(object)?;
        // This stops at the first missing name, so it looks at no more names than there are members.
        match names.iter().find(|name| members.binary_search_by_key(&name.as_str(), |(key, _)| key).is_err())
        {
            Some(name) => Err(Reason::Missing(name).at(object)),
            None => Ok(()),
        }
    }

    fn sorted(&mut self, object: Json<'a>) -> Outcome<'a, Vec<(&'a str, Json<'a>)>> {
        let mut members = Vec::with_capacity(object.len());
        members.extend(object.children().map(|value| (value.key().text(), value)));
        let bytes = members.iter().map(|(key, _)| key.len()).sum();
        self.spend(sorting_steps(members.len(), bytes), object)?;
        members.sort_unstable_by_key(|(key, _)| *key);
        Ok(members)
    }

    fn unique(&mut self, node: &'a Node, array: Json<'a>) -> Outcome<'a> {
        if array.len() < 2 {
            return Ok(());
        }
        self.canonical.clear();
        let mut ranges = Vec::with_capacity(array.len());
        for item in array.children() {
            let start = self.canonical.len();
            self.write(item, false)?;
            ranges.push((start, self.canonical.len(), item.index));
        }
        self.spend(sorting_steps(ranges.len(), self.canonical.len()), array)?;
        let text = |&(start, end, _): &(usize, usize, u32)| &self.canonical.as_bytes()[start..end];
        ranges.sort_unstable_by_key(|range| (text(range), range.2));
        let repeated =
            ranges.windows(2).filter(|pair| text(&pair[0]) == text(&pair[1])).map(|pair| pair[1].2).min();
        match repeated.and_then(|index| array.children().find(|item| item.index == index)) {
            Some(item) => Err(Reason::Violates(node).at(item)),
            None => Ok(()),
        }
    }

    /// Appends the canonical spelling. Numbers are rounded for a comparison with those of the schema.
    fn write(&mut self, value: Json<'a>, is_rounded: bool) -> Outcome<'a> {
        self.spend(1 + value.len() / 8, value)?;
        match value.kind() {
            Kind::Null | Kind::Boolean => self.canonical.push_str(value.text()),
            Kind::String => quote(&mut self.canonical, value.text()),
            Kind::Number => {
                self.spend(4, value)?;
                write_number(&mut self.canonical, value.text(), is_rounded);
            }
            Kind::Array => {
                self.canonical.push('[');
                for (index, item) in value.children().enumerate() {
                    self.canonical.push_str(if index > 0 { "," } else { "" });
                    self.write(item, is_rounded)?;
                }
                self.canonical.push(']');
            }
            Kind::Object => {
                self.canonical.push('{');
                for (index, (_, member)) in self.sorted(value)?.into_iter().enumerate() {
                    self.canonical.push_str(if index > 0 { "," } else { "" });
                    self.write(member.key(), is_rounded)?;
                    self.canonical.push(':');
                    self.write(member, is_rounded)?;
                }
                self.canonical.push('}');
            }
        }
        Ok(())
    }
}

fn write_number(out: &mut String, text: &str, is_rounded: bool) {
    if is_rounded && let Some(number) = number::rounded(text) {
        append(out, format_args!("{number}"));
    } else if let Some(Exact { is_negative, digits, exponent }) = Exact::parse(text) {
        out.push(if is_negative { '-' } else { '+' });
        out.extend(digits.iter().map(|digit| char::from(b'0' + digit)));
        append(out, format_args!("e{exponent}"));
    } else {
        out.push_str(text);
    }
}

fn sorting_steps(count: usize, bytes: usize) -> usize {
    (count + bytes / 64) * (count + 2).ilog2() as usize
}

fn has_type(value: Json<'_>, types: Types, check: &Check) -> bool {
    match types.and(Types::of_kind(value.kind())) {
        Types::INTEGER if matches!(check, Check::PlainInteger) => number::is_plain(value.text()),
        Types::INTEGER => exact_type(value) == Types::INTEGER,
        common => common != Types::NONE,
    }
}

/// The type of a value, with integers apart from other numbers.
fn exact_type(value: Json<'_>) -> Types {
    let is_whole =
        |text| number::is_plain(text) || Exact::parse(text).is_some_and(|number| number.exponent >= 0);
    match value.kind() {
        Kind::Number if is_whole(value.text()) => Types::INTEGER,
        kind => Types::of_kind(kind).without(Types::INTEGER),
    }
}
