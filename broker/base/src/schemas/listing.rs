//! Descriptions of subjects, and lists in pages. A page ends at an item that the caller was shown, so its token reveals no other name.

use futures::future::BoxFuture;
use tidemill_metadata::SchemaTable;
use tidemill_proto::v1;

use super::{Result, Schemas, read::uses, rules};
use crate::{
    access::{RequestContext, Work},
    api::{
        schemas::{Refusal, Registered, SubjectVersion, VersionKey, VersionState, WhichSchema},
        subjects::{LEVELS, MODES, Page, PageQuery, TYPES, encode},
    },
    memory::Charge,
};

/// A page of versions ends with the schema that takes it above this size.
const PAGE_BYTES: usize = 1 << 20;
/// A version in a list while that is built, without its subject's name and its schema.
const LISTED_VERSION_BYTES: usize = 256;
/// The name is copied when the version is selected, converted and encoded.
const NAME_COPIES: usize = 3;

fn list_bytes<'a>(versions: impl Iterator<Item = &'a SubjectVersion>) -> usize {
    versions.map(|version| LISTED_VERSION_BYTES + NAME_COPIES * version.key.subject.len()).sum()
}

pub(super) fn describe(table: &SchemaTable, subject: &str) -> Result<v1::Subject> {
    let in_state = |state| table.versions(subject).filter(move |version| version.state == state);
    let count = |state| u32::try_from(in_state(state).count()).unwrap_or(u32::MAX);
    let (settings, claim) = (rules::settings(table, subject), table.control(subject).claim.clone());
    let current = table.current(subject).map(|version| rules::registered(table, version)).transpose()?;
    Ok(v1::Subject {
        name: subject.to_owned(),
        compatibility: encode(LEVELS, settings.compatibility),
        mode: encode(MODES, settings.mode),
        own_compatibility: settings.own.compatibility.is_some(),
        own_mode: settings.own.mode.is_some(),
        claim: claim.map(|claim| v1::SubjectClaim { uid: claim.uid, owner: claim.owner }),
        versions: count(VersionState::Live),
        deleted_versions: count(VersionState::SoftDeleted),
        latest_version: in_state(VersionState::Live).last().map_or(0, |version| version.key.number),
        current_version: current.as_ref().map_or(0, |current| current.version.key.number),
        id: current.as_ref().map_or(0, |current| current.version.id.0),
        r#type: current.map_or(0, |current| encode(TYPES, current.record.content.schema_type)),
    })
}

/// The versions that a query selects in the subjects that are shown, until `visit` returns false.
fn scan(
    ctx: &RequestContext,
    table: &SchemaTable,
    query: &PageQuery,
    is_shown: &dyn Fn(&str) -> bool,
    visit: &mut dyn FnMut(&SubjectVersion) -> Result<bool>,
) -> Result<()> {
    let first = VersionKey { subject: query.prefix.as_str().into(), number: 0 };
    let after = query.after.as_ref().map_or(&first, |after| after.max(&first));
    let (mut subject, mut shown, mut scanned) = ("", false, 0);
    for version in table.versions_after(after) {
        if *version.key.subject != *subject {
            subject = &version.key.subject;
            if !subject.starts_with(&query.prefix) || (query.exact && subject != query.prefix) {
                break;
            }
            shown = is_shown(subject);
        }
        scanned += 1;
        if shown && version.state <= query.up_to && !visit(version)? {
            break;
        }
    }
    ctx.principal.charge_work(Work::Items(scanned));
    Ok(())
}

impl Schemas {
    /// Waits for the memory to build a list without pages from the versions of the subjects with a prefix. The caller keeps it
    /// until the encoded response is charged.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room before the deadline.
    pub fn reserve_list<'a>(
        &'a self,
        ctx: &'a RequestContext,
        prefix: &str,
    ) -> BoxFuture<'a, Result<Charge>> {
        let bytes = list_bytes(self.replica.cached().versions_under(prefix));
        Box::pin(async move { Ok(self.metadata.reserve_listing(ctx, bytes).await?) })
    }

    /// As [`Self::reserve_list`], for the versions that have a schema.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room before the deadline.
    pub fn reserve_uses<'a>(
        &'a self,
        ctx: &'a RequestContext,
        which: WhichSchema,
    ) -> BoxFuture<'a, Result<Charge>> {
        let bytes = list_bytes(uses(&self.replica.cached(), which));
        Box::pin(async move { Ok(self.metadata.reserve_listing(ctx, bytes).await?) })
    }

    /// A page of the subjects that the caller may see.
    ///
    /// # Errors
    /// Only those of every operation.
    pub fn subject_page<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: &'a PageQuery,
    ) -> BoxFuture<'a, Result<Page<v1::Subject>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            let grants = self.grants(ctx, &table);
            let mut page = Page::<v1::Subject> { items: Vec::new(), next: None };
            scan(ctx, &table, query, &|subject| grants.sees(subject), &mut |version| {
                match page.items.last() {
                    Some(last) if last.name == *version.key.subject => {}
                    Some(last) if page.items.len() >= query.limit => {
                        page.next = Some(VersionKey { subject: last.name.as_str().into(), number: u32::MAX });
                    }
                    _ => page.items.push(describe(&table, &version.key.subject)?),
                }
                Ok(page.next.is_none())
            })?;
            Ok(page)
        })
    }

    /// A page of the versions that the caller may read.
    ///
    /// # Errors
    /// `UnknownSubject` for an exact name.
    pub fn version_page<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: &'a PageQuery,
    ) -> BoxFuture<'a, Result<Page<Registered>>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            let grants = self.grants(ctx, &table);
            if query.exact {
                grants.authorize_read(&query.prefix)?;
            }
            let is_shown = |subject: &str| query.exact || grants.lists(subject);
            let (mut page, mut bytes) = (Page::<Registered> { items: Vec::new(), next: None }, 0);
            scan(ctx, &table, query, &is_shown, &mut |version| {
                if page.items.len() >= query.limit || bytes > PAGE_BYTES {
                    page.next = page.items.last().map(|last| last.version.key.clone());
                    return Ok(false);
                }
                let item = rules::registered(&table, version)?;
                bytes += item.record.content.bytes();
                page.items.push(item);
                Ok(true)
            })?;
            if query.exact && query.after.is_none() && page.items.is_empty() {
                return Err(Refusal::UnknownSubject.because(format!("subject {:?} not found", query.prefix)));
            }
            Ok(page)
        })
    }
}
