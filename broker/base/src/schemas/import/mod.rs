//! Copies another registry's versions with their ids, for users and for mirrors.

mod upstream;

use std::sync::Arc;

use futures::future::BoxFuture;
pub use tidemill_kafka_client::schema_import::Importer;
use tidemill_metadata::SchemaTable;
use tidemill_types::{
    ErrorCode,
    schema::{GLOBAL, ImportStep, MAX_NAME_BYTES, SchemaAction, SchemaPosition},
};

pub use self::upstream::Upstream;
pub(super) use self::upstream::UpstreamSlot;
use super::{Result, Schemas, parsing::input_bytes, read::uses, rules, source};
use crate::{
    access::{Permission, RequestContext, Resource, Work, authorize},
    api::{
        schema_import::{ImportMode, ImportProblem, ImportReport, Plan, RegistrySnapshot, SourceVersion},
        schemas::{
            Refusal, Registered, SchemaContent, SchemaParser, SchemaRecord, SchemaSource, SubjectVersion,
            VersionState, WhichSchema,
        },
    },
    error::RequestError,
};

/// A command ends with the step that takes it above this size.
const COMMAND_BYTES: usize = 256 << 10;

type Decode = Box<dyn FnOnce() -> Result<RegistrySnapshot, RequestError> + Send>;

