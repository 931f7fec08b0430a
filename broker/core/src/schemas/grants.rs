//! Who may read a subject. A denial of `read` wins over everything that stands in for the grant.

use std::collections::BTreeSet;

use tidemill_metadata::SchemaTable;

use super::{Result, rules};
use crate::access::{Permission, RequestContext, Resource, Work, authorize, permits, require_caller};

/// Whether a grant on the subject or on its topic allows reading it.
pub(super) fn reads_directly(ctx: &RequestContext, subject: &str) -> bool {
    let uses =
        |resource| permits(ctx, Permission::Read, resource) || permits(ctx, Permission::Write, resource);
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
    (uses(Resource::Subject(subject)) || topic.is_some_and(|topic| uses(Resource::Topic(topic))))
        && !ctx.is_denied(Permission::Read, Resource::Subject(subject))
}

/// Whether the caller may read the subject, or one that references it.
pub(super) fn reads(ctx: &RequestContext, table: &SchemaTable, subject: &str) -> bool {
    reads_directly(ctx, subject)
        || (!ctx.is_denied(Permission::Read, Resource::Subject(subject))
            && reads_referrer(ctx, table, subject))
}

fn reads_referrer(ctx: &RequestContext, table: &SchemaTable, subject: &str) -> bool {
    let (mut pending, mut seen): (Vec<_>, _) = (table.versions(subject).collect(), BTreeSet::new());
    let mut is_found = false;
    while !is_found && let Some(version) = pending.pop() {
        let new = table.referrers(&version.key).filter(|id| seen.insert(*id));
        is_found = new.flat_map(|id| table.versions_of(id)).any(|referrer| {
            pending.push(referrer);
            reads_directly(ctx, &referrer.key.subject)
        });
    }
    ctx.principal.charge_work(Work::Items(seen.len()));
    is_found
}

pub(super) fn authorize_read(ctx: &RequestContext, table: &SchemaTable, subject: &str) -> Result<()> {
    require_caller(ctx)?;
    if !reads(ctx, table, subject) {
        authorize(ctx, Permission::Read, Resource::Subject(subject))?;
    }
    rules::check_subject(subject)
}

/// Whether a list may show the subject's name.
pub(super) fn sees(ctx: &RequestContext, subject: &str) -> bool {
    let resource = Resource::Subject(subject);
    permits(ctx, Permission::Describe, resource)
        || (reads_directly(ctx, subject) && !ctx.is_denied(Permission::Describe, resource))
}
