//! The bindings of a consistent-hash exchange, chosen by weighted rendezvous hashing.
//!
//! Each destination draws a number from its name and the hashed value, and the best draw wins. The choice therefore depends only
//! on the current bindings, and a change to one of them moves only values to or from its destination. Brokers of all versions
//! and architectures must agree, so the arithmetic uses integers and must never change.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use tidemill_types::exchange::{Binding, ExchangeConfig, HASH_HEADER};

use crate::Envelope;

/// The hash of each binding's destination, by weight.
#[derive(Clone, Debug, Default)]
pub(crate) struct HashIndex(BTreeMap<u32, BTreeMap<Arc<Binding>, u64>>);

/// The finalizer of `SplitMix64`.
fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// FNV-1a, mixed.
fn hash(bytes: &[u8]) -> u64 {
    mix(bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |h, byte| (h ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)))
}

/// `-log2(draw / 2^64) / weight` in fixed point. The lowest cost wins with a probability that is proportional to its weight.
fn cost(draw: u64, weight: u32) -> u64 {
    let zeros = (draw | 1).leading_zeros();
    let (mut mantissa, mut fraction) = (u128::from((draw | 1) << zeros), 0);
    for _ in 0..32 {
        mantissa = (mantissa * mantissa) >> 63;
        let bit = u64::from(mantissa >> 64 != 0);
        mantissa >>= bit;
        fraction = (fraction << 1) | bit;
    }
    (((u64::from(zeros + 1) << 32) - fraction) << 24) / u64::from(weight)
}

/// A missing header counts as an empty one, and further routing keys are ignored.
pub(crate) fn hashed_value<'a>(config: &ExchangeConfig, envelope: &Envelope<'a>) -> &'a [u8] {
    let value = match config.settings.get(HASH_HEADER) {
        Some(name) => envelope.headers.iter().rfind(|header| header.0 == name).and_then(|header| header.1),
        None => envelope.keys.first().copied(),
    };
    value.unwrap_or_default()
}

impl HashIndex {
    pub(crate) fn insert(&mut self, binding: &Arc<Binding>) {
        let Some(weight) = binding.weight() else { return };
        let name = [binding.destination.kind(), binding.destination.name()].join(" ");
        self.0.entry(weight).or_default().insert(binding.clone(), hash(name.as_bytes()));
    }

    pub(crate) fn remove(&mut self, binding: &Binding) {
        let Some(weight) = binding.weight() else { return };
        if self.0.get_mut(&weight).is_some_and(|same| same.remove(binding).is_some() && same.is_empty()) {
            self.0.remove(&weight);
        }
    }

    /// The best binding for `value` among those that `is_open` accepts. It is not asked about worse ones.
    pub(crate) fn choose(
        &self,
        value: &[u8],
        is_open: &mut dyn FnMut(&Binding) -> bool,
    ) -> Option<&Arc<Binding>> {
        let point = hash(value);
        let by_weight = || {
            self.0.iter().map(|(weight, same)| {
                same.iter().map(move |(binding, seed)| (Reverse(mix(point ^ seed)), *weight, binding))
            })
        };
        let rank = |(draw, weight, binding): (Reverse<u64>, u32, _)| (cost(draw.0, weight), draw, binding);
        // Among equal weights the highest draw wins, which saves most logarithms.
        let (.., best): (_, _, &Arc<Binding>) = by_weight().filter_map(Iterator::min).map(rank).min()?;
        if is_open(best) {
            return Some(best);
        }
        let mut ranked: Vec<_> = by_weight().flatten().map(rank).collect();
        ranked.sort_unstable();
        ranked.into_iter().skip(1).map(|(.., binding)| binding).find(|binding| is_open(binding))
    }
}
