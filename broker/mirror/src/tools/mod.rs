//! Compares a mirror with its source, and reverts to the source. See `docs/protocol/mirror-source.md`.

mod compare;
mod reader;
mod remote;
mod revert;
mod run;

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_core::{
    Memory, MirrorJob, RequestError, SourceConfig, SourceTools,
    api::{MirrorTask, RevertOptions},
    quoted,
};
use tidemill_kafka_wire::MIRROR_CLIENT_PREFIX;

use self::run::Run;
use crate::{
    Timing,
    client::{Pool, Source},
};

pub(crate) struct Tools {
    pub(crate) sources: Vec<SourceConfig>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) timing: Timing,
}

impl SourceTools for Tools {
    fn run<'a>(
        &'a self,
        job: &'a MirrorJob,
        task: MirrorTask,
    ) -> BoxFuture<'a, Result<&'static str, RequestError>> {
        Box::pin(async move {
            let name = match &task {
                MirrorTask::Revert(RevertOptions { source: Some(name), .. }) => name,
                _ => &job.record.spec.source,
            };
            let Some(config) = self.sources.iter().find(|source| source.name == *name) else {
                return Err(RequestError::invalid(
                    "source",
                    quoted(name),
                    "a name in the brokers' mirror-sources",
                ));
            };
            let client_id = format!("{MIRROR_CLIENT_PREFIX}{}", job.record.name);
            let source = Arc::new(Source::new(config.clone(), client_id, self.memory.clone()));
            let run = Run::new(job, Pool::new(source, job.record.source_cluster.clone()), self.timing);
            // It is not retried, so that a wrong address is reported at once.
            run.pool.metadata(Some(Vec::new())).await.map_err(run::source_failed)?;
            match task {
                MirrorTask::Compare => Box::pin(compare::run(&run)).await,
                MirrorTask::Revert(options) => Box::pin(revert::run(&run, &options)).await,
            }
        })
    }
}
