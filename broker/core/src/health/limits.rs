//! Warns of the disks and the limits that are nearly used up, before they stop writes. The quorum's leader reports its own limits.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tidemill_metadata::limits::MAX_CHAIN;
use tidemill_runtime::open_files;
use tidemill_types::{
    GroupName, PartitionId,
    usage::{NEAR_LIMIT, Usage},
};

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};
use crate::{
    access::RequestContext,
    admin::bookies::ask_for_disks,
    api::Problem,
    error::RequestError,
    peers::{Forwarded, Service},
    routing::{AnyBroker, Scoped, declare_requests},
};

/// The first byte of this request among those of [`Service::Statistics`].
pub(crate) const LIMITS_TAG: u8 = 121;
/// A broker responds from memory.
const TIMEOUT: Duration = Duration::from_millis(1_500);
/// A quorum member asks its file system.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);
const DISK_FILLING: &str = "DiskFilling";
/// The most limits of one kind of holder that a broker reports.
const MAX_REPORTED: usize = 100;

/// Who has a limit. The order of the variants is the format between brokers.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Holder {
    Broker(String),
    Partition(PartitionId),
    Queue(GroupName),
}

declare_requests! {
    service = Service::Statistics, scope_tag = [LIMITS_TAG];
    pub(super) fn dispatch(diagnostics: &Diagnostics, ctx, scope: ());

    /// Asks which limits of a broker, of its partitions and of its queues are nearly used up.
    AskLimits -> Vec<(Holder, String)>
    where tag = [0], target = AnyBroker, level = 18, repeatable = true
    { Ok(diagnostics.own_limits()) }
}

impl Diagnostics {
    /// Starts another broker's request, which is encoded after [`LIMITS_TAG`].
    pub(crate) fn serve_limits<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &[u8],
    ) -> Result<Forwarded<'a, Bytes>, RequestError> {
        dispatch(self, ctx, request)
    }

    /// A broker or bookie that does not respond is left out, because it is reported as a problem.
    pub(super) async fn limit_warnings(&self, ctx: &RequestContext) -> Vec<Problem> {
        let (own, others) =
            (RequestContext::system(ctx.deadline.at_most(TIMEOUT)), self.metadata.other_brokers());
        let requests =
            join_all(others.iter().map(|other| self.router.send(&own, other, Scoped((), AskLimits))));
        let (responses, disks, of_quorum) = tokio::join!(
            requests,
            ask_for_disks(&self.metadata, &self.ownership, ctx.deadline),
            self.filling_quorum_disks()
        );
        let mut findings = Vec::new();
        for (bookie, disk) in disks {
            let usage = Usage::bytes("disk space", disk.total_bytes - disk.free_bytes, disk.total_bytes);
            if usage.is_near_limit() {
                let name = self.metadata.mirror().table().member(bookie).map(|member| member.name.clone());
                let subject = Subject::Bookie(name.unwrap_or_else(|| bookie.to_string()));
                findings.push(Finding::new(DISK_FILLING, subject, usage.to_string()));
            }
        }
        findings.extend(of_quorum);
        let mut limits = self.own_limits();
        for response in responses {
            match response {
                Ok(reported) => limits.extend(reported),
                Err(error) => tracing::debug!(%error, "a broker does not report its limits"),
            }
        }
        for (holder, text) in limits {
            let subject = match holder {
                Holder::Broker(name) => Subject::Broker(name),
                Holder::Partition(id) => Subject::Partition(id),
                Holder::Queue(name) => Subject::Queue(Some(name)),
            };
            findings.push(Finding::new(NEAR_LIMIT, subject, text));
        }
        self.describe(ctx, &findings)
    }

    async fn filling_quorum_disks(&self) -> Vec<Finding> {
        // A member can be known under several addresses.
        let mut found = BTreeMap::new();
        for (address, status) in self.metadata.client().status_of_all_within(QUORUM_TIMEOUT).await {
            let Ok(status) = status else { continue };
            let used = status.total_bytes.saturating_sub(status.free_bytes);
            let usage = Usage::bytes("disk space", used, status.total_bytes);
            if usage.is_near_limit() {
                let finding = Finding::new(DISK_FILLING, Subject::QuorumMember(address), usage.to_string());
                found.insert(status.node, finding);
            }
        }
        found.into_values().collect()
    }

    fn own_limits(&self) -> Vec<(Holder, String)> {
        let mut found = Vec::new();
        for log in self.ownership.owned().logs() {
            let chain = Usage::count("ledgers", log.ledger_count() as u64, MAX_CHAIN as u64);
            let size = log.size_and_limit().map(|(bytes, limit)| Usage::bytes("size", bytes, limit));
            let near = size.into_iter().chain([chain]).filter(Usage::is_near_limit);
            found.extend(near.map(|usage| (Holder::Partition(log.id()), usage.to_string())));
        }
        found.truncate(MAX_REPORTED);
        let queues = self.node.metrics().queues.series.all().into_iter();
        let near =
            queues.filter_map(|(name, counted)| Some((Holder::Queue(name), counted.near_limit?.to_string())));
        found.extend(near.take(MAX_REPORTED));
        let broker = || Holder::Broker(self.node.config().name.clone());
        let mut own = self.node.metrics().transactions.near_limit();
        own.extend(self.memory_usage());
        own.extend(open_files::usage().map(|(open, limit)| Usage::count("open files", open, limit)));
        found.extend(own.into_iter().filter(Usage::is_near_limit).map(|usage| (broker(), usage.to_string())));
        for (listener, usage) in self.node.memory().connection_counts().near_limit() {
            found.push((broker(), format!("{usage} on the listener {listener}")));
        }
        found
    }

    /// The pools whose contents last, and are refused when there is no room. One user, queue or partition may have all that a pool
    /// holds, so the limit is that of one holder.
    fn memory_usage(&self) -> [Usage; 11] {
        let pools = self.node.pools();
        [
            ("memory for topics, queues and exchanges", &pools.objects),
            ("memory for connections", &pools.connections),
            ("memory for channels and streams", &pools.channels),
            ("memory for consumer groups", &pools.groups),
            ("memory for idempotent producers", &pools.producers),
            ("memory for transactional ids", &pools.transactional_ids),
            ("memory for the backlogs of queues", &pools.queue_state),
            ("memory for deduplication ids", &pools.deduplication),
            ("memory for temporary queues", &pools.temporary_queues),
            ("memory for the messages of temporary queues", &pools.temporary_messages),
            ("memory for the messages of FIFO topics", &pools.fifo_topics),
        ]
        .map(|(what, pool)| Usage::bytes(what, pool.used(), pool.spec().per_holder))
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;
    use crate::routing::test_support::{bytes, response};

    #[test]
    fn the_format_is_fixed() {
        assert_eq!(bytes(AskLimits), [1, LIMITS_TAG, 0]);
        let decoded = response::<AskLimits>(&[1, 3, 0, 1, b'b', 0, 1, 8, 5, 0, 2, 1, b'q', 1, b't']);
        let expected = [
            (Holder::Broker("b".to_owned()), String::new()),
            (Holder::Partition(PartitionId { topic: TopicId(8), index: 5 }), String::new()),
            (Holder::Queue(GroupName::new("q").unwrap()), "t".to_owned()),
        ];
        assert_eq!(decoded, expected);
    }
}
