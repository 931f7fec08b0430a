//! Compares `anyOf` and `oneOf`.

use super::compare::{Check, Values};
use super::model::{Node, NodeId, Rule, Types};

/// How many levels of properties and unions are searched for something that tells two schemas apart.
const DISCRIMINATOR_DEPTH: usize = 3;

impl Check<'_> {
    /// Splits the writer's values by the branches of one of its unions.
    pub(super) fn accepts_each_branch(&mut self, read: NodeId, values: &Values, union: NodeId) -> bool {
        let writer = self.writer;
        self.each(writer.get(union).children.iter().enumerate(), |check, (index, branch)| {
            let mut case = check.values(writer, &[&values.rules[..], &[*branch]].concat());
            case.types = case.types.and(values.types);
            case.choices = [&values.choices[..], &[(union, index)]].concat();
            case.rules.retain(|id| case.choices.iter().all(|(split, _)| split != id));
            check.accepts(read, &case)
        })
    }

    /// Whether the reader's union accepts the values. Each type may take another branch.
    pub(super) fn union_accepts(&mut self, union: &Node, values: &Values) -> bool {
        self.each(values.types.members(), |check, (types, name)| {
            let values = &Values { types, ..values.clone() };
            let mut candidates = union.children.clone();
            candidates.retain(|branch| !check.is_disjoint(*branch, values, DISCRIMINATOR_DEPTH));
            if candidates.len() > 1 {
                candidates.retain(|branch| !check.is_excluded(*branch, values));
            }
            match candidates[..] {
                [only] => check.accepts(only, values),
                _ if !check
                    .quietly(|check| candidates.iter().any(|branch| check.accepts(*branch, values))) =>
                {
                    check.not_allowed(&format!("an alternative of the type {name}"))
                }
                _ if union.rule == Rule::AnyOf => true,
                _ => {
                    let fix = "use `anyOf`, or give each branch a required property with its own `const`";
                    let backward = ["may now match several branches of `oneOf`", fix];
                    let forward = ["may match several branches of the earlier `oneOf`", "keep its branches"];
                    check.reject(&format!("a value of the type {name}"), backward, forward)
                }
            }
        })
    }

    /// Whether `read` equals a branch that the values did not take in a `oneOf` of the writer.
    fn is_excluded(&mut self, read: NodeId, values: &Values) -> bool {
        let writer = self.writer;
        values.choices.iter().any(|&(union, chosen)| {
            let union = writer.get(union);
            let mut others = union.children.iter().enumerate().filter(|(index, _)| *index != chosen);
            union.rule == Rule::OneOf
                && others.any(|(_, other)| !self.spend(1) || self.is_equal(read, *other))
        })
    }

    /// Whether `read` certainly accepts none of the values.
    fn is_disjoint(&mut self, read: NodeId, written: &Values, depth: usize) -> bool {
        let (reader, writer) = (self.reader, self.writer);
        let read = self.values(reader, &[read]);
        if !self.spend(1) || !self.spend(read.cost(reader) + written.cost(writer)) {
            return false;
        }
        let differs = read.types.and(written.types).members().all(|(member, _)| {
            match (read.listed(reader, member), written.listed(writer, member)) {
                (Some(one), Some(other)) => one.is_disjoint(other),
                _ => {
                    member == Types::OBJECT && depth > 0 && self.has_discriminator(&read, written, depth - 1)
                }
            }
        });
        let mut unions = read.nodes(reader).filter(|node| depth > 0 && node.rule.is_union());
        differs
            || unions.any(|union| union.children.iter().all(|id| self.is_disjoint(*id, written, depth - 1)))
    }

    /// Whether a required property has no value that both schemas accept.
    fn has_discriminator(&mut self, read: &Values, written: &Values, depth: usize) -> bool {
        let (reader, writer) = (self.reader, self.writer);
        read.required(reader).union(&written.required(writer)).any(|name| {
            self.spend(read.rules.len() + written.rules.len()) && {
                let values = self.values(writer, &written.property(writer, name));
                values.types == Types::NONE
                    || read.property(reader, name).into_iter().any(|id| self.is_disjoint(id, &values, depth))
            }
        })
    }
}
