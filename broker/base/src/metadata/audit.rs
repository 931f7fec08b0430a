//! Logs the changes that commands make. The matches are exhaustive, so that nobody adds a command without deciding on its line.

use futures::future::BoxFuture;
use tidemill_meta_client::MetaTable;
use tidemill_types::{
    Claim, MemberId, PartitionId, Version,
    meta::{Command, ControlAction, ControlReply, Rejection, TombstoneRef, TopicWish},
};

use super::Metadata;
use crate::{
    access::RequestContext,
    audit::{Audit, Change, Fields, Logged, control_outcome, groups, mirrors, outcome_of, topics},
    config::BrokerConfig,
    error::RequestError,
};

/// The changes of a control command that is in progress.
pub(super) struct ControlAudit {
    audit: Audit,
    /// The claims on the topics that it applies.
    claims: Vec<Option<Claim>>,
}

impl Metadata {
    /// A partition as the details of a change name it, such as `orders/0`.
    pub fn partition_label(&self, id: PartitionId) -> String {
        format!("{}/{}", self.live_topic_name(id.topic).unwrap_or_else(|| format!("#{}", id.topic)), id.index)
    }

    /// Logs what `command` is about to change.
    pub(super) fn audit_command<'a>(
        &'a self,
        ctx: &'a RequestContext,
        command: &'a Command,
    ) -> BoxFuture<'a, Audit> {
        Box::pin(async move {
            let is_current = has_old_state(&self.mirror.table(), command);
            if !is_current && let Err(error) = self.refresh_metadata(&ctx.elevated()).await {
                tracing::debug!(%error, "the old values in an audit line may be out of date");
            }
            let change = of_command(&self.mirror.table(), command, self.node.config());
            ctx.audit_each([change]).await
        })
    }

    /// Logs what `action` is about to change.
    pub(super) fn audit_control(
        &self,
        ctx: &RequestContext,
        action: &ControlAction,
    ) -> BoxFuture<'static, ControlAudit> {
        let table = self.mirror.table();
        let changes = of_control(&table, action, self.node.config());
        let claim = |spec: &TopicWish| topics::claim_of(&table, table.topic_by_name(&spec.name)?.id);
        let claims = applied_topics(action).into_iter().map(claim).collect();
        drop(table);
        let audit = ctx.audit_each(changes);
        Box::pin(async move { ControlAudit { audit: audit.await, claims } })
    }
}

impl ControlAudit {
    /// Logs the outcomes, and returns `result`.
    pub(super) fn finish(
        self,
        result: Result<Result<ControlReply, Rejection>, RequestError>,
        broker: &BrokerConfig,
    ) -> Logged<Result<ControlReply, Rejection>> {
        let Self { audit, claims } = self;
        audit.finish_each(result, |decision, index, change| {
            // The quorum knows better than this broker's mirror what a topic was like.
            if let Ok(ControlReply::Applied(each)) = decision
                && let Some(Ok(applied)) = each.get(index)
            {
                *change = topics::applied(applied, claims.get(index).and_then(Option::as_ref), broker);
            }
            outcome_of(decision, |reply| control_outcome(reply, index))
        })
    }
}

/// Whether `table` is known to have what `command` replaces.
fn has_old_state(table: &MetaTable, command: &Command) -> bool {
    match command {
        Command::AlterTopic { topic, version, .. } => {
            table.topic(*topic).is_some_and(|t| Some(t.version) == *version)
        }
        Command::DeleteTopic { topic, .. } => table.topic(*topic).is_some(),
        Command::ConfigureGroup { name, version, .. } | Command::RemoveGroup { name, version, .. } => {
            *version == Some(table.group(name).map_or(Version(0), |group| group.version))
        }
        _ => true,
    }
}

fn of_command(table: &MetaTable, command: &Command, broker: &BrokerConfig) -> Option<Change> {
    match command {
        Command::CreateTopic { name, partitions, config } => {
            let change = topics::created(name.as_str(), (*partitions, config), broker);
            Some(change.expected(table.topic_by_name(name).is_none()))
        }
        Command::AlterTopic { topic, partitions, config, .. } => Some(match table.topic(*topic) {
            Some(old) => {
                let new = (partitions.unwrap_or(old.partitions), config.as_ref().unwrap_or(&old.config));
                topics::altered(old, new, broker)
            }
            None => topics::by_id("alter topic", table, *topic),
        }),
        Command::DeleteTopic { topic, .. } => Some(topics::by_id("delete topic", table, *topic)),
        Command::ConfigureGroup { name, version, config } => groups::configured(table, name, *version, config),
        Command::RemoveGroup { name, .. } => {
            let unknown = || Change::group(groups::REMOVE, name).expected(false);
 Some(table.group(name).map_or_else(unknown, |old| groups::removed(name, &old.config)))
        }
        Command::SetMemberState { member, state, .. } => {
            let old = table.member(*member).map(|old| format!("{:?}", old.state).to_lowercase());
            let fields = |state| Fields::default().with_some("state", state);
            let new = Some(format!("{state:?}").to_lowercase());
            Some(of_bookie("change bookie state", table, *member).with_fields(Some(&fields(old)), &fields(new)))
        }
        // These are sent in other ways, and logged there.
        Command::Control(_)
        | Command::Queues(_)
        | Command::DeleteRecords { .. }
        | Command::ForceClose(_)
        | Command::Restore(_)
        // These are the cluster's own work on sessions, partitions and ledgers.
        | Command::Init { .. }
        | Command::BookieBoot(_)
        | Command::OpenSession(_)
        | Command::CloseSession
        | Command::ExpireSession { .. }
        | Command::EndSession { .. }
        | Command::Tick { .. }
        | Command::ReportBookies(_)
        | Command::Assign(_)
        | Command::Acquire(_)
        | Command::Release(_)
        | Command::Evict(_)
        | Command::CreateLedger(_)
        | Command::ChangeEnsemble(_)
        | Command::StartRecovery { .. }
        | Command::StartRecoveries(_)
        | Command::TakeOver(_)
        | Command::Roll(_)
        | Command::Close { .. }
        | Command::Append(_)
        | Command::AdvanceLogStart { .. }
        | Command::SetLogStart { .. }
        | Command::DropChain { .. }
        | Command::AllocateProducerIds { .. }
        | Command::RemoveLedger { .. }
        | Command::StartRepair(_)
        | Command::FinishRepair(_)
        | Command::MarkChecked { .. }
        | Command::Compact(_)
        | Command::Tier(_) => None,
    }
}

