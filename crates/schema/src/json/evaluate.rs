//! Applies the graph of a JSON schema to a record.

use std::collections::{BTreeMap, HashMap};

use super::assertions::Assertions;
use super::failure::{Failure, Reason};
use super::model::{Check, NOTHING, Node, NodeId, Parsed, Rule, Types, UNSPECIFIED};
use super::tokens::{Json, Tokens};
use crate::DataError;
use crate::data::Budget;

/// The schemas that are being applied at one time. Each takes a few stack frames.
const MAX_ACTIVE: usize = 600;

/// The results of nested unions that are kept. Without them, a tree of unions takes exponential work.
const MAX_RESULTS: usize = 16_384;

pub(super) type Outcome<'a, T = ()> = Result<T, Failure<'a>>;

pub(super) fn evaluate(schema: &Parsed, document: &Tokens<'_>, budget: Budget) -> Result<(), DataError> {
    let mut evaluation = Evaluation {
        schema,
        assertions: Assertions::new(schema, budget),
        active: 0,
        active_unions: 0,
        results: HashMap::new(),
        tracked: None,
        evaluated: Vec::new(),
        max_evaluated: 4096 + 8 * document.all().len(),
    };
    evaluation.apply(schema.root, document.root()).map_err(Failure::explain)
}

struct Evaluation<'a> {
    schema: &'a Parsed,
    assertions: Assertions<'a>,
    active: usize,
    active_unions: usize,
    results: HashMap<(NodeId, u32), Outcome<'a>>,
    /// The container to which the innermost `unevaluated` keyword applies.
    tracked: Option<u32>,
    /// The children of tracked containers that a successful keyword has evaluated.
    evaluated: Vec<u32>,
    max_evaluated: usize,
}

impl<'a> Evaluation<'a> {
    fn apply(&mut self, id: NodeId, value: Json<'a>) -> Outcome<'a> {
        self.assertions.spend(1, value)?;
        if self.active == MAX_ACTIVE {
            return Err(Reason::TooDeep.at(value));
        }
        let (node, evaluated) = (self.schema.get(id), self.evaluated.len());
        self.active += 1;
        let outcome = match (&node.rule, &node.check) {
            (_, Check::Unsupported(what)) => Err(Reason::Unsupported(what).at(value)),
            (_, Check::LastChild) => self.apply(node.rest(), value),
            (_, Check::Unevaluated) => self.unevaluated(node, value),
            (_, Check::Constants(_)) => self.assertions.check(node, value),
            (Rule::AllOf, _) => self.all(&node.children, value),
            (Rule::AnyOf | Rule::OneOf, _) => self.union(id, value),
            (rule, _) if !rule.applies_to().overlaps(Types::of_kind(value.kind())) => Ok(()),
            (Rule::Properties { names, .. }, _) => self.properties(node, names, value),
            (Rule::Items, _) => self.items(node, value),
            (_, Check::Contains(min, max, marks)) => self.contains(node, *min, *max, *marks, value),
            (_, Check::PropertyNames) => self.property_names(node, value),
            (_, Check::Not) => self.not(node, value),
            (_, Check::If) => self.condition(node, value),
            (Rule::Other { value: name, .. }, Check::Dependency) => self.dependency(node, name, value),
            _ => self.assertions.check(node, value),
        };
        self.active -= 1;
        if outcome.is_err() {
            self.evaluated.truncate(evaluated);
        }
        outcome
    }

    fn passes(&mut self, id: NodeId, value: Json<'a>) -> Outcome<'a, bool> {
        match self.apply(id, value) {
            Err(failure) if failure.is_fatal() => Err(failure),
            outcome => Ok(outcome.is_ok()),
        }
    }

    fn all(&mut self, schemas: &[NodeId], value: Json<'a>) -> Outcome<'a> {
        for id in schemas {
            self.apply(*id, value)?;
        }
        Ok(())
    }

    fn not(&mut self, node: &'a Node, value: Json<'a>) -> Outcome<'a> {
        if self.passes(node.rest(), value)? { Err(Reason::Violates(node).at(value)) } else { Ok(()) }
    }

    fn condition(&mut self, node: &'a Node, value: Json<'a>) -> Outcome<'a> {
        let branch = if self.passes(node.item(0), value)? { 1 } else { 2 };
        self.apply(node.item(branch), value)
    }

    fn dependency(&mut self, node: &'a Node, name: &str, object: Json<'a>) -> Outcome<'a> {
        self.assertions.spend(object.len() * (1 + name.len() / 64), object)?;
        if object.children().any(|value| value.key().text() == name) {
            self.apply(node.rest(), object)
        } else {
            Ok(())
        }
    }

