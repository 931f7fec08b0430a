//! Finds the promoted topics that a revert has made read-only.

use futures::future::join_all;
use tidemill_broker_base::{
    access::RequestContext,
    api::{MirrorProblem, MirrorProblemKind as Kind},
    error::RequestError,
};
use tidemill_types::{
    ErrorCode, PartitionId,
    meta::{ControlAnswer, ControlQuery},
    mirror::{self, MirrorState, revert::RevertCursor},
    user::NamePattern,
};

use super::{
    Mirrors,
    admin::{is_named, mention},
    lead::problem,
    positions::CONCURRENCY,
    table::Table,
};

const FINISHED: &str = "it was reverted to the source, and is read-only here; resync it to mirror it again, or set \
                        read.only=false to use it as it is";
const UNFINISHED: &str = "its revert has not finished, so the source may lack records; repeat the revert unless it is \
                          running, or set read.only=false here to abandon it";

impl Mirrors {
    pub(super) async fn revert_cursor(
        &self,
        ctx: &RequestContext,
        id: PartitionId,
    ) -> Result<Option<RevertCursor>, RequestError> {
        let action = "read the progress of a revert";
        match self.metadata.control_query(ctx, action, ControlQuery::RevertCursor(id)).await? {
            (ControlAnswer::RevertCursor(cursor), _) => Ok(cursor.map(|cursor| *cursor)),
            _ => Err(RequestError::unexpected_response(action)),
        }
    }

    /// One problem for each such topic of a mirror.
    pub(super) async fn revert_problems(
        &self,
        ctx: &RequestContext,
        table: &Table,
        name: &str,
    ) -> Result<Vec<MirrorProblem>, RequestError> {
        let is_promoted = |state: &MirrorState| matches!(state, MirrorState::Promoted(_));
        if !table.topics.values().any(|copy| is_promoted(&copy.state)) {
            return Ok(Vec::new());
        }
        // The table's version does not cover `read.only`.
        self.metadata.refresh_metadata(ctx).await?;
        let (mut topics, mut problems) = (self.topics_of(table, name), Vec::new());
        topics.retain(|t| is_promoted(&t.copy.state) && mirror::is_set_read_only(&t.record.config));
        for chunk in topics.chunks(CONCURRENCY) {
            let mut queries = Vec::new();
            for topic in chunk {
                // The first partition gets its cursor when the revert begins, and all finish together.
                queries.push(self.revert_cursor(ctx, PartitionId { topic: topic.record.id, index: 0 }));
            }
            for (topic, cursor) in chunk.iter().zip(join_all(queries).await) {
                let (kind, why) = match cursor? {
                    Some(cursor) if cursor.is_finished => (Kind::Reverted, FINISHED),
                    Some(_) => (Kind::RevertUnfinished, UNFINISHED),
                    None => continue,
                };
                problems.push(problem(kind, Some(&topic.record.name), why));
            }
        }
        Ok(problems)
    }

    /// Refuses the promotion of such a topic, which would leave it read-only.
    pub(super) async fn check_not_reverted(
        &self,
        ctx: &RequestContext,
        name: &str,
        patterns: &[NamePattern],
    ) -> Result<(), RequestError> {
        let table = self.read_table(ctx).await?;
        for found in self.revert_problems(ctx, &table, name).await? {
            if let Some(topic) = found.topic.filter(|topic| is_named(patterns, topic)) {
                let why = format!("cannot promote {}: {}", mention(ctx, topic.as_str()), found.message);
                return Err(RequestError::new(ErrorCode::WrongState, why));
            }
        }
        Ok(())
    }
}