impl Schemas {
    /// Copies versions and levels without checking their compatibility. It is safe to repeat. The request is
    /// decoded only for an authorized caller.
    ///
    /// # Errors
    /// `NotPermitted` while a mirror follows a registry. What cannot be copied is in the report.
    pub fn import<'a>(
        &'a self,
        ctx: &'a RequestContext,
        decode: Decode,
        mode: ImportMode,
    ) -> BoxFuture<'a, Result<ImportReport>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            let snapshot = &decode()?;
            for subject in snapshot.versions.keys().map(|key| &key.subject).chain(snapshot.levels.keys()) {
                for permission in
                    [Permission::Read, Permission::Write, Permission::Configure, Permission::Delete]
                {
                    ctx.require_not_denied(permission, Resource::Subject(subject))?;
                }
            }
            for reference in snapshot.versions.values().flat_map(|version| &version.content.references) {
                ctx.require_not_denied(Permission::Read, Resource::Subject(&reference.version.subject))?;
            }
            self.import_as(ctx, snapshot, Importer::User, mode).await
        })
    }

    /// Plans the import of `snapshot` for `importer`, and stores it as far as `mode` allows.
    pub fn import_as<'a>(
        &'a self,
        ctx: &'a RequestContext,
        snapshot: &'a RegistrySnapshot,
        importer: Importer,
        mode: ImportMode,
    ) -> BoxFuture<'a, Result<ImportReport>> {
        Box::pin(async move {
            let mut plan = Plan::new((*self.table(ctx).await?).clone(), snapshot, importer);
            while let Some((version, input)) = plan.next_to_parse() {
                let (parser, content) = (self.parser, version.content.clone());
                let input = input.and_then(|input| {
                    self.parsing.check_size(input_bytes(&input)).map_err(|error| error.to_string())?;
                    Ok(input)
                });
                let bytes = input.as_deref().map_or(0, input_bytes);
                let job = move || Ok(parse(parser, content, input));
                let (record, problem) = self.parsing.run(ctx, bytes, Box::new(job)).await?;
                let record = SchemaRecord { guid: version.guid.unwrap_or(record.guid), ..record };
                plan.add(version, record, problem.as_deref());
            }
            let (steps, report) = plan.finish();
            if importer == Importer::User && !steps.is_empty() {
                self.replica.upstream.check_writable(ctx).await?;
            }
            let is_blocked = report.problems.iter().any(ImportProblem::blocks);
            if mode == ImportMode::Partial || (mode == ImportMode::Complete && !is_blocked) {
                if report.changes.iter().any(|change| change.is_added) {
                    self.metadata.check_memory_for("schemas")?;
                }
                self.store_steps(ctx, steps).await?;
            }
            Ok(report)
        })
    }

    /// Stores the steps of an import. Fails with `CONFLICT` if a schema was erased meanwhile.
    pub async fn store_steps(&self, ctx: &RequestContext, steps: Vec<ImportStep>) -> Result<()> {
        for steps in commands(steps) {
            if !self.replica.store(ctx, &self.replica.cached(), GLOBAL, SchemaAction::Import(steps)).await? {
                let why = "a schema was erased during the import; repeat it";
                return Err(RequestError::new(ErrorCode::Conflict, why).into());
            }
        }
        Ok(())
    }

    /// The permanently deleted versions that the caller may read. A copy of this registry needs them, because their ids are served.
    ///
    /// # Errors
    /// Only those of every operation.
    pub fn purged<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, Result<Vec<SubjectVersion>>> {
        self.readable_versions(ctx, |_, version| version.state == VersionState::Purged)
    }

    /// The versions that the caller may read and that are current because a manifest was reverted.
    ///
    /// # Errors
    /// Only those of every operation.
    pub fn reverted<'a>(&'a self, ctx: &'a RequestContext) -> BoxFuture<'a, Result<Vec<SubjectVersion>>> {
        self.readable_versions(ctx, |table, v| {
            table.control(&v.key.subject).reverted_to == Some(v.key.number)
        })
    }

    fn readable_versions<'a>(
        &'a self,
        ctx: &'a RequestContext,
        is_wanted: fn(&SchemaTable, &SubjectVersion) -> bool,
    ) -> BoxFuture<'a, Result<Vec<SubjectVersion>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            ctx.principal.charge_work(Work::Items(table.versions_under("").count()));
            let grants = self.grants(ctx, &table);
            let wanted = table.versions_under("").filter(|v| is_wanted(&table, v));
            Ok(wanted.filter(|v| grants.lists(&v.key.subject)).cloned().collect())
        })
    }

    /// The versions of a schema that the caller may see, in any state. A mirror's source is not asked.
    ///
    /// # Errors
    /// `UnknownSchema` if there is none.
    pub fn stored_uses<'a>(
        &'a self,
        ctx: &'a RequestContext,
        which: WhichSchema,
    ) -> BoxFuture<'a, Result<Vec<SubjectVersion>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            let all: Vec<_> = uses(&table, which)
                .filter(|v| self.grants(ctx, &table).sees(&v.key.subject))
                .cloned()
                .collect();
            if all.is_empty() { Err(Refusal::UnknownSchema.because("schema not found")) } else { Ok(all) }
        })
    }

    /// The registry's current position.
    pub async fn position(&self, ctx: &RequestContext) -> Result<SchemaPosition> {
        Ok(self.table(ctx).await?.position())
    }

    /// The versions here that `other` does not have.
    pub async fn missing_from(
        &self,
        ctx: &RequestContext,
        other: &RegistrySnapshot,
    ) -> Result<RegistrySnapshot> {
        let (table, mut missing) = (self.table(ctx).await?, RegistrySnapshot::default());
        for version in table.versions_under("").filter(|v| !other.versions.contains_key(&v.key)) {
            let Registered { version, record } = rules::registered(&table, version)?;
            let copy = SourceVersion { version, guid: Some(record.guid), content: record.content.clone() };
            missing.versions.insert(copy.version.key.clone(), copy);
        }
        Ok(missing)
    }
}

/// Records need every id, so a schema is kept even if it cannot be parsed. The reason is then returned with it.
fn parse(
    parser: &dyn SchemaParser,
    content: SchemaContent,
    input: Result<Arc<SchemaSource>, String>,
) -> (SchemaRecord, Option<String>) {
    if let Ok(input) = &input
        && let Ok(forms) = parser.parse(input)
    {
        return (source::record(parser, content, &forms), None);
    }
    (source::unparsed_record(parser, &content), input.and_then(|input| parser.parse_stored(&input)).err())
}

fn commands(steps: Vec<ImportStep>) -> Vec<Vec<ImportStep>> {
    let (mut all, mut current, mut bytes) = (Vec::new(), Vec::new(), 0);
    for step in steps {
        if let ImportStep::Version { record: Some(record), .. } = &step {
            bytes += record.content.bytes();
        }
        bytes += MAX_NAME_BYTES;
        current.push(step);
        if bytes > COMMAND_BYTES {
            all.push(std::mem::take(&mut current));
            bytes = 0;
        }
    }
    all.extend((!current.is_empty()).then_some(current));
    all
}