    fn union(&mut self, id: NodeId, value: Json<'a>) -> Outcome<'a> {
        let is_kept = self.active_unions > 0 && value.is_container() && self.tracked != Some(value.index);
        if is_kept {
            self.assertions.spend(4, value)?;
            if let Some(outcome) = self.results.get(&(id, value.index)) {
                return *outcome;
            }
        }
        self.active_unions += 1;
        let outcome = self.branches(self.schema.get(id), value);
        self.active_unions -= 1;
        if is_kept {
            if self.results.len() == MAX_RESULTS {
                self.results.clear();
            }
            self.results.insert((id, value.index), outcome);
        }
        outcome
    }

    fn branches(&mut self, node: &'a Node, value: Json<'a>) -> Outcome<'a> {
        let is_exclusive = matches!(node.rule, Rule::OneOf);
        let general = Reason::Violates(node).at(value);
        let (mut has_match, mut best, mut progress) = (false, general, 0);
        for branch in &node.children {
            match self.apply(*branch, value) {
                Ok(()) if is_exclusive && has_match => return Err(Reason::SeveralBranches.at(value)),
                Ok(()) if is_exclusive || self.tracked == Some(value.index) => has_match = true,
                Ok(()) => return Ok(()),
                Err(failure) if failure.is_fatal() => return Err(failure),
                Err(failure) if failure.progress(value) > progress => {
                    (best, progress) = (failure, failure.progress(value));
                }
                Err(failure) if failure.progress(value) == progress => best = general,
                Err(_) => {}
            }
        }
        if has_match { Ok(()) } else { Err(best) }
    }

    fn mark(&mut self, container: Json<'a>, child: Json<'a>) -> Outcome<'a> {
        if self.tracked == Some(container.index) {
            if self.evaluated.len() == self.max_evaluated {
                return Err(Reason::TooMuchWork.at(container));
            }
            self.evaluated.push(child.index);
        }
        Ok(())
    }

    fn properties(
        &mut self,
        node: &'a Node,
        names: &BTreeMap<String, usize>,
        object: Json<'a>,
    ) -> Outcome<'a> {
        let patterns = if let Check::PropertyPatterns(patterns) = &node.check { &patterns[..] } else { &[] };
        for value in object.children() {
            self.assertions.spend(2 + value.key().len() / 16, value)?;
            let mut is_known = false;
            if let Some(child) = names.get(value.key().text()) {
                is_known = true;
                self.apply(node.item(*child), value)?;
            }
            for (pattern, schema) in patterns {
                if self.assertions.is_match(*pattern, value.key())? {
                    is_known = true;
                    self.apply(*schema, value)?;
                }
            }
            match node.rest() {
                _ if is_known => {}
                UNSPECIFIED => continue,
                NOTHING => return Err(Reason::Violates(node).at(value)),
                rest => self.apply(rest, value)?,
            }
            self.mark(object, value)?;
        }
        Ok(())
    }

    fn property_names(&mut self, node: &'a Node, object: Json<'a>) -> Outcome<'a> {
        for value in object.children() {
            if !self.passes(node.rest(), value.key())? {
                return Err(Reason::Violates(node).at(value));
            }
        }
        Ok(())
    }

    fn items(&mut self, node: &'a Node, array: Json<'a>) -> Outcome<'a> {
        for (index, item) in array.children().enumerate() {
            if node.item(index) == UNSPECIFIED {
                break;
            }
            self.apply(node.item(index), item)?;
            self.mark(array, item)?;
        }
        Ok(())
    }

    fn contains(
        &mut self,
        node: &'a Node,
        min: u64,
        max: Option<u64>,
        marks: bool,
        array: Json<'a>,
    ) -> Outcome<'a> {
        let mut count = 0;
        for item in array.children() {
            if self.passes(node.rest(), item)? {
                count += 1;
                if marks {
                    self.mark(array, item)?;
                }
            }
        }
        if (min..=max.unwrap_or(u64::MAX)).contains(&count) {
            Ok(())
        } else {
            Err(Reason::Violates(node).at(array))
        }
    }

    /// The node's children are the keywords next to it, followed by its own schema.
    fn unevaluated(&mut self, node: &'a Node, value: Json<'a>) -> Outcome<'a> {
        let siblings = match &node.children[..node.children.len() - 1] {
            // `unevaluatedProperties` applies all keywords before it.
            [.., last] if matches!(self.schema.get(*last).check, Check::Unevaluated) => {
                std::slice::from_ref(last)
            }
            all => all,
        };
        if !node.rule.applies_to().overlaps(Types::of_kind(value.kind())) {
            return self.all(siblings, value);
        }
        let (outer, start) = (self.tracked.replace(value.index), self.evaluated.len());
        let outcome = self.all(siblings, value);
        self.tracked = outer;
        outcome?;
        let mut evaluated = self.evaluated.split_off(start);
        self.assertions.spend(evaluated.len() + value.len(), value)?;
        evaluated.sort_unstable();
        evaluated.dedup();
        evaluated.shrink_to_fit();
        for child in value.children() {
            match node.rest() {
                _ if evaluated.binary_search(&child.index).is_ok() => {}
                NOTHING => return Err(Reason::Violates(node).at(child)),
                rest => self.apply(rest, child)?,
            }
            self.mark(value, child)?;
        }
        Ok(())
    }
}
