//! Publishes the zones of the partitions' owners to this broker's group coordinators.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_broker_base::metadata::{Metadata, live_owner};
use tidemill_group::OwnerZones;
use tidemill_meta_client::MetaTable;
use tidemill_placement::Zones;
use tidemill_types::{MemberId, MemberRole};
use tokio::sync::watch;

use super::Groups;

/// A round visits every partition, so changes are collected for this long.
const MIN_PAUSE: Duration = Duration::from_secs(1);

/// `None` while the cluster has fewer than two zones.
pub(super) type Published = Option<Arc<OwnerZones>>;

/// Never ends, so that it does not stop the coordinators.
pub(super) async fn run(groups: &Groups, published: &watch::Sender<Published>) {
    if !groups.node.config().zone.is_empty() {
        let task =
            groups.node.background().task("zones of owners").on_change(groups.metadata.mirror().changed());
        let round = || {
            publish(&groups.metadata, published);
            std::future::ready(())
        };
        task.min_pause(MIN_PAUSE).run(round).await;
    }
    std::future::pending::<()>().await;
}

fn publish(metadata: &Metadata, published: &watch::Sender<Published>) {
    let has_zones = !Zones::of(metadata.mirror().table().members().map(Arc::as_ref)).is_empty();
    if has_zones {
        let owners = owner_zones(&metadata.mirror().table());
        if published.borrow().as_deref() != Some(&owners) {
            published.send_replace(Some(Arc::new(owners)));
        }
    }
}

fn owner_zones(table: &MetaTable) -> OwnerZones {
    let brokers = table.members_of(MemberRole::Broker).filter(|m| !m.zone.is_empty());
    let zones: BTreeMap<MemberId, Arc<str>> = brokers.map(|m| (m.id, Arc::from(m.zone.as_str()))).collect();
    let mut owners = OwnerZones::default();
    for p in table.partitions() {
        let (topic, index) = (owners.0.entry(p.id.topic).or_default(), p.id.index as usize);
        topic.resize(topic.len().max(index + 1), None);
        topic[index] = live_owner(p, table).and_then(|owner| zones.get(&owner.id)).cloned();
    }
    owners
}
