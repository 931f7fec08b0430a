//! Why an operation was refused.

use tidemill_types::{ErrorCode, GroupMode};

/// A refusal; nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// No member, no committed offset, no configuration.
    #[error("the group does not exist")]
    UnknownGroup,
    /// The member is not in the group: never joined, left, or removed because it was not heard.
    #[error("the member is not in the group: join it again")]
    UnknownMember,
    /// The epoch is not the member's: another process joined under its id, or the partition was assigned later than that.
    #[error("the member is fenced: {why}")]
    Fenced {
        /// Its current epoch.
        epoch: u64,
        /// Which rule.
        why: &'static str,
    },
    /// Another live process uses the member id.
    #[error("the member id is in use by another process")]
    MemberInUse,
    /// Another live member has the instance id; retry until its session is over.
    #[error("the instance id is in use by member {member:?}")]
    InstanceInUse {
        /// The other member.
        member: String,
    },
    /// The operation needs a group without members.
    #[error("the group has {members} members, but this operation requires an empty group")]
    NotEmpty {
        /// How many.
        members: usize,
    },
    /// The operation needs a paused group whose members have released their partitions.
    #[error("the group is paused, but {members} of its members have not released their partitions yet")]
    Releasing {
        /// How many.
        members: usize,
    },
    /// A Kafka consumer wants to join a paused group.
    #[error(
        "the group is paused, and a Kafka consumer cannot join it; resume it with `tidemill group resume`"
    )]
    Paused,
    /// Somebody else declared the group.
    #[error("it is claimed by {owner}")]
    Claimed {
        /// Who.
        owner: String,
    },
    /// The member commits while it gives up the partitions of a deleted topic, whose name a new topic may have taken.
    #[error("the member's topic was deleted")]
    TopicDeleted,
    /// An unfinished transaction has staged offsets.
    #[error("an unfinished transaction has offsets for it; retry when the transaction has ended")]
    Unstable,
    /// A ceiling was reached.
    #[error("at most {max} {what}")]
    TooMany {
        /// Of what.
        what: &'static str,
        /// The ceiling.
        max: usize,
    },
    /// The group is a queue.
    #[error("it has mode {mode:?}: receive from it as a queue")]
    Mode {
        /// The configured mode.
        mode: GroupMode,
    },
    /// A Kafka consumer wants to join while redriven records wait.
    #[error(
        "redriven records wait for this group, and a Kafka consumer would pass over them; handle them with a consumer of \
         Tidemill's libraries, or skip them with `tidemill group reset --to latest`"
    )]
    Redriven,
    /// A request of a classic member does not fit the group.
    #[error(transparent)]
    Classic(#[from] crate::classic::ClassicError),
    /// A field outside what is allowed.
    #[error("{field}: {why}")]
    Invalid {
        /// The field.
        field: &'static str,
        /// What is allowed.
        why: String,
    },
}

impl GroupError {
    /// The code that reaches a user.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownGroup => ErrorCode::UnknownGroup,
            Self::UnknownMember => ErrorCode::UnknownMember,
            Self::Fenced { .. } | Self::Classic(_) => ErrorCode::FencedMember,
            Self::MemberInUse => ErrorCode::MemberInUse,
            Self::InstanceInUse { .. } => ErrorCode::InstanceInUse,
            Self::NotEmpty { .. } | Self::Releasing { .. } => ErrorCode::GroupNotEmpty,
            Self::Claimed { .. } => ErrorCode::GroupClaimed,
            Self::TopicDeleted => ErrorCode::UnknownTopic,
            Self::Unstable => ErrorCode::UnstableOffsets,
            Self::TooMany { .. } => ErrorCode::Overloaded,
            Self::Redriven | Self::Paused => ErrorCode::WrongState,
            Self::Mode { .. } => ErrorCode::Unsupported,
            Self::Invalid { .. } => ErrorCode::InvalidArgument,
        }
    }

    pub(crate) fn invalid(field: &'static str, why: impl Into<String>) -> Self {
        Self::Invalid { field, why: why.into() }
    }
}
