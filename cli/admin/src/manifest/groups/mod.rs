//! ConsumerGroups: planned by the operator's own code. Without an operator nobody comes back for what has to wait, so that is told
//! as a refusal.

mod dry_run;
mod queue;
mod show;

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_cli_common::{
    connect::{failed, lookup_failed},
    error::CliError,
    output, table,
};
use tidemill_client::{Client, ClientError, ErrorCode, Groups, ResetTo, v1};
use tidemill_crd::{
    ConsumerGroup, Outcome,
    group::{GroupMode, current_queue_state},
    plan::{self, ClusterGate, GroupAction, GroupObject, GroupObserved, GroupPlan, Refusal, plan_group},
    wire,
};
use tidemill_types::{GroupName, StartAt, exchange::Destination};

use self::show::Shown;
use super::{
    bindings,
    kind::Kind,
    read::{Manifest, Object},
    show::not_found,
    topics::Done,
};
use crate::{
    no_effect::{self, Config},
    queue::losses,
};

/// Groups that are asked for at once.
const AT_ONCE: usize = 16;
/// Looks and changes of one group; the second look finds nothing to do.
const ROUNDS: usize = 3;

/// With `as_exported`, a queue that no object declares has its settings too, as `get` prints it.
async fn observe(groups: &Groups, name: &str, as_exported: bool) -> Result<Option<Shown>, ClientError> {
    let mut described = match groups.describe(name).await {
        Ok(described) => described,
        Err(e) if e.code == Some(ErrorCode::UnknownGroup) => return Ok(None),
        Err(e) => return Err(e),
    };
    let config = groups.config(name).await?.map(|(config, _)| config);
    if let Some(queue) =
        config.as_ref().filter(|c| as_exported && matches!(c.mode.as_str(), "queue" | "fifo-queue"))
    {
        let topics = queue.settings.get("queue.topics").into_iter().flat_map(|list| list.split(','));
        let topics = topics.map(str::to_owned).collect();
        described.declaration.get_or_insert(v1::GroupDeclaration { topics, ..Default::default() });
    }
    Ok(Some(Shown { seen: wire::group::seen(&described, config.as_ref()), described }))
}

fn groups_of(manifests: &[Manifest]) -> Vec<(&Manifest, &ConsumerGroup)> {
    let of = |m: &Manifest| matches!(m.object, Object::Group(_));
    let all = manifests.iter().filter(|m| of(m));
    all.filter_map(|m| if let Object::Group(g) = &m.object { Some((m, &**g)) } else { None }).collect()
}

async fn planned(
    groups: &Groups,
    m: &Manifest,
    group: &ConsumerGroup,
    deleted: bool,
) -> Result<(GroupPlan, bool), ClientError> {
    let seen = observe(groups, group.group_name(), m.unmanaged_export).await?.map(|s| s.seen);
    let declared = seen.as_ref().is_some_and(|s| s.config.is_some());
    let (uid, owner) = (m.uid(), m.owner());
    let object = GroupObject { group, uid: &uid, owner: &owner, deleted };
    let plan = plan_group(object, &GroupObserved { gate: ClusterGate::Open, group: seen, behind: None });
    Ok((plan, declared))
}

/// What existing queues can lose by their manifests, one line for each.
pub(super) async fn irreversible(client: &Client, manifests: &[Manifest]) -> Result<Vec<String>, CliError> {
    let (groups, queues) = (client.groups(), client.queues());
    let mut lines = Vec::new();
    for (m, group) in groups_of(manifests) {
        let (plan, declared) =
            planned(&groups, m, group, false).await.map_err(|e| lookup_failed(&e, "manage:group"))?;
        for action in plan.actions {
            let GroupAction::Declare { wish, .. } = action else { continue };
            if !declared || wish.mode == GroupMode::Stream {
                continue;
            }
            match queues.describe(&wish.name).await {
                Ok(queue) => lines.extend(losses::of(&queue, &Config::new(&wish.settings))),
                Err(e) if e.code == Some(ErrorCode::UnknownQueue) => {}
                Err(e) => return Err(lookup_failed(&e, "manage:queue")),
            }
        }
    }
    Ok(lines)
}

/// Makes each group be as its manifest says, or tells what that would change.
pub(super) async fn apply<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let groups = client.groups();
    let compacted = &dry_run::compacted_topics(manifests);
    let one = |(m, group): (&'a Manifest, &'a ConsumerGroup)| {
        let groups = groups.clone();
        async move { applied(&groups, m, group, dry_run, compacted).await.map(|done| (m, done)) }
    };
    stream::iter(groups_of(manifests)).map(one).buffered(AT_ONCE).try_collect().await
}

