//! What one broker contributes. The order of the fields and variants here is the format between brokers.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Deserializer, Serialize};
use tidemill_broker_base::{
    access::{ClientReport, CredentialName, RequestContext, require_broker},
    api::{BrokerLoad, ConnectionDetails, ConnectionFilter, QueueStats, StuckApplication},
    availability::STATUS_TAG,
    deadline::Deadline,
    error::RequestError,
    peers::Service,
    routing::{AnyBroker, declare_requests},
};
use tidemill_broker_topics::groups::{figures::GroupFigures, retention::HORIZONS_TAG};
use tidemill_types::{GroupName, PartitionId, TopicId, tenant::Tenant};
use tokio::time::Instant;

use super::{
    Statistics,
    backlog_history::{STEPS, Series, TREND_STEPS},
    history::Sample,
    usage::UsageReport,
};
use crate::health::LIMITS_TAG;

/// Timeout for reading the sizes of ledgers from the quorum. What is read by then is remembered for the next request.
pub(super) const SIZES_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Question {
    Topics,
    Groups,
    Queues,
    Connections,
    Workers { queue: GroupName, queue_id: u64 },
    Traffic { steps: usize, samples_per_step: usize },
    Backlog { name: GroupName },
    RecentBacklogs { names: Vec<GroupName> },
    PartitionLags { name: GroupName },
}

/// Only the fields that belong to the question are filled.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    /// Bytes on the bookies, and bytes in all.
    pub(super) sizes: Vec<(PartitionId, u64, u64)>,
    /// Records and bytes per second.
    pub(super) writes: Vec<(TopicId, [f64; 2])>,
    pub(super) group_coordinators: Vec<u32>,
    pub(super) groups: Vec<GroupFigures>,
    /// Records per second.
    pub(super) commits: Vec<(GroupName, TopicId, f64)>,
    /// With the acknowledgements per second.
    pub(super) queues: Vec<(GroupName, QueueStats, f64)>,
    pub(super) clients: Vec<ClientReport>,
    /// The newest step first.
    pub(super) traffic: Vec<Sample>,
    pub(super) offload_backlog_bytes: u64,
    #[serde(skip_serializing_if = "Appended::is_empty", deserialize_with = "or_default")]
    pub(super) appended: Appended,
    /// The credential of each of the clients. It is sent only after `appended`.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "or_default")]
    pub(super) credentials: Vec<Option<CredentialName>>,
}

/// The end of a report. It is left out while it is empty.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Appended {
    /// The name of each of the report's clients.
    pub(super) client_names: Vec<String>,
    pub(super) backlog: Vec<Series>,
    /// The series of each name in the question, for the time that a trend covers.
    pub(super) recent_backlogs: Vec<Vec<Series>>,
    pub(super) partition_lags: Vec<(PartitionId, u64)>,
}

impl Appended {
    fn is_empty(&self) -> bool {
        self.client_names.is_empty()
            && self.backlog.is_empty()
            && self.recent_backlogs.is_empty()
            && self.partition_lags.is_empty()
    }
}

/// The format has no field names, so a missing field shows only as a failure to read it.
#[expect(clippy::unnecessary_wraps, reason = "serde requires this signature")]
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(deserializer).unwrap_or_default())
}

declare_requests! {
    service = Service::Statistics, scope_tag = [];
    pub(super) fn dispatch(statistics: &Statistics, ctx, scope: ());

    /// Describes a broker's connections that have channels. With an `owner`, it covers only those of that user.
    DescribeConnections { filter: ConnectionFilter, owner: Option<String> } -> Vec<ConnectionDetails>
    where tag = [100], target = AnyBroker, repeatable = true
    { statistics.describe_own(&filter, owner.as_deref()) }

    /// Closes such connections, and returns their names.
    CloseConnections { filter: ConnectionFilter, owner: Option<String>, reason: String } -> Vec<String>
    where tag = [101], target = AnyBroker, repeatable = false
    { Ok(statistics.close_own(&filter, owner.as_deref(), &reason)) }

    /// Asks for a broker's memory and uptime.
    AskLoad -> BrokerLoad
    where tag = [102], target = AnyBroker, repeatable = true
    { Ok(statistics.load()) }

    /// Asks which of a broker's groups and queues are stuck.
    AskStuck -> Vec<StuckApplication>
    where tag = [103], target = AnyBroker, repeatable = true
    { Ok(statistics.own_stuck()) }

    /// Asks for a broker's figures of a tenant.
    AskUsage { tenant: Box<Tenant> } -> UsageReport
    where tag = [104], target = AnyBroker, repeatable = true
    { Ok(statistics.own_usage(&tenant).await) }

    /// Asks for a broker's figures. The variant of the question takes the place of a tag, so keep this request last.
    Ask(question: Question) -> Report
    where tag = [], target = AnyBroker, repeatable = true
    { Ok(statistics.report(&question).await) }
}

