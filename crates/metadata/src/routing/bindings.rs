//! Adds, claims and removes bindings.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidemill_types::exchange::{Binding, Destination};
use tidemill_types::meta::{Change, QUEUE_TOPICS_KEY, Rejection, RoutingDone};
use tidemill_types::{Claim, GroupConfig, GroupMode, GroupName};

use super::Routing;
use crate::State;
use crate::command::control::check_claim;
use crate::limits::MAX_BATCH;
use crate::reject::{conflict, invalid};

fn claimed(binding: &Binding, holder: &Claim) -> Rejection {
    let Binding { source, destination, .. } = binding;
    let why = format!("the binding from exchange {source} to {destination} is claimed by {}", holder.owner);
    Rejection::Claimed { holder: Some(holder.clone()), why }
}

/// A resource that was deleted and created again has a new UID, and takes its bindings back.
fn is_same_holder(holder: &Claim, claim: &Claim) -> bool {
    holder.uid == claim.uid || holder.owner == claim.owner
}

impl State {
    /// A binding lets publishers write to a queue's first topic, so that must be the one for which it was authorized.
    pub(super) fn check_first_topic(&self, destination: &Destination, topic: &str) -> Result<(), Rejection> {
        let Destination::Queue(name) = destination else { return Ok(()) };
        if self.group(name).is_some_and(|queue| queue.config.first_topic(name) != topic) {
            return Err(conflict(format_args!("the first topic of queue {name} has changed")));
        }
        Ok(())
    }

    /// Refuses a configuration that gives a bound queue another first topic.
    pub(crate) fn check_bound_topic(&self, name: &GroupName, new: &GroupConfig) -> Result<(), Rejection> {
        let changes = new.mode != GroupMode::Stream
            && self.group(name).is_some_and(|old| old.config.first_topic(name) != new.first_topic(name));
        if changes && !self.routing.incoming(&Destination::Queue(name.clone())).is_empty() {
            let allowed = "a list that begins with the same topic, until the queue's bindings are removed";
            return Err(invalid(QUEUE_TOPICS_KEY, allowed));
        }
        Ok(())
    }

    pub(super) fn bind(
        &mut self,
        binding: &Arc<Binding>,
        replaces: Option<&Arc<Binding>>,
        out: &mut Vec<Change>,
    ) -> Result<RoutingDone, Rejection> {
        self.check_binding(binding)?;
        let (stored, replaces) = (self.stored_form(binding), replaces.map(|old| self.stored_form(old)));
        let routing = &mut self.routing;
        let is_new = !routing.bindings.contains(&stored);
        let replaced = replaces.as_ref().filter(|old| **old != stored && routing.bindings.contains(*old));
        if is_new && replaces.is_some() && replaced.is_none() {
            return Err(conflict("the binding to replace no longer exists"));
        }
        replaced.map_or(Ok(()), |old| routing.check_unclaimed(old))?;
        if is_new {
            routing.check_room(0, usize::from(replaced.is_none()), binding.size())?;
            routing.put_binding(binding, None, out);
        }
        // Clients repeat the bindings that a manifest declares, and those must not come to depend on their grants.
        let is_taken_over =
            !is_new && routing.claim_of(&stored).is_none() && routing.take_over(&stored, binding, out);
        let Some(old) = replaced else {
            return Ok(match (is_new, is_taken_over) {
                (true, _) => RoutingDone::Created,
                (false, true) => RoutingDone::Changed,
                (false, false) => RoutingDone::Unchanged,
            });
        };
        routing.remove_bindings(vec![old.clone()], out);
        Ok(RoutingDone::Changed)
    }

    pub(super) fn apply_bindings(
        &mut self,
        destination: &Destination,
        claim: &Claim,
        bindings: &[Arc<Binding>],
        out: &mut Vec<Change>,
    ) -> Result<RoutingDone, Rejection> {
        check_claim(claim)?;
        if bindings.len() > MAX_BATCH || bindings.iter().any(|binding| binding.destination != *destination) {
            return Err(invalid(
                "bindings",
                format_args!("at most {MAX_BATCH}, which all lead to {destination}"),
            ));
        }
        // The stored form of each binding, and the requested one.
        let desired: BTreeMap<Arc<Binding>, &Arc<Binding>> =
            bindings.iter().map(|binding| (self.stored_form(binding), binding)).collect();
        let (mut added, mut bytes) = (0, 0);
        for binding in desired.keys() {
            self.check_binding(binding)?;
            match self.routing.bindings.get(binding) {
                Some(Some(holder)) if !is_same_holder(holder, claim) => return Err(claimed(binding, holder)),
                Some(_) => {}
                None => (added, bytes) = (added + 1, bytes + binding.size()),
            }
        }
        let routing = &mut self.routing;
        routing.check_room(0, added, bytes)?;
        let (events_before, shared) = (out.len(), Arc::new(claim.clone()));
        for binding in desired.keys() {
            if routing.claim_of(binding) != Some(&shared) {
                routing.put_binding(binding, Some(shared.clone()), out);
            }
        }
        let mut surplus = routing.incoming(destination);
        surplus.retain(|binding| {
            !desired.contains_key(binding)
                && routing.claim_of(binding).is_some_and(|holder| is_same_holder(holder, claim))
        });
        routing.remove_bindings(surplus, out);
        // A manifest does not name an owner, so a new one is no difference from it.
        let done = if out.len() > events_before { RoutingDone::Changed } else { RoutingDone::Unchanged };
        for (stored, requested) in &desired {
            if routing.bindings.contains(stored) {
                routing.take_over(stored, requested, out);
            }
        }
        Ok(done)
    }
}

impl Routing {
    fn check_unclaimed(&self, binding: &Binding) -> Result<(), Rejection> {
        self.claim_of(binding).map_or(Ok(()), |holder| Err(claimed(binding, holder)))
    }

    pub(super) fn unbind(
        &mut self,
        binding: &Arc<Binding>,
        out: &mut Vec<Change>,
    ) -> Result<RoutingDone, Rejection> {
        if !self.bindings.contains(binding) {
            return Ok(RoutingDone::Unchanged);
        }
        self.check_unclaimed(binding)?;
        self.remove_bindings(vec![binding.clone()], out);
        Ok(RoutingDone::Deleted)
    }

    pub(super) fn release_bindings(
        &mut self,
        destination: &Destination,
        uid: &str,
        out: &mut Vec<Change>,
    ) -> RoutingDone {
        let mut held = self.incoming(destination);
        held.retain(|binding| self.claim_of(binding).is_some_and(|holder| holder.uid == uid));
        for binding in &held {
            self.put_binding(binding, None, out);
        }
        if held.is_empty() { RoutingDone::Unchanged } else { RoutingDone::Changed }
    }
}
