//! Finds, logs and counts the bindings, alternates and dead-letter routes that are stopped, whether or not they have messages
//! to move.

use std::{collections::BTreeMap, ops::Bound, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::access::{Owners, Stop, owner_name};
use tidemill_broker_queues::{OwnedRoute, all_queues};
use tidemill_meta_client::MetaTable;
use tidemill_proto::v1::RouteSummary;
use tidemill_queue::{Options, keys};
use tidemill_routing::Hop;
use tidemill_runtime::background::Next;
use tidemill_types::{GroupRecord, Revision, exchange::ExchangeRecord, policy::PolicyRecord};
use tokio::time::Instant;

use super::{Exchanges, inspect::CHUNK};

/// The shortest time between two searches, except exact ones. A report for a request can be this old.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// How often everything is checked again while an owner has lost access, because any change of a route can then matter.
const RECHECK: Duration = Duration::from_secs(5);
/// How often everything is checked again otherwise, if the metadata has changed.
const IDLE_RECHECK: Duration = Duration::from_secs(60);
/// The most routes that a summary describes.
const MAX_EXAMPLES: usize = 5;

pub(super) fn add_route(summary: &mut RouteSummary, route: OwnedRoute<'_>, stop: &Stop) {
    summary.count += 1;
    if summary.examples.len() < MAX_EXAMPLES {
        summary.examples.push(format!("{route}: {stop}"));
    }
}

/// The routes that are stopped.
#[derive(Default, PartialEq)]
pub(crate) struct StoppedRoutes {
    pub(crate) all: RouteSummary,
    /// By the name of their owner.
    pub(crate) by_user: BTreeMap<String, RouteSummary>,
    /// The policies that have set up some of them, each with the reason for its first.
    policies: Vec<(Arc<PolicyRecord>, Stop)>,
}

impl StoppedRoutes {
    fn add(&mut self, table: &MetaTable, route: OwnedRoute<'_>, stop: Stop) {
        let owner = owner_name(route.owner().unwrap_or_default());
        add_route(&mut self.all, route, &stop);
        add_route(self.by_user.entry(owner.to_owned()).or_default(), route, &stop);
        if let Some(policy) = route.policy(table).filter(|policy| self.of_policy(policy).is_none()) {
            self.policies.push((policy, stop));
        }
    }

    /// Why a route that the policy has set up is stopped, if one is.
    pub(crate) fn of_policy(&self, policy: &PolicyRecord) -> Option<&Stop> {
        self.policies.iter().find(|(stopped, _)| **stopped == *policy).map(|(_, stop)| stop)
    }
}

/// What the last search has seen.
struct Search {
    owners: Arc<Owners>,
    revision: Revision,
    ended: Instant,
    /// Whether it has used no answer for an earlier revision.
    is_exact: bool,
}

/// The last search for stopped routes, and its result.
#[derive(Default)]
pub(super) struct Monitor {
    /// It is locked during a search.
    search: tokio::sync::Mutex<Option<Search>>,
    result: Mutex<Arc<StoppedRoutes>>,
}

impl Exchanges {
    /// Runs until the broker stops.
    pub(super) async fn report_routes(&self) {
        let task = self.node.background().task("routes").on_change(self.metadata.mirror().changed());
        let task = self.catalog.access().on_new_owners(task).every(RECHECK).min_pause(MIN_PAUSE);
        task.run_with((self, self.known_stopped_routes()), |(this, reported)| {
            Box::pin(this.report(reported))
        })
        .await;
    }

    async fn report(&self, reported: &mut Arc<StoppedRoutes>) -> Next {
        let metrics = &self.node.metrics().exchanges;
        metrics.set_counts(self.metadata.mirror().table().routing().counts());
        let stopped = self.find_stopped(Some(RECHECK)).await;
        let RouteSummary { count, examples } = &stopped.all;
        metrics.stopped.set(i64::try_from(*count).unwrap_or(i64::MAX));
        if stopped.all != reported.all {
            match count {
                0 => tracing::info!("all routes that revocations had stopped work again or are deleted"),
                count => tracing::warn!(
                    count,
                    examples = examples.join("; "),
                    "revocations have stopped routes; `tidemill user routes --stopped` lists them"
                ),
            }
        }
        *reported = stopped;
        // A change may have been too soon after the last search.
        let has_lost_access = self.catalog.access().owners().is_some_and(|owners| owners.has_lost_access());
        if has_lost_access || reported.all.count > 0 { Next::After(MIN_PAUSE) } else { Next::Interval }
    }

    /// The routes that are stopped according to this broker's copy of the users.
    pub(crate) async fn stopped_routes(&self) -> Arc<StoppedRoutes> {
        Box::pin(self.find_stopped(Some(MIN_PAUSE))).await
    }

    /// As [`Self::stopped_routes`], with the effect of every change in the mirror. Each change costs the next call a search.
    pub(super) async fn exact_stopped_routes(&self) -> Arc<StoppedRoutes> {
        Box::pin(self.find_stopped(None)).await
    }

    /// The routes that were stopped a few seconds ago.
    pub(crate) fn known_stopped_routes(&self) -> Arc<StoppedRoutes> {
        self.monitor.result.lock().clone()
    }

    /// Without `max_age`, the result is exact.
    async fn find_stopped(&self, max_age: Option<Duration>) -> Arc<StoppedRoutes> {
        let mut last = self.monitor.search.lock().await;
        let known = self.known_stopped_routes();
        let owners = self.catalog.access().owners();
        let Some(owners) = owners.filter(|owners| owners.has_users() && self.metadata.may_route()) else {
            return known;
        };
        let revision = self.metadata.mirror().table().last_change();
        let is_current = |last: &Search| {
            let Some(max_age) = max_age else { return last.is_exact && last.revision == revision };
            if known.all.count > 0 || owners.has_lost_access() {
                last.ended.elapsed() < max_age
            } else {
                last.revision == revision || last.ended.elapsed() < IDLE_RECHECK
            }
        };
        if last.as_ref().is_some_and(|last| Arc::ptr_eq(&last.owners, &owners) && is_current(last)) {
            return known;
        }
        let is_exact = max_age.is_none();
        if is_exact {
            owners.forget_older_answers(revision);
        }
        let mut stopped = StoppedRoutes::default();
        self.visit_routes(&mut |table, route| match self.catalog.check_route_with(&owners, table, route) {
            Ok(()) | Err(Stop::Unknown) => {}
            Err(stop) => stopped.add(table, route, stop),
        })
        .await;
        let stopped = Arc::new(stopped);
        *self.monitor.result.lock() = stopped.clone();
        *last = Some(Search { owners, revision, ended: Instant::now(), is_exact });
        stopped
    }

    /// Calls `visit` with the mirror's table for every route that may have an owner. It holds up no change for long.
    pub(super) async fn visit_routes(&self, visit: &mut (dyn FnMut(&MetaTable, OwnedRoute<'_>) + Send)) {
        let mirror = self.metadata.mirror();
        for queues in self.owned_queues().chunks(CHUNK) {
            for queue in queues {
                let settings = &queue.config.settings;
                visit(
                    &mirror.table(),
                    OwnedRoute::DeadLetters(&queue.name, settings, &Options::stored(settings)),
                );
            }
            tokio::task::yield_now().await;
        }
        for exchange in self.exchange_records() {
            if exchange.config.alternate.is_some() {
                visit(&mirror.table(), Hop::Alternate(&exchange).into());
            }
            let mut after = None;
            loop {
                let chunk = self.chunk(&exchange.name, None, after.as_deref());
                for record in &chunk {
                    visit(&mirror.table(), OwnedRoute::Binding(&record.binding));
                }
                tokio::task::yield_now().await;
                if chunk.len() < CHUNK {
                    break;
                }
                after = chunk.last().map(|record| record.binding.clone());
            }
        }
    }

    fn owned_queues(&self) -> Vec<Arc<GroupRecord>> {
        let table = self.metadata.mirror().table();
        all_queues(&table).filter(|queue| queue.config.settings.get(keys::OWNER).is_some()).cloned().collect()
    }

    fn exchange_records(&self) -> Vec<Arc<ExchangeRecord>> {
        let table = self.metadata.mirror().table();
        table
            .routing()
            .exchanges(Bound::Unbounded)
            .map(|exchange| table.routing().effective(exchange).clone())
            .collect()
    }
}
