//! Runs this broker's group coordinators and keeps their view of the metadata current.

use std::sync::Arc;

use futures::FutureExt;
use tidemill_types::OFFSETS_TOPIC;
use tokio::sync::watch;

use super::{
    machine::{Environment, GroupMachine},
    view::{View, affects_view},
};
use crate::{broker::Broker, coordinator, route::Topic};

/// Runs until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut events = broker.mirror.events();
    let (current, view) = watch::channel(View::of(&broker.mirror.table()));
    let follow = async {
        while let Some(event) = events.next().await {
            if affects_view(&event) {
                // Building a view visits every topic and group, and it includes all changes that have arrived.
                while events.next().now_or_never().flatten().is_some() {}
                let new = View::of(&broker.mirror.table());
                current.send_if_modified(|view| {
                    let changed = view.topics != new.topics || view.configs != new.configs;
                    *view = new;
                    changed
                });
            }
        }
    };
    let env = Environment {
        view,
        mirror: broker.mirror.clone(),
        logs: broker.logs.clone(),
        metrics: broker.metrics.clone(),
    };
    let empty = |topic: &Topic, id| GroupMachine::new(env.clone(), id, topic.count);
    tokio::select! {
        // The view is brought up to date before a coordinator starts.
        biased;
        () = follow => {}
        () = coordinator::host::run(&broker, OFFSETS_TOPIC, &broker.groups.coordinators, empty) => {}
    }
}
