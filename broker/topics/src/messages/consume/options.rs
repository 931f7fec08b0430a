//! Validates a consume request and applies its defaults.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{ConsumeRequest, Isolation},
    error::{RequestError, quoted},
    limits,
    metadata::Topic,
    names::group_name,
};
use tidemill_group::Join;
use tidemill_types::{Offset, PartitionId, RecordFilter, StartAt, TopicId, text::label, user::ResourceKind};
use tokio::time::Instant;

use super::{
    MAX_PARTITIONS,
    pace::Pace,
    selection::{Selection, renamed},
};
use crate::messages::Messages;

const DEFAULT_RECORDS: u32 = 1_000;
const DEFAULT_UNCOMMITTED_BYTES: u32 = 4 << 20;
const MAX_UNCOMMITTED_BYTES: u32 = 1 << 30;
const DEFAULT_REVOKE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_REVOKE_TIMEOUT: Duration = Duration::from_secs(600);
/// A byte window up to this size holds so few records that it needs no pacing.
const UNPACED_BYTES: usize = 4 << 10;
/// The coordinator removes a member whose revocation takes this long, whatever it commits. The stream applies the revoke timeout
/// itself, so this is the longest that the coordinator allows.
const REBALANCE_MS: u32 = 3_600_000;
/// The session of a dynamic member. Unless it can be resumed, that matters only if this broker dies with the coordinator, or silently.
const SESSION_MS: u32 = 6_000;
const MAX_NAME_BYTES: usize = 128;

pub(super) struct Options {
    pub(super) selection: Selection,
    /// The partition count of each topic when the stream started.
    pub(super) initial: BTreeMap<TopicId, u32>,
    pub(super) start_at: StartAt,
    pub(super) isolation: Isolation,
    pub(super) report_failures: bool,
    pub(super) report_revocations: bool,
    pub(super) allow_renewal: bool,
    /// `None` delivers every record.
    pub(super) filter: Option<Arc<RecordFilter>>,
    pub(super) offsets: BTreeMap<PartitionId, Offset>,
    pub(super) max_records: usize,
    pub(super) max_uncommitted_bytes: usize,
    max_uncommitted_records: Option<usize>,
    pub(super) revoke_timeout: Duration,
    /// `None` without a group.
    pub(super) join: Option<Join>,
    /// The stream commits only in transactions, together with its client's outputs.
    pub(super) transforms: bool,
}

impl Options {
    pub(super) async fn new(
        messages: &Arc<Messages>,
        ctx: &RequestContext,
        r: ConsumeRequest,
    ) -> Result<Self, RequestError> {
        RequestError::check_count("offsets", r.offsets.len(), 0, MAX_PARTITIONS)?;
        let max_records =
            at_most("max_records", r.max_records.unwrap_or(DEFAULT_RECORDS), limits::MAX_RECORDS)?;
        let uncommitted = r.max_uncommitted_bytes.unwrap_or(DEFAULT_UNCOMMITTED_BYTES);
        let max_uncommitted_bytes =
            at_most("max_uncommitted_bytes", uncommitted, MAX_UNCOMMITTED_BYTES as usize)?;
        let revoke_timeout = r.revoke_timeout.unwrap_or(DEFAULT_REVOKE_TIMEOUT);
        at_most("revoke_timeout_ms", millis(revoke_timeout), millis(MAX_REVOKE_TIMEOUT) as usize)?;

        let (selection, topics) = Selection::new(&messages.metadata, ctx, &r).await?;
        let initial: BTreeMap<_, _> = topics.iter().map(|t| (t.id, t.count.get())).collect();
        selection.check_partitions(initial.values().map(|count| *count as usize).sum())?;
        let offsets = partition_offsets("offsets", &r.offsets, &selection, &topics)?;
        let join = join(ctx, &r, &selection)?;
        if join.is_none() && !r.filter.is_empty() {
            for topic in &topics {
                ctx.audit_read(ResourceKind::Topic, &topic.name);
            }
        }
        let start_at = r.start_at.unwrap_or(StartAt::Earliest);
        Ok(Self {
            selection,
            initial,
            start_at,
            isolation: r.isolation,
            report_failures: r.report_failures,
            report_revocations: r.report_revocations && join.is_some(),
            allow_renewal: r.allow_renewal && join.is_some(),
            filter: (!r.filter.is_empty()).then(|| Arc::new(r.filter)),
            offsets,
            max_records,
            max_uncommitted_bytes,
            max_uncommitted_records: r.max_uncommitted_records.map(|records| records as usize),
            revoke_timeout,
            join,
            transforms: false,
        })
    }

