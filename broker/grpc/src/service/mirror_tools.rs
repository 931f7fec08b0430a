//! `MirrorTools`: comparing and reverting mirrors through any broker.

use std::time::Duration;

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    BrokerSlot,
    api::{JobCounts, JobEvent, JobFinding, MirrorTask, RevertOptions},
};
use tidemill_proto::v1::{self, mirror_tools_server::MirrorTools};
use tonic::{Request, Status};

use super::dispatch::{Reply, call};
use crate::convert::{error::status, mirror, optional};

type Events = BoxStream<'static, Result<v1::MirrorToolEvent, Status>>;

/// The service.
pub(crate) struct MirrorToolsService(pub(crate) BrokerSlot);

impl MirrorToolsService {
    async fn start(&self, request: Request<(String, Vec<String>, MirrorTask)>) -> Reply<Events> {
        call(&self.0, request, |broker, ctx, (name, topics, task)| async move {
            let events = broker.mirrors().start_job(&ctx, &name, mirror::patterns(&topics), task).await?;
            Ok(events.map(|item| item.map(event).map_err(status)).boxed())
        })
        .await
    }
}

#[tonic::async_trait]
impl MirrorTools for MirrorToolsService {
    type CompareMirrorStream = Events;
    type RevertMirrorStream = Events;

    async fn compare_mirror(&self, request: Request<v1::CompareMirrorRequest>) -> Reply<Events> {
        self.start(request.map(|r| (r.name, r.topics, MirrorTask::Compare))).await
    }

    async fn revert_mirror(&self, request: Request<v1::RevertMirrorRequest>) -> Reply<Events> {
        let decode = |r: v1::RevertMirrorRequest| {
            let (source, wait) = (optional(r.source), Duration::from_millis(r.wait_ms.into()));
            (r.name, r.topics, MirrorTask::Revert(RevertOptions { source, dry_run: r.dry_run, wait }))
        };
        self.start(request.map(decode)).await
    }
}

fn event(event: JobEvent) -> v1::MirrorToolEvent {
    let mut encoded = v1::MirrorToolEvent::default();
    match event {
        JobEvent::Progress(activity, done, total) => {
            encoded.progress = Some(v1::MirrorToolProgress { activity, done, total });
        }
        JobEvent::Finding(JobFinding { is_error, reason, topic, message }) => {
            let topic = topic.map(|name| name.to_string()).unwrap_or_default();
            encoded.finding =
                Some(v1::MirrorToolFinding { is_error, reason: reason.to_owned(), topic, message });
        }
        JobEvent::Topic(name, JobCounts { records, different, compacted, unverified, lag }) => {
            let name = name.to_string();
            encoded.topic =
                Some(v1::MirrorToolTopic { name, records, different, compacted, unverified, lag });
        }
        JobEvent::Offset { group, partition: (topic, partition), here, source } => {
            encoded.offset = Some(v1::MirrorToolOffset {
                group: group.to_string(),
                topic: topic.to_string(),
                partition,
                here: here.map(|offset| offset.0),
                source: source.map(|offset| offset.0),
            });
        }
        JobEvent::Outcome(outcome) => outcome.clone_into(&mut encoded.outcome),
    }
    encoded
}
