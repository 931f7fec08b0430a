//! ConsumerGroups: planned by the operator's own code. Without an operator nobody comes back for what has to wait, so that is told
//! as a refusal.

mod dry_run;
mod list;
mod queue;
mod show;
mod storage;

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_cli_common::{
    connect::{failed, lookup_failed},
    error::CliError,
    output,
};
use tidemill_client::{Client, ClientError, ErrorCode, Groups, ResetTo, v1};
use tidemill_crd::{
    ConsumerGroup, Outcome,
    group::GroupMode,
    plan::{self, ClusterGate, GroupAction, GroupObject, GroupObserved, GroupPlan, Refusal, plan_group},
    wire,
};
use tidemill_types::StartAt;

pub(super) use self::list::listing;
use self::{show::Shown, storage::Declared};
use super::{
    read::{Manifest, Object},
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
    Ok(Some(Shown { seen: wire::group::seen(&described, config.as_ref()), described, storage: None }))
}

fn groups_of(manifests: &[Manifest]) -> Vec<(&Manifest, &ConsumerGroup)> {
    let of = |m: &Manifest| matches!(m.object, Object::Group(_));
    let all = manifests.iter().filter(|m| of(m));
    all.filter_map(|m| if let Object::Group(g) = &m.object { Some((m, &**g)) } else { None }).collect()
}

/// The names of the groups and queues in the manifests.
pub(super) fn names(manifests: &[Manifest]) -> BTreeSet<&str> {
    groups_of(manifests).into_iter().map(|(_, group)| group.group_name()).collect()
}

async fn planned(
    client: &Client,
    (m, group): (&Manifest, &ConsumerGroup),
    all: &Declared<'_>,
    deleted: bool,
) -> Result<(GroupPlan, bool), CliError> {
    let shown = observe(&client.groups(), group.group_name(), m.unmanaged_export).await;
    let seen = shown.map_err(|e| lookup_failed(&e, "manage:group"))?.map(|s| s.seen);
    let topics = Box::pin(all.observe(client, (m, group), deleted)).await?;
    let declared = seen.as_ref().is_some_and(|s| s.config.is_some());
    let (uid, owner) = (m.uid(), m.owner());
    let object = GroupObject { group, uid: &uid, owner: &owner, deleted };
    let plan =
        plan_group(object, &GroupObserved { gate: ClusterGate::Open, group: seen, behind: None, topics });
    Ok((plan, declared))
}

/// Plans by the name of their group, each with whether the group is configured.
#[derive(Default)]
pub(super) struct Plans(BTreeMap<String, (GroupPlan, bool)>);

/// Plans all groups in advance, for a confirmation. Also returns what existing queues can lose, one line for each.
pub(super) async fn preview<'a>(
    client: &Client,
    manifests: &'a [Manifest],
) -> Result<(Plans, Vec<String>), CliError> {
    let all = &Declared::new(manifests);
    let one = |(m, group): (&'a Manifest, &'a ConsumerGroup)| async move {
        let (plan, declared) = planned(client, (m, group), all, false).await?;
        let line = irreversible(client, &plan).await?;
        Ok::<_, CliError>((group.group_name().to_owned(), (plan, declared), line))
    };
    let mut all = stream::iter(groups_of(manifests)).map(one).buffered(AT_ONCE);
    let (mut plans, mut lines) = (Plans::default(), Vec::new());
    while let Some((name, plan, line)) = all.try_next().await? {
        // A group that waits for something is planned again, after the topics are applied.
        if !plan.0.actions.is_empty() || plan.0.verdict.outcome == Outcome::Done {
            plans.0.insert(name, plan);
        }
        lines.extend(line);
    }
    Ok((plans, lines))
}

/// What an existing queue can lose by its plan.
async fn irreversible(client: &Client, plan: &GroupPlan) -> Result<Option<String>, CliError> {
    let spec = plan.actions.iter().find_map(|action| match action {
        GroupAction::Declare { config: spec, .. } if spec.mode != GroupMode::Stream => Some(spec),
        _ => None,
    });
    let Some(spec) = spec else { return Ok(None) };
    match client.queues().describe(&spec.name).await {
        Ok(queue) => Ok(losses::of(&queue, &spec.settings.iter().collect())),
        Err(e) if e.code == Some(ErrorCode::UnknownQueue) => Ok(None),
        Err(e) => Err(lookup_failed(&e, "manage:queue")),
    }
}

/// Makes each group be as its manifest says, or tells what that would change.
pub(super) async fn apply<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    mut previewed: Plans,
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let (all, compacted) = (&Declared::new(manifests), &dry_run::compacted_topics(manifests));
    let one = |(m, group): (&'a Manifest, &'a ConsumerGroup)| {
        let first_plan = previewed.0.remove(group.group_name());
        async move {
            Box::pin(applied(client, (m, group), all, first_plan, dry_run, compacted))
                .await
                .map(|done| (m, done))
        }
    };
    stream::iter(groups_of(manifests)).map(one).buffered(AT_ONCE).try_collect().await
}

