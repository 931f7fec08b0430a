//! Grows pools whose disks fill: first their volumes, then their number of bookies (rule 23).
//!
//! A step only changes the record on the pool's claims. The rest of the plan then treats that record as if it were the spec.

use tidemill_crd::{
    Cluster, ClusterSpec, ConditionChange, Quantity,
    cluster::{AutoGrow, BookiePool},
};

use super::{Action, Draft, Input};
use crate::{
    names::Role,
    observe::{ClaimView, DiskView, Growth},
};

const CONDITION: &str = "CanGrow";
/// Brokers drop offloaded ledgers at 75%, which may make growth unnecessary. Bookies refuse writes at 95%.
const DEFAULT_THRESHOLD_PERCENT: i32 = 80;
/// A small disk becomes read-only below the threshold, to keep its headroom. Below this usage, an administrator has asked for that.
const READ_ONLY_PERCENT: u64 = 50;
/// How long an expansion may take before bookies are added instead. Some clouds allow only a few expansions a day.
const EXPANSION_TIMEOUT_S: i64 = 900;
/// The default replication factor.
const DEFAULT_COPIES: i32 = 3;

/// Returns the first problem, which starts with its field.
pub(super) fn check(spec: &ClusterSpec) -> Result<(), String> {
    for pool in &spec.bookie_pools {
        let Some(limits) = &pool.auto_grow else { continue };
        let field = format!("spec.bookiePools[{}].autoGrow", pool.name);
        if limits.max_size.is_none() && limits.max_replicas.is_none() {
            return Err(format!("{field}: set maxSize, maxReplicas or both"));
        }
        if let Some(max) = &limits.max_size
            && max.bytes().map_err(|e| format!("{field}.maxSize: {e}"))? < bytes(&pool.storage.size.0)
        {
            return Err(format!("{field}.maxSize: must be at least storage.size, {}", pool.storage.size));
        }
        if limits.max_replicas.is_some_and(|max| max < pool.replicas) {
            return Err(format!("{field}.maxReplicas: must be at least replicas, {}", pool.replicas));
        }
    }
    Ok(())
}

/// Plans the next step of each pool, and returns the Cluster with the sizes to which its pools have grown so far.
pub(super) fn plan(input: &Input<'_>, draft: &mut Draft) -> Cluster {
    let mut grown = input.cluster.clone();
    let mut at_limit = None;
    for (spec, current) in input.cluster.spec.bookie_pools.iter().zip(&mut grown.spec.bookie_pools) {
        let pool = Pool::new(input, spec);
        (current.storage.size, current.replicas) = (pool.size().clone(), pool.replicas());
        match spec.auto_grow.as_ref().map_or(Step::None, |limits| pool.next_step(limits)) {
            Step::Grow(growth, step) => pool.record(growth, Some(step), draft),
            other => {
                pool.record(pool.growth.clone(), None, draft);
                if let Step::AtLimit(why) = other {
                    at_limit.get_or_insert(why);
                }
            }
        }
    }
    let is_on = grown.spec.bookie_pools.iter().any(|pool| pool.auto_grow.is_some());
    draft.polls |= is_on;
    draft.conditions.push(match at_limit {
        Some(why) => ConditionChange::new(CONDITION, false, "GrowthLimitReached", why),
        None if is_on => {
            ConditionChange::new(CONDITION, true, "WithinLimits", "no pool needs more than its limits allow")
        }
        None => ConditionChange::absent(CONDITION),
    });
    grown
}

/// Whether read-only bookies leave fewer others than a new ledger has replicas.
pub(super) fn too_few_are_writable(input: &Input<'_>) -> bool {
    let bookies = &input.observed.bookies;
    let read_only = bookies.values().flatten().filter(|bookie| bookie.state == "ro").count();
    read_only > 0
        && i32::try_from(bookies.len() - read_only).is_ok_and(|others| others < default_copies(input))
}

fn default_copies(input: &Input<'_>) -> i32 {
    input.cluster.spec.topic_defaults.as_ref().and_then(|defaults| defaults.copies).unwrap_or(DEFAULT_COPIES)
}

enum Step {
    None,
    /// The new record, and the text of the Event.
    Grow(Growth, String),
    AtLimit(String),
}

struct Pool<'a> {
    input: &'a Input<'a>,
    spec: &'a BookiePool,
    /// The claims on which a bookie has run.
    claims: Vec<&'a ClaimView>,
    /// The newest record on them.
    stored: Growth,
    /// That record without what the spec has caught up with. Lowering `replicas` afterwards scales the pool in.
    growth: Growth,
}

impl<'a> Pool<'a> {
    fn new(input: &'a Input<'a>, spec: &'a BookiePool) -> Self {
        let is_own = |c: &&ClaimView| c.role == Some(Role::Bookie) && c.pool.as_ref() == Some(&spec.name);
        let claims: Vec<&ClaimView> = input
            .observed
            .claims
            .values()
            .filter(is_own)
            .filter(|c| c.uuid.is_some() && !c.deleting)
            .collect();
        let records = claims.iter().filter_map(|claim| claim.growth.as_ref());
        let stored = records.max_by_key(|growth| growth.revision).cloned().unwrap_or_default();
        // Lowering `maxSize` takes back an expansion that the storage system has not carried out.
        let max = spec.auto_grow.as_ref().and_then(|limits| limits.max_size.as_ref());
        let max =
            max.filter(|max| claims.iter().any(|claim| claim.bound && capacity(claim) <= bytes(&max.0)));
        let size =
            stored.size.as_ref().map(|size| max.filter(|max| bytes(&max.0) < bytes(&size.0)).unwrap_or(size));
        let growth = Growth {
            size: size.cloned().filter(|size| bytes(&size.0) > bytes(&spec.storage.size.0)),
            replicas: stored.replicas.filter(|replicas| *replicas > spec.replicas),
            ..stored
        };
        Self { input, spec, claims, stored, growth }
    }

