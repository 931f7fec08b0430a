//! The status of mirrors: the quorum's records, with what every broker reports.

use std::{collections::BTreeMap, time::Duration};

use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, authorize, may_describe},
    api::{MirrorPartitionStatus, MirrorProblem, MirrorProblemKind as Kind},
    error::RequestError,
    routing::Target,
};
use tidemill_partition_log::WriteMode;
use tidemill_proto::v1;
use tidemill_types::{
    TopicId, TopicName, Version,
    mirror::{self, MirrorRecord, MirrorState, PromotionMode},
};

use super::{
    Mirrors,
    admin::unknown_mirror,
    calls::FullStatus,
    cutover::WAITS_FOR_OTHERS,
    details::{Details, keep_some_of_each_kind},
    lead::problem,
    replies,
    table::{OwnTopic, Table},
};

/// The longest that a report waits for this broker's logs to take writes after a promotion.
const WRITABLE_TIMEOUT: Duration = Duration::from_secs(1);

/// What one broker knows. The order of the fields is the format between brokers.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Report {
    /// Each with the reason why it makes no progress.
    partitions: Vec<(TopicId, MirrorPartitionStatus, Option<String>)>,
    leads: Vec<LeadReport>,
}

#[derive(Serialize, Deserialize)]
struct LeadReport {
    mirror: String,
    contact: Option<Result<(), String>>,
    followed: Option<Version>,
    problems: Vec<MirrorProblem>,
    blockers: BTreeMap<TopicId, String>,
    written: Vec<TopicId>,
}

/// The reports of all brokers.
#[derive(Default)]
struct Gathered {
    partitions: BTreeMap<TopicId, BTreeMap<u32, (MirrorPartitionStatus, Option<String>)>>,
    leads: BTreeMap<String, LeadReport>,
    details: BTreeMap<String, Details>,
    missing: Vec<v1::MissingBroker>,
}

impl Mirrors {
    /// The status of all mirrors, in order of name, without their topics and groups.
    ///
    /// # Errors
    /// The request is not authorized, or the quorum is unavailable.
    pub fn list_mirrors<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<v1::MirrorStatus>, RequestError>> {
        Box::pin(self.statuses(ctx, None, true))
    }

