//! The cases of a seed. Each is a queue with an obstacle for its dead letters, a remedy, and perhaps a limit.

use anyhow::Result;
use tidemill_client::{Client, v1};

use super::{SPARE, local_queue};
use crate::load::mixed::queue::{DEAD_LETTER_TOPIC, LEASE_MS, setting};

const CASES_PER_SEED: u64 = 3;
/// The step through the list of combinations. It has no common factor with their number, so it visits all of them.
const STRIDE: u64 = 43;

pub(super) const DEAD_LETTER_EXCHANGE: &str = "queue.dead.letter.exchange";
pub(super) const MAX_LENGTH: u64 = 4;
pub(super) const BODY_BYTES: usize = 1_500;
/// The size limit of a target that gets [`Obstacle::Full`].
pub(super) const TARGET_BYTES: usize = 20_000;
const TENANT_BYTES: u64 = 12_000;

/// How dead letters reach the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    Topic,
    Exchange,
    /// The exchange also leads to [`SPARE`], which comes first.
    SecondDestination,
}

/// Why the target refuses dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// It has `retention.overflow=reject`, and is at its limit.
    Full,
    ReadOnly,
    /// It is read-only, and the messages exceed its `max.message.bytes`. That limit stays, because it must not hold them up.
    SmallAndReadOnly,
    Missing,
}

/// What the operator does about stuck dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remedy {
    /// Makes [`SPARE`] the dead-letter topic.
    Redirect,
    /// Binds [`SPARE`] to the exchange instead of the target.
    Rebind,
    DeleteMessages,
    Purge,
    /// Raises the target's limit, makes it writable or creates it.
    FixTarget,
    /// Consumes the target's messages.
    DrainTarget,
}

/// A limit of the queue itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    None,
    RejectPublish,
    DropHead,
    RejectPublishDlx,
    /// The stored bytes of its tenant.
    Tenant,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Case {
    /// The name of the queue, and of its exchange and tenant.
    pub(super) name: String,
    pub(super) fifo: bool,
    pub(super) route: Route,
    pub(super) obstacle: Obstacle,
    pub(super) remedy: Remedy,
    pub(super) limit: Limit,
}

/// Each route with each obstacle that it can meet, and each remedy for that.
fn combinations() -> Vec<(Route, Obstacle, Remedy)> {
    use Remedy::{DeleteMessages, DrainTarget, FixTarget, Purge, Rebind, Redirect};
    let mut all = Vec::new();
    for route in [Route::Topic, Route::Exchange, Route::SecondDestination] {
        for obstacle in [Obstacle::Full, Obstacle::ReadOnly, Obstacle::SmallAndReadOnly, Obstacle::Missing] {
            let remedies = [Redirect, Rebind, DeleteMessages, Purge, FixTarget, DrainTarget];
            all.extend(remedies.map(|remedy| (route, obstacle, remedy)));
        }
    }
    all.retain(|&(route, obstacle, remedy)| {
        // A queue's bindings are deleted with it, so an exchange has no missing destination.
        let is_possible =
            if route == Route::Topic { remedy != Rebind } else { obstacle != Obstacle::Missing };
        is_possible && (remedy != DrainTarget || obstacle == Obstacle::Full)
    });
    all
}

/// Element `number` of `all` repeated for ever.
pub(super) fn cycle<T: Copy>(all: &[T], number: u64) -> T {
    all[usize::try_from(number % all.len() as u64).unwrap_or(0)]
}

impl Case {
    /// Consecutive seeds go through every combination with every limit, in standard and FIFO queues.
    pub(super) fn of(seed: u64) -> Vec<Self> {
        let combinations = combinations();
        let limits =
            [Limit::None, Limit::RejectPublish, Limit::DropHead, Limit::RejectPublishDlx, Limit::Tenant];
        let case = |index: u64| {
            let number = seed.wrapping_mul(CASES_PER_SEED).wrapping_add(index);
            let (route, obstacle, remedy) = cycle(&combinations, number.wrapping_mul(STRIDE));
            let (name, limit) = (format!("jobs-{index}"), cycle(&limits, number));
            Self { name, fifo: number % 4 != 3, route, obstacle, remedy, limit }
        };
        (0..CASES_PER_SEED).map(case).collect()
    }

    /// The queue that refuses the dead letters.
    pub(super) fn target(&self) -> String {
        format!("{}-dead", self.name)
    }

    pub(super) fn binding(&self, queue: &str) -> v1::Binding {
        let destination = Some(v1::Destination { kind: "queue".to_owned(), name: queue.to_owned() });
        v1::Binding { source: self.name.clone(), destination, ..Default::default() }
    }

    /// The settings that send dead letters to the target.
    pub(super) fn route_settings(&self) -> [(String, String); 2] {
        let (topic, exchange) = match self.route {
            Route::Topic => (self.target(), ""),
            Route::Exchange | Route::SecondDestination => (String::new(), self.name.as_str()),
        };
        [setting(DEAD_LETTER_TOPIC, topic), setting(DEAD_LETTER_EXCHANGE, exchange)]
    }

    pub(super) fn tenant(&self, max_stored_bytes: u64) -> v1::Tenant {
        let (name, max_stored_bytes) = (self.name.clone(), Some(max_stored_bytes));
        v1::Tenant { topics: vec![name.clone()], name, max_stored_bytes, ..Default::default() }
    }

    pub(super) async fn create(&self, client: &Client) -> Result<()> {
        let (queues, exchanges) = (client.queues(), client.exchanges());
        let mut target = local_queue(&self.target());
        if self.obstacle == Obstacle::Full {
            let limit = [setting("retention.bytes", TARGET_BYTES), setting("retention.overflow", "reject")];
            target.topic_config.extend(limit);
        }
        queues.create(target).await?;
        if self.route != Route::Topic {
            let config = v1::ExchangeConfig { kind: "fanout".to_owned(), ..Default::default() };
            exchanges.create(&self.name, config).await?;
            if self.route == Route::SecondDestination {
                exchanges.bind(self.binding(SPARE)).await?;
            }
            exchanges.bind(self.binding(&self.target())).await?;
        }
        queues.create(self.request()).await?;
        if self.obstacle == Obstacle::Missing {
            queues.delete(&self.target()).await?;
        }
        if self.limit == Limit::Tenant {
            client.users().apply_tenant(self.tenant(TENANT_BYTES)).await?;
        }
        Ok(())
    }

    fn request(&self) -> v1::CreateQueueRequest {
        let mut settings = vec![setting("queue.lease.ms", LEASE_MS), setting("queue.max.deliveries", 2)];
        settings.extend(self.route_settings().into_iter().filter(|(_, value)| !value.is_empty()));
        let overflow = match self.limit {
            Limit::RejectPublish => Some("reject-publish"),
            Limit::DropHead => Some("drop-head"),
            Limit::RejectPublishDlx => Some("reject-publish-dlx"),
            Limit::None | Limit::Tenant => None,
        };
        if let Some(overflow) = overflow {
            settings.extend([setting("queue.max.length", MAX_LENGTH), setting("queue.overflow", overflow)]);
        }
        let settings = settings.into_iter().collect();
        v1::CreateQueueRequest { fifo: self.fifo, settings, ..local_queue(&self.name) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn five_hundred_seeds_have_every_combination_with_every_limit_in_both_kinds_of_queue() {
        let cases = (1..=500).flat_map(Case::of).map(|case| Case { name: String::new(), ..case });
        assert_eq!(combinations().len(), 49);
        assert_eq!(cases.collect::<BTreeSet<_>>().len(), 49 * 5 * 2);
    }
}
