//! Groups as an operator sees them.

use tidemill_proto::v1::{self, reset_offsets_request::To};
use tidemill_types::user::Permission;

use super::{CommittedPosition, offsets};
use crate::{
    Client, ClientError, TopicPartition,
    call::{Reply, rpc},
    epoch::Epoch,
};

/// Administration of groups. Each operation retries what can succeed later, within the client's deadline.
#[derive(Clone, Debug)]
pub struct Groups {
    client: Client,
    epoch: Epoch,
}

/// Where committed offsets are moved to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResetTo {
    /// The log start.
    Earliest,
    /// Behind the last record.
    Latest,
    /// This offset, within each partition.
    Offset(i64),
    /// The first record whose timestamp is at or after this, ms since the Unix epoch.
    Timestamp(i64),
    /// Exactly these; one outside of its partition is refused.
    Exact(Vec<(TopicPartition, i64, String)>),
    /// Forgotten.
    Remove,
}

impl ResetTo {
    fn request(
        &self,
        group: &str,
        topics: &[String],
        partitions: &[u32],
        execute: bool,
    ) -> v1::ResetOffsetsRequest {
        v1::ResetOffsetsRequest {
            group: group.to_owned(),
            topics: topics.to_vec(),
            partitions: partitions.to_vec(),
            execute,
            to: Some(self.to_proto()),
            ..v1::ResetOffsetsRequest::default()
        }
    }

    fn to_proto(&self) -> To {
        match self {
            Self::Earliest => To::Earliest(true),
            Self::Latest => To::Latest(true),
            Self::Offset(n) => To::Offset(*n),
            Self::Timestamp(ms) => To::TimestampMs(*ms),
            Self::Remove => To::Remove(true),
            Self::Exact(all) => To::Exact(v1::ExactOffsets {
                offsets: all
                    .iter()
                    .map(|(p, offset, metadata)| v1::OffsetToCommit {
                        topic: p.topic.to_string(),
                        partition: p.partition,
                        offset: *offset,
                        metadata: metadata.clone(),
                        ..v1::OffsetToCommit::default()
                    })
                    .collect(),
            }),
        }
    }
}