    /// The status of one mirror. Once it shows a topic as promoted, every broker that is not `missing` accepts writes to it.
    /// A `summary` has no topics and groups.
    ///
    /// # Errors
    /// `UNKNOWN_MIRROR`, or as [`Self::list_mirrors`].
    pub fn describe_mirror<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        summary: bool,
    ) -> BoxFuture<'a, Result<v1::MirrorStatus, RequestError>> {
        Box::pin(async move {
            self.statuses(ctx, Some(name), summary).await?.pop().ok_or_else(|| unknown_mirror(name))
        })
    }

    async fn statuses(
        &self,
        ctx: &RequestContext,
        name: Option<&str>,
        summary: bool,
    ) -> Result<Vec<v1::MirrorStatus>, RequestError> {
        authorize(ctx, Permission::Describe, Resource::Cluster)?;
        let (table, mut wanted, mut all) = (self.read_table(ctx).await?, Vec::new(), Vec::new());
        wanted.extend(
            table.mirrors.values().filter(|mirror| name.is_none_or(|name| name == mirror.name)).cloned(),
        );
        if wanted.is_empty() {
            return Ok(all);
        }
        ctx.principal.charge_work(Work::Items(table.topics.len()));
        let gathered = Box::pin(self.gather(ctx, name)).await;
        for mirror in wanted {
            let reverts = Box::pin(self.revert_problems(ctx, &table, &mirror.name)).await?;
            let mut status = self.status(ctx, &table, &mirror, &gathered, reverts);
            if summary {
                (status.topics, status.groups, status.uncopied_topics) = (Vec::new(), Vec::new(), Vec::new());
            }
            all.push(status);
        }
        Ok(all)
    }

    async fn gather(&self, ctx: &RequestContext, mirror: Option<&str>) -> Gathered {
        let mut brokers = vec![(self.node.config().name.clone(), Target::Local)];
        let others = self.metadata.named_other_brokers();
        brokers.extend(others.into_iter().map(|(name, address)| (name, Target::Remote(address))));
        let mut requests = Vec::new();
        for (_, target) in &brokers {
            requests.push(self.ask(ctx, target.clone(), FullStatus(mirror.map(str::to_owned))));
        }
        let (responses, mut gathered) = (join_all(requests).await, Gathered::default());
        for ((name, _), response) in brokers.into_iter().zip(responses) {
            match response {
                Ok((report, details)) => {
                    gathered.details.extend(details);
                    for (topic, status, error) in report.partitions {
                        gathered
                            .partitions
                            .entry(topic)
                            .or_default()
                            .insert(status.partition, (status, error));
                    }
                    gathered.leads.extend(report.leads.into_iter().map(|lead| (lead.mirror.clone(), lead)));
                }
                Err(error) => gathered.missing.push(v1::MissingBroker { name, reason: error.to_string() }),
            }
        }
        gathered
    }

    /// How the leader's last attempt to reach the source ended. Call it on the leader.
    pub(super) fn contact(&self, mirror: &MirrorRecord) -> Option<Result<(), MirrorProblem>> {
        let source = &mirror.spec.source;
        let is_configured = self.node.config().mirror_sources.iter().any(|known| known.name == *source);
        let reported = self.leads.lock().get(&mirror.name).and_then(|lead| lead.contact.clone());
        let unknown =
            || problem(Kind::SourceUnreachable, None, &format!("the brokers have no source named {source}"));
        reported.or_else(|| (!is_configured).then(|| Err(unknown())))
    }

    pub(super) async fn report(
        &self,
        ctx: &RequestContext,
        name: Option<&str>,
    ) -> Result<Report, RequestError> {
        let table = self.read_table(ctx).await?;
        Box::pin(self.wait_until_writable(ctx, &table)).await?;
        let (work, mut report) = (self.work.borrow().clone(), Report::default());
        for work in work.iter().filter(|work| name.is_none_or(|name| name == work.record.name)) {
            for partition in &work.partitions {
                let status = self.partition_status(partition);
                report.partitions.extend(status.map(|(status, error)| (partition.topic.id, status, error)));
            }
            let contact = self.contact(&work.record);
            let is_waiting = self.has_planned_promotion(&work.record);
            let has_schemas = self.follows_registry(&table, &work.record);
            self.with_lead(&work.record.name, |lead| {
                let of_promotion = if is_waiting { &lead.promotion_problems[..] } else { &[] };
                let of_schemas = if has_schemas { lead.schemas.problems.as_deref() } else { Some(&[][..]) };
                report.leads.push(LeadReport {
                    mirror: work.record.name.clone(),
                    contact: contact.clone().map(|contact| contact.map_err(|failure| failure.message)),
                    followed: of_schemas.and(lead.followed),
                    problems: [
                        &lead.topic_problems[..],
                        &lead.group_problems[..],
                        &lead.ahead_problems[..],
                        contact.and_then(Result::err).as_slice(),
                        of_promotion,
                        of_schemas.unwrap_or_default(),
                    ]
                    .concat(),
                    blockers: lead.blockers.clone(),
                    written: lead
                        .written
                        .iter()
                        .filter(|(_, is_sure)| **is_sure)
                        .map(|(id, _)| *id)
                        .collect(),
                });
            });
        }
        Ok(report)
    }

    /// A client does not retry a write that is refused as read-only, so a status must not show a promotion earlier than the logs.
    async fn wait_until_writable(&self, ctx: &RequestContext, table: &Table) -> Result<(), RequestError> {
        let deadline = ctx.deadline.at_most(WRITABLE_TIMEOUT);
        for log in self.ownership.owned().logs() {
            let topic = log.id().topic;
            let is_promoted = table.topics.contains_key(&topic)
                && self
                    .metadata
                    .mirror()
                    .table()
                    .topic(topic)
                    .is_some_and(|t| !mirror::is_mirrored(&t.config));
            if is_promoted && log.write_mode().is_mirror() {
                let writable =
                    deadline.bound(log.wait_for_write_mode(|mode: WriteMode| !mode.is_mirror())).await;
                writable.map_err(|_| RequestError::not_ready("it has not applied a promotion yet"))?;
            }
        }
        Ok(())
    }

    fn status(
        &self,
        ctx: &RequestContext,
        table: &Table,
        mirror: &MirrorRecord,
        gathered: &Gathered,
        mut problems: Vec<MirrorProblem>,
    ) -> v1::MirrorStatus {
        let lead = gathered.leads.get(&mirror.name);
        problems.extend(lead.into_iter().flat_map(|lead| lead.problems.clone()));
        let (mut counts, mut topics, mut has_all_partitions) =
            (v1::MirrorTopicCounts::default(), Vec::new(), true);
        for topic in self.topics_of(table, &mirror.name) {
            *match topic.copy.state {
                MirrorState::Mirroring => &mut counts.mirroring,
                MirrorState::Stopped { .. } => &mut counts.stopped,
                MirrorState::Promoting(_) => &mut counts.promoting,
                MirrorState::Promoted(_) => &mut counts.promoted,
            } += 1;
            let is_mirroring = topic.copy.state == MirrorState::Mirroring;
            let reported = gathered.partitions.get(&topic.record.id).filter(|_| is_mirroring);
            let reported = || reported.into_iter().flat_map(BTreeMap::values);
            let reply = replies::topic(mirror, &topic, reported().map(|(status, _)| status));
            has_all_partitions &= !is_mirroring || reply.partitions.len() == topic.record.partitions as usize;
            let error = reported().find_map(|(_, error)| error.as_deref());
            problems.extend(error.map(|why| problem(Kind::CopyFailed, Some(&topic.record.name), why)));
            add_topic_problems(mirror, &topic, lead, &mut problems);
            topics.push(reply);
        }
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        for (topic, _) in &mirror.resyncing {
            let name = self.metadata.topic_name_of(*topic).and_then(|name| TopicName::new(&name).ok());
            let why = "a resync is pending; the topic is purged once the source is known to have it";
            problems.push(problem(Kind::CopyFailed, name.as_ref(), why));
        }
        let contact = lead.and_then(|lead| lead.contact.as_ref());
        // A leader of the previous release does not list its failed contact among its problems.
        if let Some(Err(why)) = contact
            && problems.iter().all(|known| known.kind != Kind::SourceTooOld)
        {
            problems.push(problem(Kind::SourceUnreachable, None, why));
        }
        let schema_registry = self.schema_status(table, mirror, &topics, &mut problems);
        problems.sort();
        problems.dedup();
        // After a failover the source may be gone for good.
        let is_finished = counts.promoted > 0 && counts.promoted as usize == topics.len();
        let is_unreachable = matches!(contact, Some(Err(_)));
        let has_round = is_unreachable || lead.is_some_and(|lead| lead.followed == Some(mirror.version));
        let complete = gathered.missing.is_empty() && has_all_partitions && (has_round || is_finished);
        let is_harmless = |kind: Kind| {
            kind.is_warning()
                || (is_finished
                    && matches!(kind, Kind::SourceUnreachable | Kind::SourceTooOld | Kind::OffsetsNotCopied))
        };
        let ready = complete && problems.iter().all(|problem| is_harmless(problem.kind));
        let lag_ms = topics.iter().map(|topic| topic.lag_ms).max().unwrap_or_default();
        let lag_offsets = topics.iter().map(|topic| topic.lag_offsets).fold(0, u64::saturating_add);
        let problem_count = u32::try_from(problems.len()).unwrap_or(u32::MAX);
        let mut details = gathered.details.get(&mirror.name).cloned().unwrap_or_default();
        redact(ctx, &mut topics, &mut details, &mut problems);
        keep_some_of_each_kind(&mut problems);
        v1::MirrorStatus {
            mirror: Some(v1::Mirror::from(mirror)),
            ready,
            complete,
            source_reachable: contact.map(Result::is_ok),
            counts: Some(counts),
            lag_ms,
            lag_offsets,
            lag_bucket: replies::lag_bucket(lag_ms).to_owned(),
            lag_within_limit: lag_ms <= mirror.spec.max_lag_ms,
            lost_offsets: topics.iter().map(|topic| topic.lost_offsets).fold(0, u64::saturating_add),
            problems: problems.into_iter().map(replies::problem).collect(),
            problem_count,
            missing: gathered.missing.clone(),
            topics,
            groups: details.groups.iter().map(replies::group).collect(),
            group_count: u32::try_from(details.group_count).unwrap_or(u32::MAX),
            uncopied_topics: details.uncopied.iter().map(ToString::to_string).collect(),
            schema_registry: schema_registry.unwrap_or_default().to_owned(),
        }
    }
}

