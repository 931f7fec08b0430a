//! The load of each broker.

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{BrokerLoad, BrokerSummary},
    error::RequestError,
    memory::max_resident_bytes,
    names::address,
    routing::Scoped,
};
use tidemill_types::{BookieState, Member, MemberRole};

use super::{Statistics, gather::PEER_TIMEOUT, report::AskLoad};

impl Statistics {
    /// All brokers in order of name, including those that have stopped.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn brokers<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<BrokerSummary>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let mut members: Vec<Member> = Vec::new();
            for member in self.metadata.mirror().table().members_of(MemberRole::Broker) {
                members.push(Member::clone(member));
            }
            members.sort_by(|a, b| a.name.cmp(&b.name));
            let ctx = &RequestContext::system(ctx.deadline.at_most(PEER_TIMEOUT));
            Ok(join_all(members.into_iter().map(|member| self.summary(ctx, member))).await)
        })
    }

    async fn summary(&self, ctx: &RequestContext, member: Member) -> BrokerSummary {
        let mut load = None;
        if member.id == self.node.member() {
            load = Some(self.load());
        } else if member.session.is_some() {
            match self.router.send(ctx, &address(&member.endpoint), Scoped((), AskLoad)).await {
                Ok(reported) => load = Some(reported),
                Err(error) => {
                    tracing::debug!(broker = member.name, %error, "a broker does not report its load");
                }
            }
        }
        BrokerSummary { name: member.name, is_draining: member.state == BookieState::Draining, load }
    }

    pub(super) fn load(&self) -> BrokerLoad {
        let (pools, table) = (self.node.memory().pools(), self.metadata.mirror().table());
        let bookies = table.members_of(MemberRole::Bookie).filter(|bookie| bookie.session.is_some());
        BrokerLoad {
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            used_bytes: pools.all().iter().map(tidemill_memory::Pool::used).sum(),
            max_bytes: max_resident_bytes(self.node.config().memory_bytes),
            is_short_of_memory: pools.exchanges.is_exhausted(),
            free_disk_bytes: bookies.map(|bookie| bookie.free_bytes).min().unwrap_or(0),
        }
    }
}
