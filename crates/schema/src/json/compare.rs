//! Checks that the reader's schema accepts every value that the writer's does.
//!
//! Each rule of the reader must follow from the writer's rules. What cannot be shown counts as incompatible. A question
//! that recurs while it is being answered is assumed to hold, which is sound because every cycle passes through a
//! property or an item.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use super::model::{Node, NodeId, Parsed, Rule, Types};
use crate::Direction;
use crate::finding::Findings;

/// The work of one comparison. Unions can multiply the cases exponentially.
const MAX_STEPS: usize = 4_000_000;

/// The steps that a remembered answer counts, so that the limit bounds memory too.
const ANSWER_STEPS: usize = 20;

/// The depth of recursion. A chain of `$ref`s can be much longer than the nesting of the text.
const MAX_OPEN_QUESTIONS: usize = 256;

pub(crate) fn compare(new: &Parsed, earlier: &Parsed, direction: Direction, findings: &mut Findings) {
    let is_backward = direction == Direction::Backward;
    let (reader, writer) = if is_backward { (new, earlier) } else { (earlier, new) };
    let mut check = Check { reader, writer, is_backward, findings, state: State::default() };
    if !check.accepts_all_of(reader.root, &[writer.root]) && check.state.steps > MAX_STEPS {
        let fix = "use fewer unions and shorter chains of `$ref`, or set the compatibility to NONE";
        findings.add("$", "the schemas are too complex to compare", fix);
    }
}

/// The values that satisfy several rules at once.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Values {
    pub(super) types: Types,
    /// Sorted, and without `AllOf` and `Type`.
    pub(super) rules: Vec<NodeId>,
    /// The unions that have been split, each with the index of the chosen branch.
    pub(super) choices: Vec<(NodeId, usize)>,
}

impl Values {
    pub(super) fn nodes<'a>(&self, schema: &'a Parsed) -> impl Iterator<Item = &'a Node> {
        self.rules.iter().map(move |id| schema.get(*id))
    }

    pub(super) fn cost(&self, schema: &Parsed) -> usize {
        1 + self.choices.len() + self.nodes(schema).map(|node| node.cost).sum::<usize>()
    }

    pub(super) fn property(&self, schema: &Parsed, name: &str) -> Vec<NodeId> {
        self.nodes(schema).filter_map(|node| node.property(name)).collect()
    }

    pub(super) fn required<'a>(&self, schema: &'a Parsed) -> BTreeSet<&'a String> {
        let names = |node: &'a Node| if let Rule::Required(names) = &node.rule { Some(names) } else { None };
        self.nodes(schema).filter_map(names).flatten().collect()
    }

    /// The shortest list that holds all values of one type.
    pub(super) fn listed<'a>(&self, schema: &'a Parsed, member: Types) -> Option<&'a BTreeSet<String>> {
        let lists = self.nodes(schema).filter_map(|node| match &node.rule {
            Rule::Enum(types, values) if *types == member => Some(values),
            _ => None,
        });
        lists.min_by_key(|values| values.len())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Yes,
    No,
    Reported,
}

#[derive(Default)]
struct State {
    answers: HashMap<(NodeId, Values), Answer>,
    /// The questions with the answer yes. Each may rest on those before it.
    assumed: Vec<(NodeId, Values)>,
    equal: HashMap<(NodeId, NodeId), bool>,
    path: String,
    is_quiet: bool,
    open_questions: usize,
    steps: usize,
}

pub(super) struct Check<'a> {
    pub(super) reader: &'a Parsed,
    pub(super) writer: &'a Parsed,
    is_backward: bool,
    findings: &'a mut Findings,
    state: State,
}