impl Groups {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, epoch: Epoch::default() }
    }

    /// The same with an operator epoch, which calls that change something carry from now on: they are refused with
    /// `STALE_OPERATOR_EPOCH` once another operator has acquired a later one.
    #[must_use]
    pub fn with_operator_epoch(mut self, epoch: u64) -> Self {
        self.epoch = Epoch(Some(epoch));
        self
    }

    /// All groups, and the partitions of the offsets topic whose coordinators did not answer.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub fn list(&self) -> Reply<'_, v1::ListGroupsResponse> {
        self.client.call_any("list groups", rpc!(groups.list_groups(v1::ListGroupsRequest {})))
    }

    /// Members, assignments, committed offsets, lag.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, or no answer within the deadline.
    pub fn describe<'a>(&'a self, group: &'a str) -> Reply<'a, v1::DescribeGroupResponse> {
        Box::pin(async move {
            let what = format!("describe group {group}");
            let describe = rpc!(groups.describe_group(v1::DescribeGroupRequest { group: group.to_owned() }));
            self.client.call_coordinator(group, Permission::Describe, &what, describe).await
        })
    }

    /// Committed positions: of these partitions, or all.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`, or no answer within the deadline.
    pub fn committed<'a>(
        &'a self,
        group: &'a str,
        partitions: &'a [TopicPartition],
    ) -> Reply<'a, Vec<CommittedPosition>> {
        Box::pin(async move {
            let parts: Vec<(TopicPartition, u64)> = partitions.iter().map(|p| (p.clone(), 0)).collect();
            offsets::fetch(&self.client, group, None, &parts).await
        })
    }

    /// Moves committed offsets of a group without members: of these topics (and partitions of them), or of everything that
    /// it has committed. Without `execute` the answer is the plan.
    ///
    /// # Errors
    /// `GROUP_NOT_EMPTY`, `UNKNOWN_GROUP` (nothing to be moved), `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`,
    /// `OFFSET_OUT_OF_RANGE`, or no answer within the deadline.
    pub fn reset<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [String],
        partitions: &'a [u32],
        to: &'a ResetTo,
        execute: bool,
    ) -> Reply<'a, v1::ResetOffsetsResponse> {
        Box::pin(self.send_reset(to.request(group, topics, partitions, execute)))
    }

    /// As [`Self::reset`], but a partition stays as it is if the reset would move it forward.
    ///
    /// # Errors
    /// As [`Self::reset`].
    pub fn rewind<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [String],
        partitions: &'a [u32],
        to: &'a ResetTo,
        execute: bool,
    ) -> Reply<'a, v1::ResetOffsetsResponse> {
        let request =
            v1::ResetOffsetsRequest { rewind_only: true, ..to.request(group, topics, partitions, execute) };
        Box::pin(self.send_reset(request))
    }

    /// A declared reset of these topics, or of everything that is committed: carried out once for each id, however often it is
    /// asked for. `evict` removes the members first. `shown` says for people where it goes to. A reset to a time moves no
    /// partition forward.
    ///
    /// # Errors
    /// As [`Self::reset`]; `STALE_OPERATOR_EPOCH`.
    pub fn reset_once<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [String],
        to: &'a ResetTo,
        (id, shown): (&'a str, &'a str),
        evict: bool,
    ) -> Reply<'a, v1::ResetOffsetsResponse> {
        Box::pin(async move {
            let request = v1::ResetOffsetsRequest {
                group: group.to_owned(),
                topics: topics.to_vec(),
                execute: true,
                to: Some(to.to_proto()),
                once: Some(v1::ResetOnce { id: id.to_owned(), to: shown.to_owned() }),
                evict,
                rewind_only: matches!(to, ResetTo::Timestamp(_)),
                ..v1::ResetOffsetsRequest::default()
            };
            self.send_reset(request).await
        })
    }

    async fn send_reset(
        &self,
        request: v1::ResetOffsetsRequest,
    ) -> Result<v1::ResetOffsetsResponse, ClientError> {
        let group = request.group.clone();
        let reset = rpc!(self.epoch, groups.reset_offsets(request));
        self.client.call_coordinator(&group, Permission::Read, &format!("reset group {group}"), reset).await
    }

    /// Pauses or resumes a group or a queue. The members of a paused group stay, and release their partitions.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, `WRONG_STATE` if the group has Kafka's consumers, or no answer within the deadline.
    pub fn set_paused<'a>(&'a self, group: &'a str, paused: bool) -> Reply<'a, ()> {
        Box::pin(async move {
            let request = v1::SetGroupPausedRequest { group: group.to_owned(), paused };
            let what = format!("{} group {group}", if paused { "pause" } else { "resume" });
            let call = rpc!(self.epoch, groups.set_group_paused(request));
            self.client.call_coordinator(group, Permission::Manage, &what, call).await.map(drop)
        })
    }

    /// Lets a group pass the marks that its topics have now, so it may handle a key's newer records before its older ones. Returns the
    /// number of topics in which it had not passed them.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, or no answer within the deadline.
    pub fn lift_marks<'a>(&'a self, group: &'a str) -> Reply<'a, u32> {
        Box::pin(async move {
            let request = v1::LiftMarksRequest { group: group.to_owned() };
            let what = format!("lift the marks for group {group}");
            let call = rpc!(self.epoch, groups.lift_marks(request));
            Ok(self.client.call_coordinator(group, Permission::Manage, &what, call).await?.topics)
        })
    }

    /// Makes a dead letter of the record on which a group keeps failing, so that its consumers skip it.
    ///
    /// # Errors
    /// `WRONG_STATE` if the group is not failing on that record, `UNKNOWN_TOPIC`, or no answer within the deadline.
    pub fn dead_letter_record(
        &self,
        request: v1::DeadLetterRecordRequest,
    ) -> Reply<'_, v1::DeadLetterRecordResponse> {
        Box::pin(async move {
            let group = request.group.clone();
            let (what, call) =
                (format!("make a dead letter for group {group}"), rpc!(groups.dead_letter_record(request)));
            self.client.call_coordinator(&group, Permission::Read, &what, call).await
        })
    }

    /// Declares a group for an object.
    ///
    /// # Errors
    /// `GROUP_CLAIMED`, `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or no answer within the deadline.
    pub fn declare(&self, request: v1::DeclareGroupRequest) -> Reply<'_, v1::DeclareGroupResponse> {
        Box::pin(async move {
            let group = request.group.clone();
            let what = format!("declare group {group}");
            let declare = rpc!(self.epoch, groups.declare_group(request));
            self.client.call_coordinator(&group, Permission::Manage, &what, declare).await
        })
    }

    /// Ends a declaration, with or without the group.
    ///
    /// # Errors
    /// `GROUP_NOT_EMPTY`, `STALE_OPERATOR_EPOCH`, or no answer within the deadline.
    pub fn release<'a>(
        &'a self,
        group: &'a str,
        claim_uid: &'a str,
        delete: bool,
    ) -> Reply<'a, v1::ReleaseGroupResponse> {
        Box::pin(async move {
            let what = format!("release group {group}");
            let request =
                v1::ReleaseGroupRequest { group: group.to_owned(), claim_uid: claim_uid.to_owned(), delete };
            let release = rpc!(self.epoch, groups.release_group(request));
            self.client.call_coordinator(group, Permission::Manage, &what, release).await
        })
    }

    /// Forgets a group without members and its committed offsets.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, `GROUP_NOT_EMPTY`, `GROUP_CLAIMED`, or no answer within the deadline.
    pub fn delete<'a>(&'a self, group: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            let what = format!("delete group {group}");
            let delete =
                rpc!(self.epoch, groups.delete_group(v1::DeleteGroupRequest { group: group.to_owned() }));
            self.client.call_coordinator(group, Permission::Manage, &what, delete).await.map(drop)
        })
    }

    /// Sets the configuration of a group (`None` removes it), only at this version when one is named; answers the new one.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `CONFLICT` (another version), `UNKNOWN_GROUP`, or no answer within the
    /// deadline.
    pub fn configure<'a>(
        &'a self,
        group: &'a str,
        config: Option<v1::GroupConfig>,
        version: Option<u64>,
    ) -> Reply<'a, u64> {
        let request = v1::ConfigureGroupRequest { group: group.to_owned(), config, version };
        let what = format!("configure group {group}");
        let response = self.client.call_any(what, rpc!(self.epoch, groups.configure_group(request)));
        Box::pin(async move { Ok(response.await?.version) })
    }

    /// The configuration of a group with its version, if it has one.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub fn config<'a>(&'a self, group: &'a str) -> Reply<'a, Option<(v1::GroupConfig, u64)>> {
        Box::pin(async move {
            let what = format!("read the configuration of group {group}");
            let request = v1::GetGroupConfigRequest { group: group.to_owned() };
            let answer = self.client.call_any(what, rpc!(groups.get_group_config(request))).await?;
            Ok(answer.config.map(|c| (c, answer.version)))
        })
    }
}