async fn applied(
    groups: &Groups,
    m: &Manifest,
    group: &ConsumerGroup,
    dry_run: bool,
    compacted: &dry_run::Compacted<'_>,
) -> Result<Done, CliError> {
    if group.spec.paused {
        return Ok(Done::Paused);
    }
    // The export of a group that was never configured has nothing to apply.
    let spec = &group.spec;
    let bare = spec.topics.is_empty()
        && spec.assignment.is_none()
        && spec.start_at.is_none()
        && spec.offsets_retention.is_none()
        && spec.reset.is_none();
    let mut done = Done::Unchanged;
    for round in 0..ROUNDS {
        let (plan, declared) =
            planned(groups, m, group, false).await.map_err(|e| lookup_failed(&e, "manage:group"))?;
        let same = if declared { plan.differences.is_empty() && spec.reset.is_none() } else { bare };
        if m.unmanaged_export && same && done == Done::Unchanged && exists(groups, group).await? {
            return Ok(done);
        }
        if !plan.actions.is_empty() && done == Done::Unchanged {
            done = if declared { Done::Configured(plan.differences.clone()) } else { Done::Created };
        }
        if plan.actions.is_empty() {
            return Ok(match plan.verdict.outcome {
                // What was done is done, and something is left.
                Outcome::Working | Outcome::Rejected | Outcome::Retrying => {
                    Done::Refused(plan.verdict.reason, plan.verdict.message)
                }
                _ => done,
            });
        }
        for action in plan.actions {
            if let (GroupAction::Declare { wish, .. }, 0) = (&action, round) {
                let settings = Config::new(&wish.settings);
                m.warn(no_effect::of_queue(&settings, &settings));
                m.warn(no_effect::of_deduplication(&settings, &settings, wish.mode == GroupMode::FifoQueue));
            }
            let result = match action {
                action if !dry_run => carry_out(groups, action).await,
                // A new consumer group has no settings that the cluster could refuse.
                GroupAction::Declare { wish, claim, from_uid }
                    if declared || wish.mode != GroupMode::Stream =>
                {
                    let config = wire::group::declare(&wish, &claim, from_uid).config.unwrap_or_default();
                    dry_run::check(groups, &wish.name, config, compacted).await
                }
                _ => Ok(()),
            };
            match result {
                Ok(()) => {}
                Err(e) if e.code.is_some_and(|c| !c.retryable() && c != ErrorCode::OutcomeUnknown) => {
                    return Ok(refused(&e));
                }
                Err(e) => return Err(failed(&e)),
            }
        }
        if dry_run {
            break;
        }
    }
    Ok(done)
}

async fn exists(groups: &Groups, group: &ConsumerGroup) -> Result<bool, CliError> {
    Ok(observe(groups, group.group_name(), false).await.map_err(|e| failed(&e))?.is_some())
}

fn refused(e: &ClientError) -> Done {
    let code = e.code.map(|c| c.wire().to_owned()).unwrap_or_default();
    let verdict = plan::refused(&Refusal { code, message: e.message.clone(), ..Refusal::default() });
    Done::Refused(verdict.reason, verdict.message)
}

async fn carry_out(groups: &Groups, action: GroupAction) -> Result<(), ClientError> {
    match action {
        GroupAction::Declare { wish, claim, from_uid } => {
            groups.declare(wire::group::declare(&wish, &claim, from_uid)).await.map(drop)
        }
        GroupAction::Reset { name, topics, id, shown, to, evict } => {
            let topics: Vec<String> = topics.into_iter().collect();
            let to = match to {
                StartAt::Earliest => ResetTo::Earliest,
                StartAt::Latest => ResetTo::Latest,
                StartAt::Timestamp(ms) => ResetTo::Timestamp(ms),
            };
            groups.reset_once(&name, &topics, &to, (&id, &shown), evict).await.map(drop)
        }
        GroupAction::Release { name, uid } => groups.release(&name, &uid, false).await.map(drop),
        GroupAction::Remove { name, uid } => groups.release(&name, &uid, true).await.map(drop),
    }
}

/// What stands in manifests, by their own policies; answers what was refused.
pub(super) async fn delete<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let groups = client.groups();
    let mut out = Vec::new();
    for (m, group) in groups_of(manifests) {
        let (plan, _) =
            planned(&groups, m, group, true).await.map_err(|e| lookup_failed(&e, "manage:group"))?;
        let Some(action) = plan.actions.into_iter().next() else {
            if plan.verdict.outcome == Outcome::Done {
                output::note(&format!("note: {}: {}", m.full_name(), plan.verdict.message));
            } else {
                out.push((m, Done::Refused(plan.verdict.reason, plan.verdict.message)));
            }
            continue;
        };
        let retained = matches!(action, GroupAction::Release { .. });
        if !dry_run && let Err(e) = carry_out(&groups, action).await {
            if e.code.is_some_and(|c| !c.retryable() && c != ErrorCode::OutcomeUnknown) {
                out.push((m, refused(&e)));
                continue;
            }
            return Err(failed(&e));
        }
        told(&m.full_name(), group.group_name(), retained, dry_run)?;
    }
    Ok(out)
}

fn told(object: &str, group: &str, retained: bool, dry_run: bool) -> Result<(), CliError> {
    let suffix = if dry_run { " (dry run)" } else { "" };
    output::print(&format!("{object} deleted{suffix}\n"))?;
    if retained {
        output::note(&format!(
            "note: group {group} and its offsets are kept; `tidemill group delete {group}` deletes them"
        ));
    }
    Ok(())
}

