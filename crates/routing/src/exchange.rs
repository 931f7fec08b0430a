//! One exchange with its outgoing bindings.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Bound,
    sync::{Arc, OnceLock},
};

use tidemill_types::{
    Claim,
    exchange::{Binding, BindingRecord, Destination, ExchangeKind, ExchangeRecord},
};

use crate::{
    Envelope,
    hash::{HashIndex, hashed_value},
    headers_index::HeadersIndex,
    owned_forms,
    pattern::PatternIndex,
    trie::Trie,
};

/// An exchange in a [`RoutingTable`](crate::RoutingTable).
#[derive(Clone, Debug)]
pub struct Exchange {
    pub(crate) record: Arc<ExchangeRecord>,
    /// The record with its policy applied, from its first use until either changes.
    pub(crate) effective: OnceLock<Arc<ExchangeRecord>>,
    bindings: BTreeMap<Arc<Binding>, Option<Arc<Claim>>>,
    index: Index,
}

#[derive(Clone, Debug)]
enum Index {
    Direct(HashMap<Box<[u8]>, BTreeSet<Arc<Binding>>>),
    Fanout,
    Topic(Trie),
    Headers(HeadersIndex, PatternIndex),
    Hash(HashIndex),
}

fn record((binding, claim): (&Arc<Binding>, &Option<Arc<Claim>>)) -> BindingRecord {
    BindingRecord { binding: binding.clone(), claim: claim.clone() }
}

impl Exchange {
    pub(crate) fn new(record: Arc<ExchangeRecord>) -> Self {
        let index = match record.config.kind {
            ExchangeKind::Direct => Index::Direct(HashMap::new()),
            ExchangeKind::Fanout => Index::Fanout,
            ExchangeKind::Topic => Index::Topic(Trie::default()),
            ExchangeKind::Headers => Index::Headers(HeadersIndex::default(), PatternIndex::default()),
            ExchangeKind::ConsistentHash => Index::Hash(HashIndex::default()),
        };
        Self { record, effective: OnceLock::new(), bindings: BTreeMap::new(), index }
    }

    /// Its record.
    #[must_use]
    pub fn record(&self) -> &Arc<ExchangeRecord> {
        &self.record
    }

    /// The number of its outgoing bindings.
    #[must_use]
    pub fn binding_count(&self) -> usize {
        self.bindings.len()
    }

    /// The number of its outgoing bindings that have a [`Pattern`](crate::Pattern).
    #[must_use]
    pub fn pattern_count(&self) -> usize {
        if let Index::Headers(_, patterns) = &self.index { patterns.len() } else { 0 }
    }

    /// Its outgoing bindings in their order: only those to `destination` and after `after`, if these are given.
    pub fn bindings<'a>(
        &'a self,
        destination: Option<&'a Destination>,
        after: Option<&Binding>,
    ) -> impl Iterator<Item = BindingRecord> + use<'a> {
        let first = destination.map(|to| Binding::new(self.record.name.clone(), to.clone()));
        let from = match (first.as_ref(), after) {
            (Some(first), None) => Bound::Included(first),
            (Some(first), Some(after)) if first > after => Bound::Included(first),
            (_, Some(after)) => Bound::Excluded(after),
            (None, None) => Bound::Unbounded,
        };
        let all = self.bindings.range::<Binding, _>((from, Bound::Unbounded)).map(record);
        all.take_while(move |found| destination.is_none_or(|to| found.binding.destination == *to))
    }

    /// Whether it has this binding, with any owner or without one.
    #[must_use]
    pub fn has_binding(&self, binding: &Binding) -> bool {
        self.stored_form(binding).is_some()
    }

    /// This binding as it is stored, with its owner if it has one.
    #[must_use]
    pub fn stored_form(&self, binding: &Binding) -> Option<BindingRecord> {
        let owned = || self.bindings.range::<Binding, _>(owned_forms(binding)).next();
        self.bindings.get_key_value(binding).or_else(owned).map(record)
    }

    pub(crate) fn bind(&mut self, record: &BindingRecord) {
        let binding = &record.binding;
        if self.bindings.insert(binding.clone(), record.claim.clone()).is_some() {
            return;
        }
        match &mut self.index {
            Index::Direct(by_key) => {
                by_key.entry(binding.key.as_bytes().into()).or_default().insert(binding.clone());
            }
            Index::Fanout => {}
            Index::Topic(trie) => trie.insert(binding),
            Index::Headers(index, patterns) => {
                if !patterns.insert(binding) {
                    index.insert(binding);
                }
            }
            Index::Hash(index) => index.insert(binding),
        }
    }

    /// Returns whether the binding existed.
    pub(crate) fn unbind(&mut self, binding: &Binding) -> bool {
        if self.bindings.remove(binding).is_none() {
            return false;
        }
        match &mut self.index {
            Index::Direct(by_key) => {
                let key = binding.key.as_bytes();
                if by_key.get_mut(key).is_some_and(|set| set.remove(binding) && set.is_empty()) {
                    by_key.remove(key);
                }
            }
            Index::Fanout => {}
            Index::Topic(trie) => trie.remove(binding),
            Index::Headers(index, patterns) => {
                if !patterns.remove(binding) {
                    index.remove(binding);
                }
            }
            Index::Hash(index) => index.remove(binding),
        }
        true
    }

    /// The bindings that match and are open, each once and in their order.
    pub(crate) fn matches(
        &self,
        envelope: &Envelope<'_>,
        is_open: &mut dyn FnMut(&Binding) -> bool,
    ) -> Vec<&Arc<Binding>> {
        let mut found = Vec::new();
        match &self.index {
            Index::Direct(by_key) => {
                found.extend(envelope.keys.iter().filter_map(|key| by_key.get(*key)).flatten());
            }
            Index::Fanout => return self.bindings.keys().filter(|binding| is_open(binding)).collect(),
            Index::Topic(trie) => envelope.keys.iter().for_each(|key| trie.find(key, &mut found)),
            Index::Headers(index, patterns) => {
                index.find(envelope.headers, &mut found);
                patterns.find(envelope, &mut found);
            }
            Index::Hash(index) => {
                return index
                    .choose(hashed_value(&self.record.config, envelope), is_open)
                    .into_iter()
                    .collect();
            }
        }
        found.sort_unstable();
        found.dedup_by(|a, b| Arc::ptr_eq(*a, *b));
        found.retain(|binding| is_open(binding));
        found
    }
}
