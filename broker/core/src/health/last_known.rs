//! What this broker can tell about the members while the quorum does not respond.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
    metadata::live_owner,
};
use tidemill_broker_topics::admin::members::member;
use tidemill_proto::v1::ClusterStatusResponse;
use tidemill_types::MemberId;

use super::{Diagnostics, check::Purpose};

impl Diagnostics {
    /// A status with only the members. `None` if the quorum responds, which the caller should then ask.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn members_without_quorum<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Option<ClusterStatusResponse>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            if self.reach_quorum(ctx, Purpose::Request).await.is_ok() {
                return Ok(None);
            }
            let table = self.metadata.mirror().table();
            let mut owned: HashMap<MemberId, u64> = HashMap::new();
            for owner in table.partitions().filter_map(|partition| live_owner(partition, &table)) {
                *owned.entry(owner.id).or_default() += 1;
            }
            let members = table.members().map(|m| member(m, owned.get(&m.id).copied().unwrap_or(0)));
            Ok(Some(ClusterStatusResponse {
                cluster: self.node.cluster_id().to_string(),
                members: members.collect(),
                stale: true,
                ..ClusterStatusResponse::default()
            }))
        })
    }
}