/// By name, without a manifest: the claim is freed, the group stays.
pub(super) async fn let_go(
    client: &Client,
    names: &[String],
    namespace: &str,
    dry_run: bool,
) -> Result<(), CliError> {
    let all = listed(client, Kind::ConsumerGroup, names, namespace).await?;
    for (name, s) in names.iter().zip(all) {
        let full = format!("{}/{name}", Kind::ConsumerGroup.full());
        let Some(claim) = s.claim else {
            let why = format!("group {} is not managed by a manifest", s.name);
            return Err(CliError::new(full, why, ErrorCode::UnknownGroup)
                .help(format!("`tidemill group delete {}` deletes the group and its offsets", s.name)));
        };
        // Somebody else's object would bring it back.
        if claim.uid != plan::manifest_uid(namespace, &show::object_of(Some(&claim), &s.name).1) {
            let why = format!("group {} is claimed by {}", s.name, claim.owner);
            return Err(CliError::new(full, why, ErrorCode::GroupClaimed)
                .help("delete the object that owns it, or give its namespace with -n"));
        }
        if !dry_run {
            client.groups().release(&s.name, &claim.uid, false).await.map_err(|e| failed(&e))?;
            let queue = GroupName::new(&s.name).ok().map(|name| (Destination::Queue(name), claim.uid));
            bindings::release(client, queue.into_iter().collect()).await?;
        }
        told(&full, &s.name, true, dry_run)?;
    }
    Ok(())
}

/// The groups and queues that are named, or all.
async fn listed(
    client: &Client,
    kind: Kind,
    names: &[String],
    namespace: &str,
) -> Result<Vec<v1::GroupSummary>, CliError> {
    let mut all = client.groups().list().await.map_err(|e| failed(&e))?;
    // The coordinators of groups know only the queues that an object declares.
    let queues = crate::queue::state::all(client).await.map_err(|e| failed(&e))?;
    if kind == Kind::Queue {
        let names: BTreeSet<&str> = queues.iter().map(|queue| queue.name.as_str()).collect();
        all.groups.retain(|group| names.contains(group.name.as_str()));
    }
    all.groups
        .extend(queues.into_iter().map(|queue| v1::GroupSummary { name: queue.name, ..Default::default() }));
    // The sort is stable, so the summary with a claim is the one that stays.
    all.groups.sort_by(|a, b| a.name.cmp(&b.name));
    all.groups.dedup_by(|a, b| a.name == b.name);
    if !all.missing.is_empty() {
        let n = all.missing.len();
        output::note(&format!("warning: {n} coordinators did not respond, so their groups are not listed"));
    }
    if names.is_empty() {
        return Ok(all.groups);
    }
    let find = |name: &String| {
        let is = |g: &&v1::GroupSummary| show::is_named(g.claim.as_ref(), &g.name, namespace, name);
        all.groups.iter().find(is).cloned().ok_or_else(|| not_found(kind, name))
    };
    names.iter().map(find).collect()
}

async fn shown(
    client: &Client,
    kind: Kind,
    names: &[String],
    namespace: &str,
) -> Result<Vec<Shown>, CliError> {
    let groups = client.groups();
    let one = |s: v1::GroupSummary| {
        let groups = groups.clone();
        let queues = client.queues();
        async move {
            let mut shown = observe(&groups, &s.name, true).await?;
            if let Some(queue) = shown.as_mut().map(|shown| &mut shown.seen).filter(|seen| seen.is_queue) {
                // A queue whose counts are unavailable is still listed, with an unknown state and lag.
                let counts = queues.describe(&s.name).await.ok().as_ref().and_then(wire::group::queue_counts);
                queue.set_counts(counts);
                queue.state = counts.map_or("unknown", current_queue_state).to_lowercase();
            }
            Ok::<_, ClientError>(shown)
        }
    };
    let all = listed(client, kind, names, namespace).await?;
    let found: Vec<Option<Shown>> =
        stream::iter(all).map(one).buffered(AT_ONCE).try_collect().await.map_err(|e| failed(&e))?;
    // One that went meanwhile is not there.
    Ok(found.into_iter().flatten().collect())
}

pub(super) async fn listing(
    client: &Client,
    kind: Kind,
    names: &[String],
    namespace: &str,
) -> Result<table::Listing, CliError> {
    let rows = shown(client, kind, names, namespace).await?.iter().map(show::row).collect();
    Ok((
        &["NAME", "READY", "REASON", "STATE", "MEMBERS", "LAG"],
        &["GROUP", "CLAIMED-BY", "ASSIGNMENT", "TOPICS"],
        rows,
    ))
}

pub(super) async fn describe(
    client: &Client,
    kind: Kind,
    names: &[String],
    namespace: &str,
) -> Result<(), CliError> {
    for (i, s) in shown(client, kind, names, namespace).await?.iter().enumerate() {
        let text = show::text(s);
        output::print(&if i > 0 { format!("\n{text}") } else { text })?;
    }
    Ok(())
}
