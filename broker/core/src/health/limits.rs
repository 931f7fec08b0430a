//! Warns of the limits that are nearly used up, before they stop writes. The quorum's leader reports its own limits.

use bytes::Bytes;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    access::RequestContext,
    api::HealthReason as Reason,
    error::RequestError,
    peers::{Forwarded, Service},
    routing::{AnyBroker, Scoped, declare_requests},
};
use tidemill_metadata::limits::MAX_CHAIN;
use tidemill_runtime::open_files;
use tidemill_types::{GroupName, PartitionId, usage::Usage};

use super::{
    Diagnostics,
    check::{PEER_TIMEOUT, Purpose, no_report},
    finding::{Finding, Subject},
    largest::Stored,
};

/// The first byte of this request among those of [`Service::Statistics`].
pub(crate) const LIMITS_TAG: u8 = 121;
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
    where tag = [0], target = AnyBroker, repeatable = true
    { Ok(diagnostics.own_limits()) }

    /// Asks which topics take the most disk space in a broker's partitions.
    AskLargest -> Vec<Stored>
    where tag = [1], target = AnyBroker, repeatable = true
    { Ok(Box::pin(diagnostics.own_largest()).await) }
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

    pub(super) async fn limit_findings(&self, ctx: &RequestContext, purpose: Purpose) -> Vec<Finding> {
        let (own, others) =
            (RequestContext::system(ctx.deadline.at_most(PEER_TIMEOUT)), self.metadata.named_other_brokers());
        let requests =
            others.iter().map(|(_, address)| self.router.send(&own, address, Scoped((), AskLimits)));
        let responses = join_all(requests).await;
        let (mut findings, mut limits) = (Vec::new(), self.own_limits());
        for ((name, address), response) in others.iter().zip(responses) {
            match response {
                Ok(reported) => limits.extend(reported),
                Err(error) => {
                    let broker = Subject::Broker(name.clone());
                    let finding = Finding::new(Reason::HealthUnknown, broker, "does not report its limits");
                    findings.push(finding.with_detail(error.to_string()));
                    // The check for the metric sends that broker no other request.
                    findings.extend((purpose == Purpose::Metric).then(|| no_report(address, &error)));
                }
            }
        }
        for (holder, text) in limits {
            let subject = match holder {
                Holder::Broker(name) => Subject::Broker(name),
                Holder::Partition(id) => Subject::Partition(id),
                Holder::Queue(name) => Subject::Queue(Some(name)),
            };
            findings.push(Finding::new(Reason::NearLimit, subject, text));
        }
        findings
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
    use tidemill_broker_base::routing::test_support::{bytes, response};
    use tidemill_types::TopicId;

    use super::*;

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
