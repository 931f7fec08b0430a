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
            let find = |name: &str| self.sources.iter().find(|source| source.name == name).cloned();
            let config = if let MirrorTask::Revert(RevertOptions { source: Some(name), .. }) = &task {
                let allowed = "a name in the brokers' mirror-sources";
                find(name).ok_or_else(|| RequestError::invalid("source", quoted(name), allowed))?
            } else {
                // The first request reports a source that is not configured.
                let name = job.record.spec.source.clone();
                find(&name).unwrap_or_else(|| SourceConfig { name, ..SourceConfig::default() })
            };
            let client_id = format!("{MIRROR_CLIENT_PREFIX}{}", job.record.name);
            let source = Arc::new(Source::new(config, client_id, self.memory.clone()));
            let run = Run::new(job, Pool::new(source, job.record.source_cluster.clone()), self.timing);
            match task {
                MirrorTask::Compare => Box::pin(compare::run(&run)).await,
                MirrorTask::Revert(options) => Box::pin(revert::run(&run, &options)).await,
            }
        })
    }
}
