//! Settings and deletions. The subject `None` stands for the global settings.

use futures::future::BoxFuture;
use tidemill_proto::v1;
use tidemill_types::{
    TopicName,
    schema::{GLOBAL, SchemaAction},
};

use super::{Result, Schemas, claims, listing, rules};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::schemas::{EffectiveSettings, Refusal, SchemaId, SettingChange, SubjectMode, WhichVersion},
};

impl Schemas {
    /// Describes a subject, which need not exist. Its settings are also returned with their types, for the registry's API.
    ///
    /// # Errors
    /// `InvalidSubject`.
    pub fn subject<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(v1::Subject, EffectiveSettings)>> {
        Box::pin(async move {
            let table = self.table(ctx).await?;
            if let Some(subject) = subject {
                rules::check_subject(subject)?;
                ctx.require_not_denied(Permission::Describe, Resource::Subject(subject))?;
                ctx.require_not_denied(Permission::Inspect, Resource::Subject(subject))?;
                if !self.grants(ctx, &table).reads(subject) {
                    authorize(ctx, Permission::Inspect, Resource::Subject(subject))?;
                }
            }
            let name = subject.unwrap_or(GLOBAL);
            let (mut info, mut settings) = (listing::describe(&table, name)?, rules::settings(&table, name));
            if self.replica.upstream.follower(ctx).await?.is_some() {
                info.set_mode(v1::SubjectMode::ReadOnly);
                settings.mode = SubjectMode::ReadOnly;
            }
            Ok((info, settings))
        })
    }

    /// Changes one setting, and returns the previous settings.
    ///
    /// # Errors
    /// `InvalidSubject` or `NotPermitted`.
    pub fn configure<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: Option<&'a str>,
        change: SettingChange,
    ) -> BoxFuture<'a, Result<EffectiveSettings>> {
        Box::pin(async move {
            if let Some(subject) = subject {
                authorize(ctx, Permission::Configure, Resource::Subject(subject))?;
                rules::check_subject(subject)?;
            }
            let name = subject.unwrap_or(GLOBAL);
            loop {
                let table = self.table(ctx).await?;
                // An id that one subject assigns during a global import could be one that is yet to be imported.
                let concerns_all = matches!(change, SettingChange::Mode { mode: Some(mode), .. }
                    if mode == SubjectMode::Import || rules::settings(&table, GLOBAL).mode != SubjectMode::ReadWrite);
                if subject.is_none() || concerns_all {
                    authorize(ctx, Permission::Manage, Resource::Cluster)?;
                } else if table.versions(name).next().is_none() {
                    self.metadata.check_memory_for("subjects")?;
                }
                let settings = rules::changed_settings(&table, name, change)?;
                if settings.compatibility != table.settings(name).compatibility {
                    claims::check_holder(&table, name, None)?;
                }
                let action = SchemaAction::Configure(settings);
                if self.replica.store(ctx, &table, name, action).await? {
                    return Ok(rules::settings(&table, name));
                }
            }
        })
    }

    /// Deletes one version of a subject or all of them, and returns their numbers. Their ids stay readable.
    ///
    /// # Errors
    /// They do not exist, are referenced, claimed by another uid or read-only, or are not in the state that precedes this deletion.
    pub fn delete<'a>(
        &'a self,
        ctx: &'a RequestContext,
        subject: &'a str,
        which: Option<WhichVersion>,
        permanent: bool,
        claim_uid: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<u32>>> {
        Box::pin(async move {
            authorize(ctx, Permission::Delete, Resource::Subject(subject))?;
            rules::check_subject(subject)?;
            loop {
                let table = self.table(ctx).await?;
                let numbers = rules::deletion(&table, subject, which, permanent)?;
                claims::check_holder(&table, subject, claim_uid)?;
                let action = SchemaAction::Delete { numbers: numbers.clone(), permanent };
                if self.replica.store(ctx, &table, subject, action).await? {
                    return Ok(numbers);
                }
            }
        })
    }

    /// Removes a permanently deleted schema. Records that have its id become unreadable.
    ///
    /// # Errors
    /// `UnknownSchema` or `NotPermitted`.
    pub fn erase<'a>(&'a self, ctx: &'a RequestContext, id: SchemaId) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            let table = self.table(ctx).await?;
            table
                .schema(id)
                .ok_or_else(|| Refusal::UnknownSchema.because(format!("schema {id} not found")))?;
            self.metadata.refresh_metadata(ctx).await?;
            for version in table.versions_of(id) {
                authorize(ctx, Permission::Delete, Resource::Subject(&version.key.subject))?;
                rules::check_writable(&table, &version.key.subject)?;
                let naming = self.topics_naming(&version.key.subject);
                let named_after = self.record_subjects.topics(&table, version).into_iter();
                let mut with_strategy = named_after.filter(|topic| self.has_record_subjects(topic));
                if let Some(topic) = naming.first().map(TopicName::as_str).or_else(|| with_strategy.next()) {
                    return Err(Refusal::NotPermitted.because(format!(
                        "topic {topic} uses subject {:?}: remove its schema settings, or purge it, first",
                        version.key.subject
                    )));
                }
            }
            // The quorum checks the conditions of an erasure itself, so it is never decided again.
            self.replica.store(ctx, &table, GLOBAL, SchemaAction::Erase(id)).await?;
            self.table(ctx).await.map(drop)
        })
    }
}
