//! Decides whether one rule of the reader follows from the writer's rules.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Number;

use super::compare::{Check, Values};
use super::model::{ANYTHING, NOTHING, Node, NodeId, Rule, Types, UNSPECIFIED};

type Indexes = BTreeMap<String, usize>;

impl Check<'_> {
    pub(super) fn follows(&mut self, read: &Node, values: &Values) -> bool {
        let writer = self.writer;
        let mut written = values.nodes(writer).map(|node| &node.rule);
        match &read.rule {
            Rule::AllOf => self.each(&read.children, |check, child| check.accepts(*child, values)),
            Rule::AnyOf | Rule::OneOf => self.union_accepts(read, values),
            Rule::Type(allowed) => {
                let lost = values.types.without(*allowed);
                lost == Types::NONE || self.not_allowed(&format!("the type {}", lost.names()))
            }
            Rule::Enum(member, allowed) => match values.listed(writer, *member) {
                Some(listed) => self.each(listed.difference(allowed), |check, lost| {
                    check.not_allowed(&format!("the value {lost}"))
                }),
                None => self.not_allowed("a value outside the `enum` or `const`"),
            },
            Rule::Bound(bound) => {
                written.any(|rule| matches!(rule, Rule::Bound(other) if bound.contains(other)))
                    || self.tighter(bound.keyword, &bound.limit)
            }
            Rule::MultipleOf(factor) => {
                let remainder = |other: &Number| other.as_u64()?.checked_rem(factor.as_u64()?);
                written.any(|rule| matches!(rule, Rule::MultipleOf(other) if remainder(other) == Some(0)))
                    || self.tighter("multipleOf", factor)
            }
            Rule::Required(names) => {
                let present = values.required(writer);
                self.each(names.iter().filter(|name| !present.contains(name)), |check, name| {
                    let backward = ["became required", "remove it from `required`"];
                    let forward = ["is no longer required", "keep it in `required`"];
                    check.at(&format!(".{name}"), |check| check.reject("the property", backward, forward))
                })
            }
            Rule::Properties { names, patterns } => {
                self.named_properties(read, names, values) & self.other_properties(read, patterns, values)
            }
            Rule::Items => self.items(read, values),
            Rule::Other { keyword: "if", .. } => self.changed("`if`, `then` or `else`"),
            Rule::Other { keyword, .. } if keyword.starts_with("unevaluated") => {
                self.changed(&format!("a schema with `{keyword}`"))
            }
            Rule::Other { keyword, .. } => self.changed(&format!("`{keyword}`")),
        }
    }

    pub(super) fn not_allowed(&mut self, subject: &str) -> bool {
        let forward = ["was not allowed before", "do not allow it, or use a new property"];
        self.reject(subject, ["is no longer allowed", "keep allowing it"], forward)
    }

    fn tighter(&mut self, keyword: &str, limit: &Number) -> bool {
        let backward = ["is new or stricter than before", "remove it, or keep the earlier value"];
        self.reject(&format!("`{keyword}: {limit}`"), backward, ["was removed or relaxed", "keep it"])
    }

    fn changed(&mut self, subject: &str) -> bool {
        let fix = "undo the change, or use a new property";
        self.reject(subject, ["was added or changed", fix], ["was removed or changed", fix])
    }

    fn named_properties(&mut self, read: &Node, names: &Indexes, values: &Values) -> bool {
        let mut declared = BTreeSet::new();
        for node in values.nodes(self.writer) {
            if let Rule::Properties { names, .. } = &node.rule {
                declared.extend(names.keys());
            }
        }
        let all: BTreeSet<_> = names.keys().chain(declared.iter().copied()).collect();
        self.each(all, |check, name| {
            let schema = names.get(name).map_or(read.rest(), |index| read.children[*index]);
            let written = values.property(check.writer, name);
            check.spend(values.rules.len())
                && check.at(&format!(".{name}"), |check| {
                    check.property(schema, &written, declared.contains(name))
                })
        })
    }

    fn property(&mut self, read: NodeId, written: &[NodeId], is_declared: bool) -> bool {
        let (backward, forward) = if read == NOTHING {
            (
                ["was removed from a closed object", "keep it, or remove `additionalProperties: false`"],
                [
                    "was added to an object with `additionalProperties: false`",
                    "remove it, or use BACKWARD compatibility",
                ],
            )
        } else if !is_declared && written.iter().all(|id| [ANYTHING, UNSPECIFIED].contains(id)) {
            (
                [
                    "was added to an open object, so earlier records may hold any value under its name",
                    "set `additionalProperties: false` from the first version on, or use FORWARD compatibility",
                ],
                [
                    "was removed from an open object, so new records may hold any value under its name",
                    "keep it, or set `additionalProperties: false`",
                ],
            )
        } else {
            return self.accepts_all_of(read, written);
        };
        self.quietly(|check| check.accepts_all_of(read, written))
            || self.reject("the property", backward, forward)
    }

    /// Checks the properties that neither schema names. Patterns are not evaluated, so any name may match one.
    fn other_properties(&mut self, read: &Node, patterns: &Indexes, values: &Values) -> bool {
        let (mut by_pattern, mut rest) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for node in values.nodes(self.writer) {
            if let Rule::Properties { patterns, .. } = &node.rule {
                rest.push(node.rest());
                for (pattern, index) in patterns {
                    by_pattern.entry(pattern).or_default().push(node.children[*index]);
                }
            }
        }
        let all: BTreeSet<_> = patterns.keys().chain(by_pattern.keys().copied()).collect();
        let patterns_hold = self.each(all, |check, pattern| {
            let schema = patterns.get(pattern).map_or(read.rest(), |index| read.children[*index]);
            let written = by_pattern.get(pattern).map_or(&[][..], Vec::as_slice);
            check.quietly(|check| check.accepts_all_of(schema, written))
                || check.changed(&format!("`{pattern}` in `patternProperties`"))
        });
        let rest_holds = if read.rest() == NOTHING {
            self.quietly(|check| check.accepts_all_of(NOTHING, &rest)) || {
                let backward =
                    ["was added", "remove it, or register this version with the compatibility NONE"];
                self.reject("`additionalProperties: false`", backward, ["was removed", "keep it"])
            }
        } else {
            self.at(".*", |check| check.accepts_all_of(read.rest(), &rest))
        };
        patterns_hold && rest_holds
    }

    fn items(&mut self, read: &Node, values: &Values) -> bool {
        let lists: Vec<_> = values.nodes(self.writer).filter(|node| node.rule == Rule::Items).collect();
        let positions = lists.iter().map(|node| node.children.len()).fold(read.children.len(), usize::max);
        self.each(0..positions, |check, index| {
            let written: Vec<_> = lists.iter().map(|node| node.item(index)).collect();
            let segment = if index + 1 == positions { "[*]" } else { &format!("[{index}]") };
            check.spend(lists.len())
                && check.at(segment, |check| check.accepts_all_of(read.item(index), &written))
        })
    }
}