fn add_topic_problems(
    mirror: &MirrorRecord,
    topic: &OwnTopic,
    lead: Option<&LeadReport>,
    problems: &mut Vec<MirrorProblem>,
) {
    let (id, copy) = (topic.record.id, &topic.copy);
    let mut add = |kind: Kind, why: &str| problems.push(problem(kind, Some(&topic.record.name), why));
    if let MirrorState::Stopped { reason, detail } = &copy.state {
        add(Kind::Stopped(*reason), detail);
    }
    let lost = copy.lost.iter().fold(0, |sum: u64, lost| sum.saturating_add(lost.count));
    if lost > 0 {
        let why =
            "the source had deleted or lost their records, they hold redriven messages, or they were skipped";
        let offsets = if lost == 1 { "offset was" } else { "offsets were" };
        add(Kind::RecordsLost, &format!("{lost} {offsets} not copied: {why}"));
    }
    let blocker = match (&copy.state, mirror.promotion_of(&topic.record.name, copy)) {
        (MirrorState::Promoted(_), _) => {
            if lead.is_some_and(|lead| lead.written.contains(&id))
                && !mirror::is_set_read_only(&topic.record.config)
            {
                add(
                    Kind::SourceWritten,
                    "the source has records beyond the promoted ends, and they are not copied; check for clients that still write there",
                );
            }
            return;
        }
        (MirrorState::Promoting(_), _) => "it waits for the owners of its partitions to confirm their ends",
        (_, None) => return,
        (_, Some(PromotionMode::Forced)) => "it waits for the mirror's leader",
        (state @ MirrorState::Stopped { .. }, _) if !state.is_source_deleted() => {
            "it has stopped; resync it, exclude it, or promote it by force"
        }
        _ if mirror.resync_of(id).is_some() => "it waits for its resync",
        _ => match lead {
            Some(LeadReport { contact: Some(Err(_)), .. }) => "the source is unreachable",
            _ => lead
                .and_then(|lead| lead.blockers.get(&id))
                .map_or("the source has not been checked since the request", String::as_str),
        },
    };
    // The topics that are ready share one problem, so that they do not crowd out those that are not.
    let topic = (blocker != WAITS_FOR_OTHERS).then_some(&topic.record.name);
    problems.push(problem(Kind::PromotionBlocked, topic, blocker));
}