fn applied_topics(action: &ControlAction) -> Vec<&TopicWish> {
    match action {
        ControlAction::ApplyTopics(specs) => specs.iter().collect(),
        ControlAction::ApplyCheckedTopics(specs) => specs.iter().map(|(spec, _)| spec).collect(),
        _ => Vec::new(),
    }
}

/// One element for each item of `action`.
fn of_control(table: &MetaTable, action: &ControlAction, broker: &BrokerConfig) -> Vec<Option<Change>> {
    let of_tombstones = |action, tombstones: &[TombstoneRef]| -> Vec<_> {
        tombstones.iter().map(|tombstone| topics::by_id(action, table, tombstone.topic)).collect()
    };
    let changes = match action {
        ControlAction::ApplyTopics(_) | ControlAction::ApplyCheckedTopics(_) => {
            applied_topics(action).into_iter().map(|spec| topics::to_apply(table, spec, broker)).collect()
        }
        ControlAction::TombstoneTopics(deletions) => deletions
            .iter()
            .map(|deletion| {
                let exists = table.topic_by_name(&deletion.name).is_some_and(|t| !table.is_tombstone(t.id));
                Change::topic("delete topic", &deletion.name).with("purge after ms", deletion.purge_after_ms).expected(exists)
            })
            .collect(),
        ControlAction::RestoreTopics(tombstones) => of_tombstones("restore topic", tombstones),
        ControlAction::PurgeTopics(tombstones) => of_tombstones("purge topic", tombstones),
        ControlAction::ReleaseClaims(claims) => {
            claims.iter().map(|claim| Change::topic("release claim", &claim.name).with("claim uid", &claim.uid)).collect()
        }
        ControlAction::AcquireOperatorEpoch { holder } => {
            vec![Change::cluster("acquire operator epoch").with("holder", holder)]
        }
        ControlAction::AnnounceRestart { member, restarting } => {
            vec![of_bookie(if *restarting { "announce restart" } else { "cancel restart" }, table, *member)]
        }
        ControlAction::SetBucket(Some(url)) => vec![Change::cluster("remember bucket").with("bucket", url)],
        ControlAction::SetBucket(None) => vec![Change::cluster("forget bucket")],
        ControlAction::LowerTime { wall_ms } => {
            vec![Change::cluster("lower time").with_move("time", Some(table.wall_ms()), Some(*wall_ms))]
        }
        ControlAction::ChangeMirror { name, change } => return mirrors::of_topics(table, name, change, broker),
        ControlAction::ChangeMarks { topic, change: tidemill_types::growth::MarkChange::Lift(group) } => {
            let topic = table.topic(*topic).map_or_else(|| topic.to_string(), |t| t.name.to_string());
            vec![Change::new("lift marks", "group", group.to_string()).with("topic", topic)]
        }
        // Their senders log them, because only they know the old values.
        ControlAction::PutUser(_)
        | ControlAction::DeleteUser { .. }
        | ControlAction::ChangeRouting(_)
        | ControlAction::ChangeTenants(_)
        | ControlAction::ChangeSchemas(_)
        | ControlAction::RaiseFeatureLevel { .. }
        // The quorum logs this one.
        | ControlAction::SetClientAccess { .. }
        // Members report these about themselves.
        | ControlAction::AdvertiseListeners { .. }
        | ControlAction::SetNode { .. }
        | ControlAction::SetStalled { .. }
        | ControlAction::ChangeMarks { .. }
        | ControlAction::CheckEpoch => Vec::new(),
    };
    changes.into_iter().map(Some).collect()
}

fn of_bookie(action: &'static str, table: &MetaTable, id: MemberId) -> Change {
    let name = table.member(id).map_or_else(|| id.to_string(), |bookie| bookie.name.clone());
    Change::new(action, "bookie", name).with("id", id)
}
