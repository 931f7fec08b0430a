//! Follows the schema registry of a mirror's source. Nothing about that is stored: it results from the brokers' sources and the
//! states of the mirror's topics.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use sha2::{Digest, Sha256};
use tidemill_broker_base::{
    access::{RequestContext, Work},
    api::{
        MAX_MIRROR_PROBLEMS, MirrorProblem, MirrorProblemKind as Kind,
        schema_import::{ImportMode, ImportProblem, RESERVED_IDS, RegistrySnapshot, SchemaDuty},
        schemas::WhichSchema,
    },
    deadline::Deadline,
    error::RequestError,
    schemas::{Importer, Upstream},
};
use tidemill_proto::v1;
use tidemill_types::{
    ErrorCode,
    mirror::{MirrorRecord, MirrorState, PromotionMode},
    schema::{ImportStep, SchemaPosition},
};
use tokio::time::Instant;

use super::{MirrorJob, Mirrors, lead::problem, round_context, table::Table};

/// How long a client waits for a schema that only the source has.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one snapshot may take to parse and store.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(300);

type Reply<'a, T> = BoxFuture<'a, Result<T, RequestError>>;

impl Mirrors {
    /// The URL of the registry of the mirror's source.
    pub(super) fn registry_of(&self, mirror: &MirrorRecord) -> Option<&str> {
        let source =
            self.node.config().mirror_sources.iter().find(|source| source.name == mirror.spec.source)?;
        Some(source.schema_registry.as_ref()?.url.trim_end_matches('/'))
    }

    pub(super) fn follows_registry(&self, table: &Table, mirror: &MirrorRecord) -> bool {
        self.registry_of(mirror).is_some() && {
            let topics = self.topics_of(table, &mirror.name);
            topics.is_empty()
                || topics.iter().any(|topic| !matches!(topic.copy.state, MirrorState::Promoted(_)))
        }
    }

    /// Once a topic of the source is promoted, its clients may have registered versions here.
    fn is_standby(&self, table: &Table, mirror: &MirrorRecord) -> bool {
        let mut copies =
            table.topics.values().filter(|copy| Some(&copy.source_cluster) == mirror.source_cluster.as_ref());
        !copies.any(|copy| copy.state.has_left_source()) && !self.topics_of(table, &mirror.name).is_empty()
    }

    /// `None` unless the mirror follows a registry, as far as this broker knows.
    #[must_use]
    pub fn schema_duty(&self, mirror: &str) -> Option<SchemaDuty> {
        let table = self.last_table();
        let record = table.mirrors.get(mirror).filter(|record| self.follows_registry(&table, record))?;
        let needs_final_pass =
            self.leads.lock().get(mirror).is_some_and(|lead| lead.schemas.needs_final_pass());
        Some(SchemaDuty { is_standby: self.is_standby(&table, record), needs_final_pass })
    }

    /// Whether this broker knows the schema without a request.
    #[must_use]
    pub fn has_schema(&self, which: WhichSchema) -> bool {
        self.schemas.is_cached(which)
    }