impl Check<'_> {
    /// Counts work, and returns whether to continue. Once it is false, every answer is no.
    pub(super) fn spend(&mut self, steps: usize) -> bool {
        self.state.steps = self.state.steps.saturating_add(steps);
        self.state.steps <= MAX_STEPS && !self.findings.is_full()
    }

    /// Adds a finding about `subject`, with the change and fix for the direction, and returns false.
    pub(super) fn reject(&mut self, subject: &str, backward: [&str; 2], forward: [&str; 2]) -> bool {
        if !self.state.is_quiet && self.spend(ANSWER_STEPS + self.state.path.len() / 64) {
            let [change, fix] = if self.is_backward { backward } else { forward };
            self.findings.add(format!("${}", self.state.path), format!("{subject} {change}"), fix);
        }
        false
    }

    pub(super) fn quietly(&mut self, check: impl FnOnce(&mut Self) -> bool) -> bool {
        let was_quiet = std::mem::replace(&mut self.state.is_quiet, true);
        let holds = check(self);
        self.state.is_quiet = was_quiet;
        holds
    }

    pub(super) fn at(&mut self, segment: &str, check: impl FnOnce(&mut Self) -> bool) -> bool {
        let length = self.state.path.len();
        self.state.path.extend(segment.chars().take(200));
        let holds = check(self);
        self.state.path.truncate(length);
        holds
    }

    /// Like `Iterator::all`, but continues after a failure while findings are wanted.
    pub(super) fn each<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        check: impl Fn(&mut Self, T) -> bool,
    ) -> bool {
        let mut holds = true;
        for item in items {
            holds &= check(self, item);
            if !self.spend(1) || !holds && self.state.is_quiet {
                return false;
            }
        }
        holds
    }

    /// The values that satisfy all of `ids`, or more if the steps run out.
    pub(super) fn values(&mut self, schema: &Parsed, ids: &[NodeId]) -> Values {
        let (mut types, mut rules) = (Types::ALL, Vec::new());
        let (mut pending, mut seen) = (ids.to_vec(), BTreeSet::new());
        while self.spend(1)
            && let Some(id) = pending.pop()
        {
            let node = schema.get(id);
            match node.rule {
                Rule::Type(allowed) => types = types.and(allowed),
                _ if !seen.insert(id) => {}
                Rule::AllOf => pending.extend(&node.children),
                _ => rules.push(id),
            }
        }
        rules.sort_unstable();
        Values { types, rules, choices: Vec::new() }
    }

    /// Whether a node of the reader and one of the writer have the same structure.
    pub(super) fn is_equal(&mut self, read: NodeId, written: NodeId) -> bool {
        if self.reader.get(read).cost != self.writer.get(written).cost {
            return false;
        }
        let (mut pending, mut seen) = (VecDeque::from([(read, written)]), HashSet::new());
        while let Some(pair) = pending.pop_front() {
            let known = self.state.equal.get(&pair).copied();
            if known == Some(true) || !seen.insert(pair) {
                continue;
            }
            let (one, other) = (self.reader.get(pair.0), self.writer.get(pair.1));
            if known == Some(false) || !self.spend(one.cost + 4) {
                return false;
            }
            if one.children.len() != other.children.len() || one.rule != other.rule {
                self.state.equal.insert((read, written), false);
                return false;
            }
            pending.extend(one.children.iter().copied().zip(other.children.iter().copied()));
        }
        self.state.equal.extend(seen.into_iter().map(|pair| (pair, true)));
        true
    }

    /// Whether `read` accepts the values that satisfy all of `written`.
    pub(super) fn accepts_all_of(&mut self, read: NodeId, written: &[NodeId]) -> bool {
        written.iter().any(|id| self.is_equal(read, *id)) || {
            let values = self.values(self.writer, written);
            self.accepts(read, &values)
        }
    }

    pub(super) fn accepts(&mut self, read: NodeId, values: &Values) -> bool {
        let node = self.reader.get(read);
        if !values.types.overlaps(node.rule.applies_to()) {
            return true;
        }
        let is_too_deep = self.state.open_questions == MAX_OPEN_QUESTIONS;
        if !self.spend(if is_too_deep { usize::MAX } else { 1 + values.rules.len() + values.choices.len() }) {
            return false;
        }
        let question = (read, values.clone());
        match self.state.answers.get(&question) {
            Some(Answer::No) if !self.state.is_quiet => {}
            Some(answer) => return *answer == Answer::Yes,
            None => {}
        }
        let earlier_assumptions = self.state.assumed.len();
        self.state.answers.insert(question.clone(), Answer::Yes);
        self.state.assumed.push(question.clone());
        self.state.open_questions += 1;
        let holds =
            self.spend(ANSWER_STEPS + node.cost + values.cost(self.writer)) && self.decide(read, values);
        self.state.open_questions -= 1;
        if !holds {
            for withdrawn in self.state.assumed.drain(earlier_assumptions..) {
                self.state.answers.remove(&withdrawn);
            }
            self.state
                .answers
                .insert(question, if self.state.is_quiet { Answer::No } else { Answer::Reported });
        }
        holds
    }

    fn decide(&mut self, read: NodeId, values: &Values) -> bool {
        if values.rules.iter().any(|id| self.is_equal(read, *id)) {
            return true;
        }
        let node = self.reader.get(read);
        match values.rules.iter().find(|id| self.writer.get(**id).rule.is_union()) {
            Some(&union) if node.rule != Rule::AllOf => {
                !node.rule.is_union() && self.quietly(|check| check.follows(node, values))
                    || self.accepts_each_branch(read, values, union)
            }
            _ => self.follows(node, values),
        }
    }
}