    pub(super) fn pace(&self, now: Instant) -> Pace {
        match self.max_uncommitted_records {
            _ if self.join.is_none() => Pace::fixed(usize::MAX, now),
            Some(records) => Pace::fixed(records, now),
            None if self.max_uncommitted_bytes <= UNPACED_BYTES => Pace::fixed(usize::MAX, now),
            None if self.report_revocations => Pace::adaptive(self.revoke_timeout, now),
            None => Pace::lenient(self.revoke_timeout, now),
        }
    }
}

/// Validates the positions in the request's field `list`. `topics` are those of `selection`.
pub(super) fn partition_offsets(
    list: &str,
    given: &[(String, u32, Offset)],
    selection: &Selection,
    topics: &[Topic],
) -> Result<BTreeMap<PartitionId, Offset>, RequestError> {
    let found: BTreeMap<&str, _> = topics.iter().map(|t| (&*t.name, t)).collect();
    let mut offsets = BTreeMap::new();
    for (i, (name, index, offset)) in given.iter().enumerate() {
        let field = |name: &str| format!("{list}[{i}].{name}");
        // A stream that resumes may have a position in a topic that was deleted meanwhile.
        if selection.matches_pattern(name) && !found.contains_key(name.as_str()) {
            continue;
        }
        let unlisted = || RequestError::invalid(&field("topic"), quoted(name), "one of the request's topics");
        let topic = found.get(name.as_str()).ok_or_else(unlisted)?;
        let id = topic.partition(*index).map_err(|e| renamed(e, &field("partition")))?;
        if offset.0 < 0 {
            return Err(RequestError::invalid(&field("offset"), offset.0, "0 or more"));
        }
        if offsets.insert(id, *offset).is_some() {
            return Err(RequestError::invalid(&field("partition"), index, "each partition only once"));
        }
    }
    Ok(offsets)
}

fn join(
    ctx: &RequestContext,
    r: &ConsumeRequest,
    selection: &Selection,
) -> Result<Option<Join>, RequestError> {
    let Some(group) = &r.group else {
        return match r.instance {
            Some(_) => Err(RequestError::missing("group", "a group when instance is set")),
            None => Ok(None),
        };
    };
    authorize(ctx, Permission::Read, Resource::Group(group))?;
    let group = group_name(group)?;
    if !r.offsets.is_empty() {
        let why = "a group starts from its committed offsets";
        return Err(RequestError::invalid_because("offsets", why, "no offsets when group is set"));
    }
    // Instance ids follow the same rule as group names.
    if let Some(instance) = r.instance.as_ref().filter(|i| group_name(i).is_err()) {
        let allowed = "1 to 249 printable ASCII characters without a space";
        return Err(RequestError::invalid("instance", quoted(instance), allowed));
    }
    let name = label(r.member_name.as_deref().unwrap_or("Consume"), MAX_NAME_BYTES);
    Ok(Some(Join {
        group,
        // A static member always has the same id and no incarnation, so its new stream replaces the old one immediately.
        member: r.instance.clone().unwrap_or_else(|| uuid::Uuid::new_v4().to_string()).into(),
        incarnation: r.instance.is_none().into(),
        attempt: 0,
        instance: r.instance.clone(),
        // A coordinator on another broker does not see the caller's address.
        client: ctx.remote.map_or_else(|| name.clone(), |remote| format!("{name} from {remote}")),
        subscription: selection.subscription(),
        session_ms: r.instance.is_none().then_some(SESSION_MS),
        rebalance_ms: Some(REBALANCE_MS),
        zone: None,
        resume: None,
    }))
}

fn at_most(field: &str, value: u32, max: usize) -> Result<usize, RequestError> {
    if value as usize > max {
        return Err(RequestError::invalid(field, value, &format!("at most {max}")));
    }
    Ok(value as usize)
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
