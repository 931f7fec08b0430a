//! What the leader of a mirror remembers between rounds. A new leader finds it out again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemill_broker_base::{
    access::RequestContext,
    api::{MirrorGroupStatus, MirrorProblem, MirrorProblemKind},
    error::RequestError,
};
use tidemill_kafka_client::client::SourceError;
use tidemill_types::{
    Epoch, ErrorCode, Offset, PartitionId, TopicId, TopicName, Version,
    mirror::{MAX_STOP_DETAIL_BYTES, MirrorRecord, MirrorState},
};
use tokio::time::Instant;

use super::{
    Mirrors, admin::unknown_mirror, cutover::Selection, schema_gate::SchemaGate, shortened, table::Table,
    trials::GroupsAhead,
};

/// The partition of the offsets topic that makes a broker the leader, and its epoch.
pub(super) type Term = (PartitionId, Epoch);

#[derive(Default)]
pub(super) struct Lead {
    pub(super) term: Option<Term>,
    /// How the last attempt to reach the source ended.
    pub(super) contact: Option<Result<(), MirrorProblem>>,
    /// The version of the mirror for which a round has ended.
    pub(super) followed: Option<Version>,
    pub(super) topic_problems: Vec<MirrorProblem>,
    /// The problems with groups in the last round, and those that the round before had too. A coordinator that moves causes
    /// none of the latter.
    suspected: BTreeSet<MirrorProblem>,
    pub(super) group_problems: Vec<MirrorProblem>,
    pub(super) selection: Option<Selection>,
    pub(super) schemas: SchemaGate,
    /// The groups that have read further here than at the source. A new leader does not know which of them were conflicts.
    pub(super) ahead: GroupsAhead,
    pub(super) ahead_problems: Vec<MirrorProblem>,
    /// The groups that a status lists, and the number of all.
    pub(super) groups: Vec<MirrorGroupStatus>,
    pub(super) group_count: usize,
    /// They apply only while a planned promotion waits.
    pub(super) promotion_problems: Vec<MirrorProblem>,
    /// Why each planned promotion has not begun.
    pub(super) blockers: BTreeMap<TopicId, String>,
    /// The source's ends of each topic that waits for a planned promotion, and when they were first seen.
    pub(super) quiet: BTreeMap<TopicId, (Vec<Offset>, Instant)>,
    /// The promoted topics whose source has grown, each with whether it is known not to be copying from this cluster.
    pub(super) written: BTreeMap<TopicId, bool>,
}

impl Lead {
    pub(super) fn note_group_problems(&mut self, found: BTreeSet<MirrorProblem>) {
        self.group_problems = found.intersection(&self.suspected).cloned().collect();
        self.suspected = found;
    }
}

pub(super) fn problem(kind: MirrorProblemKind, topic: Option<&TopicName>, message: &str) -> MirrorProblem {
    MirrorProblem { kind, topic: topic.cloned(), message: shortened(message, 2 * MAX_STOP_DETAIL_BYTES) }
}

/// What a round of the leader works with.
type Round = (Arc<Table>, Arc<MirrorRecord>, Term);

impl Mirrors {
    /// Notes that the leader cannot read the mirror's source. The error's text must not change while its cause lasts.
    pub fn report_unreachable(&self, mirror: &MirrorRecord, error: &SourceError) {
        let kind = match error {
            SourceError::TooOld { .. } => MirrorProblemKind::SourceTooOld,
            _ => MirrorProblemKind::SourceUnreachable,
        };
        self.with_lead(&mirror.name, |lead| {
            lead.contact = Some(Err(problem(kind, None, &error.to_string())));
            lead.followed = Some(mirror.version);
        });
    }

    /// Runs `change` unless this broker no longer leads the mirror.
    pub(super) fn with_lead(&self, mirror: &str, change: impl FnOnce(&mut Lead)) {
        if let Some(lead) = self.leads.lock().get_mut(mirror) {
            change(lead);
        }
    }

    /// The current table and record of a mirror that this broker leads, and whose source is still the one that was read.
    pub(super) async fn begin_round(
        &self,
        ctx: &RequestContext,
        read_for: &MirrorRecord,
    ) -> Result<Round, RequestError> {
        self.round_on(self.read_table(ctx).await?, read_for)
    }

    /// Like [`Self::begin_round`], but a mirror that copies no topic uses the cached table. It moves no offsets, and its steps are
    /// conditional.
    pub(super) async fn begin_periodic_round(
        &self,
        ctx: &RequestContext,
        read_for: &MirrorRecord,
    ) -> Result<Round, RequestError> {
        let table = self.last_table();
        let is_copying = table
            .topics
            .values()
            .any(|copy| copy.mirror.as_ref() == Some(&read_for.name) && copy.state == MirrorState::Mirroring);
        if is_copying { self.begin_round(ctx, read_for).await } else { self.round_on(table, read_for) }
    }

    fn round_on(&self, table: Arc<Table>, read_for: &MirrorRecord) -> Result<Round, RequestError> {
        let name = &read_for.name;
        let record = table.mirrors.get(name).cloned().ok_or_else(|| unknown_mirror(name))?;
        if record.spec.source != read_for.spec.source {
            return Err(RequestError::new(
                ErrorCode::Conflict,
                format!("mirror {name} has another source now"),
            ));
        }
        let term = self.leads.lock().get(name).and_then(|lead| lead.term);
        let term = term.ok_or_else(|| RequestError::not_ready(&format!("it does not lead mirror {name}")))?;
        Ok((table, record, term))
    }
}
