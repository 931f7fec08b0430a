//! Asks the gate about the changes that leave the dead letters of a protected queue without a destination.

use tidemill_meta_client::MetaTable;
use tidemill_queue::{Options, keys};
use tidemill_routing::{DeadLetterRoute, RoutingTable};
use tidemill_types::{
    GroupRecord,
    exchange::Destination,
    gate::{Cause, Guard, Permit},
    meta::RoutingChange,
    setting::Deletion,
};

use super::{Metadata, gate, readers::listed};
use crate::{
    access::{RequestContext, Resource, may_describe},
    error::RequestError,
};

/// What a request takes out of the way of dead letters.
#[derive(Clone, Copy)]
pub enum Removed<'a> {
    /// A stored queue.
    Queue(&'a GroupRecord),
    /// The topic with this name, and so the queues that write to it.
    Topic(&'a str),
    /// Exchanges, bindings or alternates.
    Routes(&'a RoutingChange),
}

/// Whether `destination` stores what is routed to it, once `removed` is gone. A temporary queue is no lasting destination.
fn exists(table: &MetaTable, destination: &Destination, removed: Option<Removed<'_>>) -> bool {
    let topic = match destination {
        Destination::Queue(name) if matches!(removed, Some(Removed::Queue(queue)) if queue.name == *name) => {
            None
        }
        Destination::Queue(name) => table.group(name).and_then(|queue| listed(queue).next()),
        Destination::Topic(name) => Some(name.as_str()),
        Destination::Exchange(_) => None,
    };
    topic.is_some_and(|topic| !matches!(removed, Some(Removed::Topic(name)) if name == topic))
}

fn route<'a>(
    table: &'a RoutingTable,
    options: &'a Options,
    exists: &'a dyn Fn(&Destination) -> bool,
) -> Option<DeadLetterRoute<'a>> {
    let (exchange, key) = (options.dead_letter_exchange.as_deref()?, options.dead_letter_key.as_deref());
    let namespace = options.dead_letter_namespace.as_deref().unwrap_or_default();
    Some(DeadLetterRoute { table, exchange, key, namespace, exists })
}

impl Metadata {
    /// The loss of dead letters if a queue's settings change from `old` to `new`, and its exchange routes them only before that.
    pub fn route_deletion(&self, old: &Options, new: &Options) -> Option<Deletion> {
        let table = self.mirror.table();
        let exists = |destination: &Destination| exists(&table, destination, None);
        let (before, after) = (route(table.routing(), old, &exists)?, route(table.routing(), new, &exists)?);
        let key = if before.key == after.key { keys::DEAD_LETTER_EXCHANGE } else { keys::DEAD_LETTER_KEY };
        let reason = "leaves dead letters without a binding".to_owned();
        before.is_broken_by(&after).then_some(Deletion { key, reason })
    }

    /// Asks the gate whether `removed` may go, as far as the dead letters of other queues are concerned.
    pub fn permit_removal(
        &self,
        ctx: &RequestContext,
        action: &str,
        removed: Removed<'_>,
    ) -> Result<Permit, RequestError> {
        let Some((queue, guard)) = self.broken_sender(removed) else {
            return gate::permit(action, &Guard::default(), Cause::Change);
        };
        if may_describe(ctx, Resource::Group(&queue)) {
            let action = format!("{action}: the dead letters of queue {queue} would have no destination");
            return gate::permit(&action, &guard, Cause::Change);
        }
        let why = "the dead letters of a queue that has deletion protection would have no destination";
        guard.permit(Cause::Change).map_err(|_| RequestError::protected(action, why))
    }

    /// A protected queue whose dead letters arrive only until `removed` is gone, with its guard.
    fn broken_sender(&self, removed: Removed<'_>) -> Option<(String, Guard)> {
        let mut senders = Vec::new();
        for queue in self.dead_letter_senders() {
            let guard = self.queue_guard(&queue, false);
            if guard.protector.is_some()
                && !matches!(removed, Removed::Queue(gone) if gone.name == queue.name)
            {
                senders.push((queue, guard));
            }
        }
        if senders.is_empty() {
            return None;
        }
        let table = self.mirror.table();
        let changed = match removed {
            Removed::Routes(change) => Some(table.routing().after(change)),
            Removed::Queue(_) | Removed::Topic(_) => None,
        };
        let exists_now = |destination: &Destination| exists(&table, destination, None);
        let remains = |destination: &Destination| exists(&table, destination, Some(removed));
        senders.into_iter().find_map(|(queue, guard)| {
            let options = Options::stored(&queue.config.settings);
            let after = route(changed.as_ref().unwrap_or(table.routing()), &options, &remains)?;
            let is_broken = route(table.routing(), &options, &exists_now)?.is_broken_by(&after);
            is_broken.then(|| (queue.name.to_string(), guard))
        })
    }
}