impl Statistics {
    /// Returns this broker's figures to another broker, which applies its caller's grants.
    ///
    /// # Errors
    /// The caller is not a broker, or the request is malformed.
    pub fn serve_report<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a [u8],
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            require_broker(ctx)?;
            match Service::Statistics.after_version(request)? {
                [STATUS_TAG, rest @ ..] => self.availability.serve_status(ctx, rest)?.await,
                [LIMITS_TAG, rest @ ..] => self.diagnostics.serve_limits(ctx, rest)?.await,
                [HORIZONS_TAG, rest @ ..] => self.groups.retention.serve_horizons(ctx, rest)?.await,
                other => {
                    self.availability.check()?;
                    dispatch(self, ctx, other)?.await
                }
            }
        })
    }

    pub(super) async fn report(&self, question: &Question) -> Report {
        let mut report = Report::default();
        match question {
            Question::Topics => {
                let sizes = self.ownership.partition_sizes(Deadline::within(SIZES_TIMEOUT)).await;
                report.sizes = sizes.into_iter().map(|(id, size)| (id, size.local, size.total)).collect();
                report.writes = self.writes.lock().per_second(Instant::now()).into_iter().collect();
            }
            Question::Groups => {
                (report.group_coordinators, report.groups) = self.groups.figures().await;
                let rates = self.commits.lock().per_second(Instant::now());
                report.commits =
                    rates.into_iter().map(|((group, topic), [rate])| (group, topic, rate)).collect();
            }
            Question::Queues => report.queues = self.queue_coordinator.figures(),
            Question::Connections => report.clients = self.access.clients().connections(),
            Question::Workers { queue, queue_id } => {
                report.clients = self.access.clients().workers(queue, *queue_id);
            }
            Question::Traffic { steps, samples_per_step } => {
                report.traffic = self.history.lock().steps(*steps, *samples_per_step);
                report.offload_backlog_bytes = self.node.metrics().tier.backlog_bytes();
            }
            Question::Backlog { name } => report.appended.backlog = self.backlogs.lock().of(name, STEPS),
            Question::RecentBacklogs { names } => {
                let history = self.backlogs.lock();
                report.appended.recent_backlogs =
                    names.iter().map(|name| history.of(name, TREND_STEPS)).collect();
            }
            Question::PartitionLags { name } => {
                report.appended.partition_lags = self.groups.earlier_lags(name);
            }
        }
        report.appended.client_names =
            report.clients.iter_mut().map(|client| std::mem::take(&mut client.name)).collect();
        report.credentials = report.clients.iter_mut().map(|client| client.credential.take()).collect();
        report
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::routing::test_support::{bytes, response};
    use tidemill_types::ErrorCode;

    use super::*;

    #[test]
    fn the_format_of_questions_is_fixed() {
        let plain = [Question::Topics, Question::Groups, Question::Queues, Question::Connections];
        assert_eq!(plain.map(|question| bytes(Ask(question))), [[1, 0], [1, 1], [1, 2], [1, 3]]);
        let workers = Question::Workers { queue: GroupName::new("q").unwrap(), queue_id: 7 };
        assert_eq!(bytes(Ask(workers)), [1, 4, 1, b'q', 7]);
        assert_eq!(bytes(Ask(Question::Traffic { steps: 2, samples_per_step: 3 })), [1, 5, 2, 3]);
        assert_eq!(
            Service::Statistics.after_version(&[2, 0]).unwrap_err().code(),
            ErrorCode::InvalidArgument
        );
    }

    #[test]
    fn the_format_of_reports_is_fixed() {
        let rate: &[u8] = &1.5_f64.to_le_bytes();
        let fields: [&[&[u8]]; 9] = [
            &[&[1, 8, 5, 2, 3]],
            &[&[1, 8], rate, rate],
            &[&[1, 4]],
            &[&[1, 1, b'g', 2, 1, 1, 8, 1, 9]],
            &[&[1, 1, b'g', 8], rate],
            &[&[1, 1, b'q', 1, 2, 3, 4, 5, 1, 12, 7, 8, 9], rate],
            &[&[1, 1, b'l', 1, b'a', 1, b'u', 1, 6, 1, 7]],
            &[&[1], rate, rate, rate, &[2, 3, 4]],
            &[&[9]],
        ];
        let released = [vec![1], fields.concat().concat()].concat();
        let report = response::<Ask>(&released);
        assert_eq!(report.sizes, [(PartitionId { topic: TopicId(8), index: 5 }, 2, 3)]);
        assert_eq!((report.clients[0].user.as_str(), report.offload_backlog_bytes), ("u", 9));
    }

    #[test]
    fn appended_fields_come_last_and_may_be_absent() {
        let appended = Appended {
            client_names: vec!["c".into()],
            backlog: vec![(None, vec![Some(7)])],
            ..Appended::default()
        };
        let bytes = postcard::to_vec(&Report { appended, ..Report::default() }).unwrap();
        assert_eq!(bytes[..9], [0; 9]);
        assert_eq!(bytes[9..], [1, 1, b'c', 1, 0, 1, 1, 7, 0, 0]);
        let decoded = |bytes: &[u8]| postcard::from_bytes::<Report>(bytes).unwrap().appended;
        assert_eq!(decoded(&bytes).client_names, ["c"]);
        assert!(decoded(&bytes[..9]).is_empty());
    }
}
