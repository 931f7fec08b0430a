//! The bindings of a headers exchange that have a pattern.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_types::exchange::{Binding, HeaderFilter};

use super::{
    Pattern, PatternScope, body,
    value::{Fields, Scalar},
};
use crate::{Envelope, filter};

/// Each binding's pattern, and its other conditions.
#[derive(Clone, Debug, Default)]
pub(crate) struct PatternIndex(BTreeMap<Arc<Binding>, (Pattern, HeaderFilter)>);

impl PatternIndex {
    /// Returns whether the binding has a valid pattern. Brokers refuse to store an invalid one.
    pub(crate) fn insert(&mut self, binding: &Arc<Binding>) -> bool {
        let Ok(Some(pattern)) = Pattern::of(&binding.filter) else { return false };
        let others =
            binding.filter.conditions.iter().filter(|condition| PatternScope::of(condition).is_none());
        self.0.insert(
            binding.clone(),
            (pattern, HeaderFilter { any: false, conditions: others.cloned().collect() }),
        );
        true
    }

    /// Returns whether it had the binding.
    pub(crate) fn remove(&mut self, binding: &Binding) -> bool {
        self.0.remove(binding).is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn find<'a>(&'a self, envelope: &Envelope<'_>, found: &mut Vec<&'a Arc<Binding>>) {
        for scope in [PatternScope::Headers, PatternScope::Body] {
            let (mut candidates, mut fields) = (Vec::new(), Fields::new());
            for (binding, (pattern, others)) in &self.0 {
                if pattern.scope == scope && filter::matches(others, envelope.headers) {
                    pattern.rule.for_each_path(&mut |path| drop(fields.insert(path, Vec::new())));
                    candidates.push((binding, &pattern.rule));
                }
            }
            if !candidates.is_empty() && read(scope, envelope, &mut fields) {
                found.extend(
                    candidates
                        .into_iter()
                        .filter(|(_, rule)| rule.holds(&fields))
                        .map(|(binding, _)| binding),
                );
            }
        }
    }
}

/// Returns whether patterns of this scope can match the message.
fn read<'a>(scope: PatternScope, envelope: &Envelope<'a>, fields: &mut Fields<'a>) -> bool {
    if scope == PatternScope::Body {
        return body::read(envelope.body, fields);
    }
    for &(name, value) in envelope.headers {
        if let Some(values) = fields.get_mut(name) {
            values.push(Scalar::of_header(value));
        }
    }
    true
}