/// Removes the names that the caller may not describe. A grant on the cluster need not extend to its topics and groups.
fn redact(
    ctx: &RequestContext,
    topics: &mut Vec<v1::MirrorTopic>,
    details: &mut Details,
    problems: &mut Vec<MirrorProblem>,
) {
    let shows = |topic: &TopicName| may_describe(ctx, Resource::Topic(topic.as_str()));
    topics.retain(|topic| may_describe(ctx, Resource::Topic(&topic.name)));
    details.uncopied.retain(shows);
    details.groups.retain_mut(|group| {
        group.topics.retain(shows);
        may_describe(ctx, Resource::Group(group.name.as_str()))
    });
    let shows_groups = ctx.may_describe_all(Resource::Group(""));
    problems.retain(|problem| {
        let may_name_group = matches!(
            problem.kind,
            Kind::OffsetsNotCopied
                | Kind::PromotionBlocked
                | Kind::GroupAhead
                | Kind::GroupNotFound
                | Kind::PromotionSplits
        );
        if matches!(problem.kind, Kind::SchemasNotCopied | Kind::SchemasIncomplete) {
            return ctx.may_describe_all(Resource::Subject(""));
        }
        // Its message names a second topic.
        if problem.kind == Kind::PromotionSplits && !ctx.may_describe_all(Resource::Topic("")) {
            return false;
        }
        problem.topic.as_ref().is_none_or(shows) && (shows_groups || !may_name_group)
    });
}
