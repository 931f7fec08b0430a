//! Groups as an operator sees them.

use futures::future::BoxFuture;
use tidemill_proto::v1::{self, reset_offsets_request::To};
use tidemill_types::user::Permission;

use super::{CommittedPosition, offsets};
use crate::{
    Client, ClientError, TopicPartition,
    epoch::{Epoch, call_under_epoch},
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
    pub fn list(&self) -> BoxFuture<'_, Result<v1::ListGroupsResponse, ClientError>> {
        Box::pin(async move {
            self.client
                .call_any("list groups", |call| {
                    let request = call.request(v1::ListGroupsRequest {});
                    async move { call.groups().list_groups(request).await }
                })
                .await
        })
    }

    /// Members, assignments, committed offsets, lag.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, or no answer within the deadline.
    pub fn describe<'a>(
        &'a self,
        group: &'a str,
    ) -> BoxFuture<'a, Result<v1::DescribeGroupResponse, ClientError>> {
        Box::pin(async move {
            self.client
                .call_coordinator(group, Permission::Describe, &format!("describe group {group}"), |call| {
                    let request = call.request(v1::DescribeGroupRequest { group: group.to_owned() });
                    async move { call.groups().describe_group(request).await }
                })
                .await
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
    ) -> BoxFuture<'a, Result<Vec<CommittedPosition>, ClientError>> {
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
    ) -> BoxFuture<'a, Result<v1::ResetOffsetsResponse, ClientError>> {
        Box::pin(async move {
            let request = v1::ResetOffsetsRequest {
                group: group.to_owned(),
                topics: topics.to_vec(),
                partitions: partitions.to_vec(),
                execute,
                to: Some(to.to_proto()),
                ..v1::ResetOffsetsRequest::default()
            };
            self.send_reset(request).await
        })
    }

    /// A declared reset of these topics, or of everything that is committed: carried out once for each id, however often it is
    /// asked for. `evict` removes the members first. `shown` says for people where it goes to.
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
    ) -> BoxFuture<'a, Result<v1::ResetOffsetsResponse, ClientError>> {
        Box::pin(async move {
            let request = v1::ResetOffsetsRequest {
                group: group.to_owned(),
                topics: topics.to_vec(),
                execute: true,
                to: Some(to.to_proto()),
                once: Some(v1::ResetOnce { id: id.to_owned(), to: shown.to_owned() }),
                evict,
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
        self.client
            .call_coordinator(&group, Permission::Read, &format!("reset group {group}"), |call| {
                let request = self.epoch.request(&call, request.clone());
                async move { call.groups().reset_offsets(request).await }
            })
            .await
    }

    /// Declares a group for an object.
    ///
    /// # Errors
    /// `GROUP_CLAIMED`, `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or no answer within the deadline.
    pub fn declare(
        &self,
        request: v1::DeclareGroupRequest,
    ) -> BoxFuture<'_, Result<v1::DeclareGroupResponse, ClientError>> {
        Box::pin(async move {
            let group = request.group.clone();
            self.client
                .call_coordinator(&group, Permission::Manage, &format!("declare group {group}"), |call| {
                    let request = self.epoch.request(&call, request.clone());
                    async move { call.groups().declare_group(request).await }
                })
                .await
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
    ) -> BoxFuture<'a, Result<v1::ReleaseGroupResponse, ClientError>> {
        Box::pin(async move {
            let request =
                v1::ReleaseGroupRequest { group: group.to_owned(), claim_uid: claim_uid.to_owned(), delete };
            self.client
                .call_coordinator(group, Permission::Manage, &format!("release group {group}"), |call| {
                    let request = self.epoch.request(&call, request.clone());
                    async move { call.groups().release_group(request).await }
                })
                .await
        })
    }

    /// Forgets a group without members and its committed offsets.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, `GROUP_NOT_EMPTY`, `GROUP_CLAIMED`, or no answer within the deadline.
    pub fn delete<'a>(&'a self, group: &'a str) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            self.client
                .call_coordinator(group, Permission::Manage, &format!("delete group {group}"), |call| {
                    let request =
                        self.epoch.request(&call, v1::DeleteGroupRequest { group: group.to_owned() });
                    async move { call.groups().delete_group(request).await }
                })
                .await
                .map(drop)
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
    ) -> BoxFuture<'a, Result<u64, ClientError>> {
        Box::pin(async move {
            let request = v1::ConfigureGroupRequest { group: group.to_owned(), config, version };
            let what = format!("configure group {group}");
            call_under_epoch!(self, &what, groups.configure_group(request.clone())).await.map(|r| r.version)
        })
    }

    /// The configuration of a group with its version, if it has one.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub fn config<'a>(
        &'a self,
        group: &'a str,
    ) -> BoxFuture<'a, Result<Option<(v1::GroupConfig, u64)>, ClientError>> {
        Box::pin(async move {
            let answer = self
                .client
                .call_any(&format!("read the configuration of group {group}"), |call| {
                    let request = call.request(v1::GetGroupConfigRequest { group: group.to_owned() });
                    async move { call.groups().get_group_config(request).await }
                })
                .await?;
            Ok(answer.config.map(|c| (c, answer.version)))
        })
    }
}