    /// Call it before the source is read, and give the result to [`Self::follow_schemas`].
    pub fn schema_position(&self) -> Reply<'_, SchemaPosition> {
        Box::pin(async move { self.schemas.position(&round_context()).await.map_err(RequestError::from) })
    }

    /// Stores what can be copied of a snapshot, on any broker, and returns the problems of the rest.
    pub fn follow_schemas<'a>(
        &'a self,
        mirror: &'a MirrorRecord,
        snapshot: &'a RegistrySnapshot,
        read_at: SchemaPosition,
    ) -> Reply<'a, Vec<ImportProblem>> {
        Box::pin(async move {
            let ctx = &RequestContext::system(Deadline::within(IMPORT_TIMEOUT));
            let (table, refuse) =
                (self.read_table(ctx).await?, |why| RequestError::new(ErrorCode::Conflict, why));
            let followers: Vec<_> =
                table.mirrors.values().filter(|m| self.follows_registry(&table, m)).collect();
            if let Some(other) = followers.iter().find(|m| self.registry_of(m) != self.registry_of(mirror)) {
                return Err(refuse(format!(
                    "mirror {} follows another registry, and a cluster can follow only one",
                    other.name
                )));
            }
            let Some(current) = followers.iter().find(|m| m.name == mirror.name) else {
                return Err(refuse("the mirror no longer follows its source's registry".to_owned()));
            };
            let importer =
                if self.is_standby(&table, current) { Importer::Standby(read_at) } else { Importer::Mirror };
            let report = self.schemas.import_as(ctx, snapshot, importer, ImportMode::Partial).await?;
            // Deleting the mirror also makes the registry writable.
            if report.changes.iter().any(|change| change.is_added) {
                self.reserve_schema_ids(ctx, mirror).await?;
            }
            Ok(report.problems)
        })
    }

    /// Notes the outcome of the leader's pass. `complete_from` is its start, if it has covered all subjects.
    pub fn report_schemas(
        &self,
        mirror: &str,
        complete_from: Option<Instant>,
        mut problems: Vec<&ImportProblem>,
    ) {
        problems.sort();
        let kind = |found: &ImportProblem| {
            if found.blocks() { Kind::SchemasNotCopied } else { Kind::SchemasIncomplete }
        };
        let shown = problems
            .iter()
            .take(MAX_MIRROR_PROBLEMS)
            .map(|found| problem(kind(found), None, &found.to_string()));
        self.with_lead(mirror, |lead| lead.schemas.note_pass(complete_from, shown.collect()));
    }

    /// Leaves the next ids to the source, which may have assigned them already, or may stay in use. The gap depends on the
    /// cluster, so that two clusters that take over from each other do not continue with the same id.
    pub(super) fn reserve_schema_ids<'a>(
        &'a self,
        ctx: &'a RequestContext,
        mirror: &'a MirrorRecord,
    ) -> Reply<'a, ()> {
        Box::pin(async move {
            if self.registry_of(mirror).is_none() { Ok(()) } else { self.skip_schema_ids(ctx).await }
        })
    }

    fn skip_schema_ids<'a>(&'a self, ctx: &'a RequestContext) -> Reply<'a, ()> {
        Box::pin(async move {
            let hash = Sha256::digest(self.node.cluster_id().to_string());
            let gap = RESERVED_IDS + u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]]) % RESERVED_IDS;
            self.schemas.store_steps(ctx, vec![ImportStep::ReserveIds(gap)]).await.map_err(RequestError::from)
        })
    }

    /// The state of the registry's copy in a status. It adds the warning about a forced promotion.
    pub(super) fn schema_status(
        &self,
        table: &Table,
        mirror: &MirrorRecord,
        topics: &[v1::MirrorTopic],
        problems: &mut Vec<MirrorProblem>,
    ) -> Option<&'static str> {
        self.registry_of(mirror)?;
        if topics.iter().any(|topic| topic.promotion == PromotionMode::Forced.name()) {
            let why = "a forced promotion can miss the newest schemas; once the source's registry responds, run `tidemill schema import`";
            problems.push(problem(Kind::SchemasIncomplete, None, why));
        }
        Some(if !self.follows_registry(table, mirror) {
            "Finished"
        } else if problems.iter().any(|problem| problem.kind == Kind::SchemasNotCopied) {
            "Failing"
        } else {
            "Following"
        })
    }

    /// The mirrors that this broker leads and that cannot copy all schemas.
    pub(crate) fn failing_registries(&self) -> Vec<String> {
        let mut names = Vec::new();
        names.extend(
            self.leads
                .lock()
                .iter()
                .filter(|(_, lead)| lead.schemas.is_failing())
                .map(|(name, _)| name.clone()),
        );
        names.retain(|name| self.schema_duty(name).is_some());
        names
    }

    async fn registry_follower(
        &self,
        ctx: &RequestContext,
    ) -> Result<Option<Arc<MirrorRecord>>, RequestError> {
        if self.node.config().mirror_sources.iter().all(|source| source.schema_registry.is_none()) {
            return Ok(None);
        }
        let table = self.read_table(ctx).await?;
        Ok(table.mirrors.values().find(|mirror| self.follows_registry(&table, mirror)).cloned())
    }
}

impl Upstream for Mirrors {
    fn follower<'a>(&'a self, ctx: &'a RequestContext) -> Reply<'a, Option<String>> {
        Box::pin(async move { Ok(self.registry_follower(ctx).await?.map(|mirror| mirror.name.clone())) })
    }

    fn fetch<'a>(&'a self, ctx: &'a RequestContext, which: WhichSchema) -> Reply<'a, bool> {
        Box::pin(async move {
            let Some(mirror) = self.registry_follower(ctx).await? else { return Ok(false) };
            let front = self
                .tools
                .front
                .get()
                .ok_or_else(|| RequestError::not_ready("it does not read sources yet"))?;
            ctx.principal.charge_work(Work::Lookups(1));
            let fetched =
                ctx.deadline.at_most(FETCH_TIMEOUT).bound(front.fetch_schema(self, &mirror, which)).await;
            // The error can name a subject that the caller may not describe.
            fetched.unwrap_or_else(|_| Err("timeout".to_owned())).map_err(|error| {
                tracing::debug!(mirror = %mirror.name, %error, "cannot copy a schema that a client needs");
                let why = format!(
                    "the schema is unknown here, and mirror {} cannot get it from its source now",
                    mirror.name
                );
                RequestError::new(ErrorCode::NotReady, why)
            })
        })
    }
}

impl MirrorJob {
    /// Leaves the ids after the highest one here to the source.
    pub fn reserve_schema_ids(&self) -> Reply<'_, ()> {
        Box::pin(async move { self.mirrors.skip_schema_ids(&round_context()).await })
    }

    /// The versions here that the source lacks, with the problems that an import of the source would have.
    pub fn schemas_missing_from<'a>(&'a self, source: &'a RegistrySnapshot) -> Reply<'a, RegistrySnapshot> {
        Box::pin(async move {
            let (ctx, schemas) =
                (&RequestContext::system(Deadline::within(IMPORT_TIMEOUT)), &self.mirrors.schemas);
            let report = schemas.import_as(ctx, source, Importer::Mirror, ImportMode::DryRun).await?;
            let missing = schemas.missing_from(ctx, source).await?;
            Ok(RegistrySnapshot { problems: report.problems, ..missing })
        })
    }
}
