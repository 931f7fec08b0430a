//! Reads a client's schema, and finds the versions that already have it.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;

use super::{Result, Schemas, apply, identity::Wanted, parsing::input_bytes, rules, source};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::schemas::{
        Imported, LATEST_VERSION, MissingMetadata, Refusal, RegistryError, SchemaContent, SchemaId,
        SchemaRecord, SchemaSource, SubjectVersion, VersionKey,
    },
};

/// A schema in a request.
pub(super) struct Submission<'a> {
    pub(super) subject: &'a str,
    pub(super) content: &'a SchemaContent,
    /// Versions that are not stored yet, and that its references may name.
    pub(super) pending: &'a [(VersionKey, SchemaContent)],
    /// What a caller needs who may not read the subject.
    pub(super) permission: Permission,
    pub(super) metadata: MissingMetadata,
    /// Whether the operation is one that serializers use.
    pub(super) is_printed: bool,
    /// Whether it brings its id from another registry. It is then taken as it is.
    pub(super) is_imported: bool,
}

impl<'a> Submission<'a> {
    pub(super) fn new(subject: &'a str, content: &'a SchemaContent, permission: Permission) -> Self {
        let metadata = MissingMetadata::Inherit;
        Self { subject, content, pending: &[], permission, metadata, is_printed: false, is_imported: false }
    }
}

/// A client's schema. It is valid with the references in `table`, unless it is imported or the subject has it already.
pub(super) struct Candidate {
    pub(super) table: Arc<SchemaTable>,
    pub(super) source: Arc<SchemaSource>,
    /// What a new version would store.
    pub(super) record: SchemaRecord,
    /// The stored schemas that count as the same.
    ids: BTreeSet<SchemaId>,
}

impl Candidate {
    /// The newest version of the subject that has this schema, and the id and number of `wanted`.
    pub(super) fn find(&self, subject: &str, wanted: Imported, deleted: bool) -> Option<&SubjectVersion> {
        rules::find(&self.table, subject, &self.ids, wanted, deleted)
    }
}

/// Replaces [`LATEST_VERSION`] in the references.
fn with_numbers(table: &SchemaTable, content: &SchemaContent) -> Result<SchemaContent> {
    let mut content = content.clone();
    for key in
        content.references.iter_mut().map(|r| &mut r.version).filter(|key| key.number == LATEST_VERSION)
    {
        let latest = table.versions(&key.subject).filter(|version| rules::is_live(version)).last();
        let why = || format!("invalid reference: subject {:?} has no latest version", key.subject);
        let number = latest.ok_or_else(|| Refusal::InvalidSchema.because(why()))?.key.number;
        key.number = number;
    }
    Ok(content)
}

/// What a new version of the subject inherits, if anything.
fn inheritance(table: &SchemaTable, subject: &str) -> Option<String> {
    let latest = table.versions(subject).filter(|version| rules::is_live(version)).last()?;
    let next = table.versions(subject).last()?.key.number.saturating_add(1);
    let metadata = &table.schema(latest.id)?.content.metadata;
    (!metadata.is_empty()).then(|| source::inherited_metadata(metadata, next))
}

impl Schemas {
    pub(super) fn candidate<'a>(
        &'a self,
        ctx: &'a RequestContext,
        submission: Submission<'a>,
    ) -> BoxFuture<'a, Result<Candidate>> {
        Box::pin(async move {
            let Submission { subject, content, pending, is_printed, is_imported, .. } = submission;
            let stored = self.table(ctx).await?;
            self.admit_submission(ctx, &stored, &submission)?;
            let table = if pending.is_empty() {
                stored.clone()
            } else {
                Arc::new(apply::with_pending(&stored, pending))
            };
            let content = with_numbers(&table, content)?;
            let source = source::resolve(&table, &content)?;
            self.parsing.check_size(input_bytes(&source))?;
            let inherits = submission.metadata == MissingMetadata::Inherit
                && content.metadata.is_empty()
                && !is_imported;
            let inherited = inherits.then(|| inheritance(&table, subject)).flatten();
            let is_metadata_inherited = inherited.is_some();
            let (parser, input) = (self.parser, source.clone());
            let job = move || {
                let parsed = parser.parse(&input);
                let record = |content: SchemaContent| match &parsed {
                    Ok(forms) => source::record(parser, content, forms),
                    Err(_) => source::unparsed_record(parser, &content),
                };
                let heir = inherited.map(|metadata| record(SchemaContent { metadata, ..content.clone() }));
                let own = record(content);
                Ok((own.fingerprint, heir.unwrap_or(own), parsed.err()))
            };
            let (fingerprint, record, problem) =
                self.parsing.run(ctx, input_bytes(&source), Box::new(job)).await?;
            let ids = table.ids_of(fingerprint).collect();
            let mut new = Candidate { table, source, record, ids };
            if is_imported || new.find(subject, Imported::default(), false).is_some() {
                return Ok(new);
            }
            new.ids.extend(new.table.ids_of(new.record.fingerprint));
            let wanted = Wanted { subject, content: &new.record.content, is_metadata_inherited, is_printed };
            let equivalent = self.equivalent_ids(ctx, (&stored, &new.table), wanted).await?;
            new.ids.extend(equivalent);
            match problem {
                Some(why) if new.find(subject, Imported::default(), true).is_none() => Err(invalid(&why)),
                _ => Ok(new),
            }
        })
    }

    fn admit_submission(
        &self,
        ctx: &RequestContext,
        table: &SchemaTable,
        submission: &Submission<'_>,
    ) -> Result<()> {
        let Submission { subject, content, pending, permission, .. } = *submission;
        if !self.grants(ctx, table).reads(subject) {
            authorize(ctx, permission, Resource::Subject(subject))?;
        }
        rules::check_subject(subject)?;
        apply::check_pending(subject, pending)?;
        let mut referenced = BTreeSet::new();
        for content in pending.iter().map(|(_, content)| content).chain([content]) {
            source::check_references(&content.references)?;
            referenced.extend(content.references.iter().map(|reference| &reference.version.subject));
        }
        // Otherwise a reference would make any subject readable.
        referenced.into_iter().try_for_each(|subject| self.grants(ctx, table).authorize_read(subject))
    }
}

fn invalid(why: &str) -> RegistryError {
    Refusal::InvalidSchema.because(format!("invalid schema: {why}"))
}