    fn size(&self) -> &Quantity {
        self.growth.size.as_ref().unwrap_or(&self.spec.storage.size)
    }

    fn replicas(&self) -> i32 {
        self.growth.replicas.unwrap_or(self.spec.replicas)
    }

    fn record(&self, mut growth: Growth, step: Option<String>, draft: &mut Draft) {
        growth.revision = growth.revision.saturating_add(u64::from(growth != self.stored));
        let outdated = self.claims.iter().filter(|claim| claim.growth.clone().unwrap_or_default() != growth);
        let claims: Vec<String> = outdated.map(|claim| claim.name.clone()).collect();
        if !claims.is_empty() {
            draft.actions.push(Action::NoteGrowth { claims, growth, step });
        }
    }

    fn is_expanding(&self, claim: &ClaimView) -> bool {
        capacity(claim) < bytes(&self.size().0)
    }

    fn expansion_is_recent(&self) -> bool {
        self.input.observed.now_s.saturating_sub(self.growth.expanded_at_s) < EXPANSION_TIMEOUT_S
    }

    /// The bookie's disk, if it needs more space. A bookie that is pending or silent does not, so waiting for one causes no growth.
    fn full_disk(&self, claim: &ClaimView, threshold: u64) -> Option<DiskView> {
        let bookie = self.input.observed.bookies.get(claim.pod())?.as_ref().ok()?;
        let is_read_only = bookie.state == "ro";
        // A bookie measures its disk only while it writes or is read-only, so it may not have noticed the expansion.
        let is_outdated = bookie.disk.total_bytes <= self.growth.previous_disk_bytes
            && !self.is_expanding(claim)
            && (!is_read_only || self.expansion_is_recent());
        let limit = if is_read_only { threshold.min(READ_ONLY_PERCENT) } else { threshold };
        (claim.ordinal < self.replicas() && !is_outdated && bookie.disk.used_percent() >= limit)
            .then_some(bookie.disk)
    }

    fn next_step(&self, limits: &AutoGrow) -> Step {
        let threshold = limits.threshold_percent.unwrap_or(DEFAULT_THRESHOLD_PERCENT).unsigned_abs().into();
        let full: Vec<(&ClaimView, DiskView)> = self
            .claims
            .iter()
            .filter_map(|&claim| Some((claim, self.full_disk(claim, threshold)?)))
            .collect();
        let Some(&(fullest, disk)) = full.iter().max_by_key(|(_, disk)| disk.used_percent()) else {
            return Step::None;
        };
        let (name, observed) = (&self.spec.name, self.input.observed);
        let cause = format!("the disk of {} is {}% full", fullest.pod(), disk.used_percent());
        let larger = limits.max_size.as_ref().and_then(|max| next_size(capacity(fullest), max));
        let volumes = if self.claims.iter().any(|claim| observed.refused_expansions.contains_key(&claim.name))
        {
            "the StorageClass or a quota does not allow larger volumes"
        } else if full.iter().any(|(claim, _)| self.is_expanding(claim)) {
            // Without a grown size, the spec has asked for the expansion.
            if self.growth.size.is_none() || self.expansion_is_recent() {
                return Step::None;
            }
            "the last expansion has not finished"
        } else if let Some(size) = larger {
            let step = format!("the volumes of pool {name} grow from {} to {size}: {cause}", self.size());
            let growth = Growth {
                size: Some(size),
                expanded_at_s: observed.now_s,
                previous_disk_bytes: disk.total_bytes,
                ..self.growth
            };
            return Step::Grow(growth, step);
        } else {
            "autoGrow.maxSize does not allow larger volumes"
        };

        let current = self.replicas();
        let needed = i32::try_from(full.len()).unwrap_or(current) + self.needed_with_space();
        let allowed = needed.min(limits.max_replicas.unwrap_or(0));
        if needed <= current {
            Step::None
        } else if allowed > current {
            let step =
                format!("pool {name} grows from {current} to {allowed} bookies: {cause}, and {volumes}");
            Step::Grow(Growth { replicas: Some(allowed), ..self.growth.clone() }, step)
        } else {
            Step::AtLimit(format!(
                "pool {name} needs more space, but {volumes}, and autoGrow.maxReplicas allows no further bookie"
            ))
        }
    }

    /// How many bookies must have space. Existing ledgers do not move, so these take all writes once the others are full: one for
    /// each replica, and a third of a large pool.
    fn needed_with_space(&self) -> i32 {
        default_copies(self.input).min(self.spec.replicas).max(self.spec.replicas / 3)
    }
}

/// An invalid size counts as 0.
fn bytes(size: &str) -> u64 {
    Quantity::new(size).bytes().unwrap_or(0)
}

fn capacity(claim: &ClaimView) -> u64 {
    claim.capacity.as_deref().map_or(0, bytes)
}

/// Half as much again, rounded up to a whole unit and limited to `max`; `None` at that limit.
fn next_size(current: u64, max: &Quantity) -> Option<Quantity> {
    let (unit, suffix) = if current < 1 << 30 { (1 << 20, "Mi") } else { (1 << 30, "Gi") };
    let count = (current + current / 2).div_ceil(unit);
    let next = if count.saturating_mul(unit) < bytes(&max.0) {
        Quantity(format!("{count}{suffix}"))
    } else {
        max.clone()
    };
    (current < bytes(&max.0)).then_some(next)
}