async fn applied(
    client: &Client,
    (m, group): (&Manifest, &ConsumerGroup),
    all: &Declared<'_>,
    mut first_plan: Option<(GroupPlan, bool)>,
    dry_run: bool,
    compacted: &dry_run::Compacted<'_>,
) -> Result<Done, CliError> {
    if group.spec.paused {
        return Ok(Done::Paused);
    }
    // The export of a group that was never configured has nothing to apply.
    let (groups, spec) = (&client.groups(), &group.spec);
    let bare = spec.topics.is_empty()
        && spec.assignment.is_none()
        && spec.start_at.is_none()
        && spec.offsets_retention.is_none()
        && spec.consumption.is_none()
        && spec.reset.is_none();
    let mut done = Done::Unchanged;
    for round in 0..ROUNDS {
        let (plan, declared) = match first_plan.take() {
            Some(previewed) => previewed,
            None => planned(client, (m, group), all, false).await?,
        };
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
            if let (GroupAction::Declare { config: spec, .. }, 0) = (&action, round) {
                let settings = Config::new(&spec.settings);
                m.warn(no_effect::of_queue(&settings, &settings));
                m.warn(no_effect::of_deduplication(&settings, &settings, spec.mode == GroupMode::FifoQueue));
            }
            let result = match action {
                action if !dry_run => Box::pin(carry_out(client, action)).await,
                // A new consumer group has no settings that the cluster could refuse.
                GroupAction::Declare { config, claim, from_uid }
                    if declared || config.mode != GroupMode::Stream =>
                {
                    let wanted = wire::group::declare(&config, &claim, from_uid).config.unwrap_or_default();
                    dry_run::check(groups, &config.name, wanted, compacted).await.map(|()| None)
                }
                _ => Ok(None),
            };
            match result {
                Ok(None) => {}
                Ok(Some(refusal)) => return Ok(refusal),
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
    let protection = e.subcode().filter(|subcode| *subcode == tidemill_types::Subcode::DELETION_PROTECTED);
    let subcode = protection.map(|subcode| subcode.wire().to_owned()).unwrap_or_default();
    let verdict = plan::refused(&Refusal { code, subcode, message: e.message.clone(), ..Refusal::default() });
    Done::Refused(verdict.reason, verdict.message)
}

/// Returns the refusal of a topic, which is no error of its request.
async fn carry_out(client: &Client, action: GroupAction) -> Result<Option<Done>, ClientError> {
    let groups = client.groups();
    let done = match action {
        GroupAction::Storage(action) => return storage::carry_out(client, action).await,
        GroupAction::Declare { config, claim, from_uid } => {
            groups.declare(wire::group::declare(&config, &claim, from_uid)).await.map(drop)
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
        GroupAction::SetPaused { name, paused } => groups.set_paused(&name, paused).await,
        GroupAction::Release { name, uid } => groups.release(&name, &uid, false).await.map(drop),
        GroupAction::Remove { name, uid } => groups.release(&name, &uid, true).await.map(drop),
    };
    done.map(|()| None)
}

/// What stands in manifests, by their own policies; answers what was refused.
pub(super) async fn delete<'a>(
    client: &Client,
    manifests: &'a [Manifest],
    deleted_topics: &BTreeSet<&str>,
    dry_run: bool,
) -> Result<Vec<(&'a Manifest, Done)>, CliError> {
    let (all, topics) = (Declared::new(manifests), super::topics::names(manifests));
    let mut out = Vec::new();
    for (m, group) in groups_of(manifests) {
        let (plan, _) = planned(client, (m, group), &all, true).await?;
        let Some(first) = plan.actions.first() else {
            if plan.verdict.outcome == Outcome::Done {
                output::note(&format!("note: {}: {}", m.full_name(), plan.verdict.message));
            } else {
                out.push((m, Done::Refused(plan.verdict.reason, plan.verdict.message)));
            }
            continue;
        };
        let retained = matches!(first, GroupAction::Release { .. });
        let deletes_topic = plan.actions.iter().any(|action| matches!(action, GroupAction::Storage(_)));
        if !dry_run && let Some(refusal) = Box::pin(first_refusal(client, plan.actions)).await? {
            out.push((m, refusal));
            continue;
        }
        let name = group.group_name();
        let reads_own_name = group.own_topic().is_some();
        let names_topic = topics.iter().any(|topic| topic == name);
        let loses_topic = retained && reads_own_name && deleted_topics.contains(name);
        told(
            &m.full_name(),
            (name, group.spec.mode != GroupMode::Stream),
            retained && !loses_topic,
            dry_run,
        )?;
        if loses_topic {
            output::note(&format!(
                "warning: queue {name} is kept (deletionPolicy: Retain), but cannot be used without its topic; apply the manifests again to restore both, or run `tidemill queue delete {name}`"
            ));
        } else if !retained && reads_own_name && !names_topic && !deletes_topic {
            output::note(&format!("note: topic {name} is kept, so a new queue {name} would read it again"));
        }
    }
    Ok(out)
}

/// Carries actions out until one is refused.
async fn first_refusal(client: &Client, actions: Vec<GroupAction>) -> Result<Option<Done>, CliError> {
    for action in actions {
        match carry_out(client, action).await {
            Ok(None) => {}
            Ok(refusal) => return Ok(refusal),
            Err(e) if e.code.is_some_and(|c| !c.retryable() && c != ErrorCode::OutcomeUnknown) => {
                return Ok(Some(refused(&e)));
            }
            Err(e) => return Err(failed(&e)),
        }
    }
    Ok(None)
}

fn told(
    object: &str,
    (group, is_queue): (&str, bool),
    retained: bool,
    dry_run: bool,
) -> Result<(), CliError> {
    let suffix = if dry_run { " (dry run)" } else { "" };
    output::print(&format!("{object} deleted{suffix}\n"))?;
    if retained && is_queue {
        output::note(&format!(
            "note: queue {group} and its messages are kept; unless it is protected, `tidemill queue delete {group}` deletes them"
        ));
    } else if retained {
        output::note(&format!(
            "note: group {group} and its offsets are kept; `tidemill group delete {group}` deletes them"
        ));
    }
    Ok(())
}
