//! Compares a mirror with its source, and reverts to the source. See `docs/protocol/mirror-source.md`.

mod compare;
mod reader;
mod remote;
mod revert;
mod run;

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_auth::login::RegistryLogin;
use tidemill_broker_core::{
    Memory, MirrorJob, Mirrors, RequestError, SourceConfig, SourceTools,
    api::{MirrorTask, RevertOptions, schemas::WhichSchema},
    quoted,
};
use tidemill_kafka_wire::MIRROR_CLIENT_PREFIX;
use tidemill_types::mirror::MirrorRecord;
use tokio::sync::Semaphore;

use self::run::Run;
use crate::{
    Timing,
    client::{Pool, Source},
    schemas,
};

/// The unknown schemas that a broker requests from a source at a time.
const MAX_FETCHES: usize = 2;

pub(crate) struct Tools {
    sources: Vec<SourceConfig>,
    memory: Arc<Memory>,
    timing: Timing,
    fetches: Semaphore,
}

impl Tools {
    pub(crate) fn new(sources: Vec<SourceConfig>, memory: Arc<Memory>, timing: Timing) -> Self {
        Self { sources, memory, timing, fetches: Semaphore::new(MAX_FETCHES) }
    }

    fn registry_of(&self, mirror: &MirrorRecord) -> Option<&RegistryLogin> {
        self.sources.iter().find(|source| source.name == mirror.spec.source)?.schema_registry.as_ref()
    }
}

impl SourceTools for Tools {
    fn fetch_schema<'a>(
        &'a self,
        mirrors: &'a Mirrors,
        mirror: &'a MirrorRecord,
        which: WhichSchema,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            let Some(login) = self.registry_of(mirror) else { return Ok(false) };
            let _turn = self.fetches.acquire().await.map_err(|e| e.to_string())?;
            // Many consumers meet a new id at the same time.
            if mirrors.has_schema(which) {
                return Ok(true);
            }
            schemas::fetch(mirrors, mirror, login, &self.memory, which).await
        })
    }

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
            let registry = config.schema_registry.as_ref().or(self.registry_of(&job.record)).cloned();
            let client_id = format!("{MIRROR_CLIENT_PREFIX}{}", job.record.name);
            let source = Arc::new(Source::new(config, client_id, self.memory.source_responses()));
            let run = Run::new(
                job,
                Pool::new(source, job.record.source_cluster.clone()),
                registry,
                &self.memory,
                self.timing,
            );
            match task {
                MirrorTask::Compare => Box::pin(compare::run(&run)).await,
                MirrorTask::Revert(options) => Box::pin(revert::run(&run, &options)).await,
            }
        })
    }
}
