//! `MirrorTools`: comparing and reverting mirrors through any broker.

use std::time::Duration;

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    BrokerSlot,
    api::{MirrorTask, RevertOptions},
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
            Ok(events.map(|item| item.map_err(status)).boxed())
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
