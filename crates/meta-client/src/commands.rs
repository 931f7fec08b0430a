//! One function per command that brokers and bookies send, with the reply that belongs to it.

use futures::future::BoxFuture;
use tidemill_types::{
    BookieState, GroupConfig, GroupName, GroupRecord, LedgerId, LedgerRecord, MemberId, PartitionId,
    PartitionRecord, TopicConfig, TopicId, TopicName, TopicRecord, Version,
    gate::Permit,
    meta::{
        AcquireItem, Answer, CloseLedger, Command, CreateLedger, EnsembleChange, PartitionView, Query,
        Rejection, Release, Reply,
    },
};

use crate::{MetaClient, MetaError, Session};

/// A command's outcome: its reply, or the rejection that the state machine gave.
pub type Applied<T> = Result<Result<T, Rejection>, MetaError>;

macro_rules! commands {
    ($($(#[$doc:meta])* $name:ident($($arg:ident: $ty:ty),*) -> $out:ty = $command:expr, $pattern:pat => $value:expr;)*) => {
        impl Session {
            $(
                $(#[$doc])*
                ///
                /// # Errors
                /// As [`Session::propose`].
                pub async fn $name(&self, $($arg: $ty),*) -> Applied<$out> {
                    match self.propose($command).await? {
                        Ok($pattern) => Ok(Ok($value)),
                        Ok(other) => Err(MetaError::malformed(format!("unexpected reply: {other:?}"))),
                        Err(rejection) => Ok(Err(rejection)),
                    }
                }
            )*
        }
    };
}

commands! {
    /// Creates a topic with its partitions.
    create_topic(name: TopicName, partitions: u32, config: TopicConfig) -> TopicRecord =
        Command::CreateTopic { name, partitions, config }, Reply::Topic(t) => t;
    /// Grows or reconfigures a topic.
    alter_topic(topic: TopicId, version: Option<Version>, partitions: Option<u32>, config: Option<TopicConfig>) -> TopicRecord =
        Command::AlterTopic { topic, version, partitions, config }, Reply::Topic(t) => t;
    /// Deletes a topic.
    delete_topic(topic: TopicId, permit: Permit) -> () = permit.delete_topic(topic), Reply::Done => ();
    /// Takes ownership of up to 1 000 partitions; judged one by one.
    acquire(items: Vec<AcquireItem>) -> Vec<Result<PartitionRecord, Rejection>> =
        Command::Acquire(items), Reply::Acquired(each) => each;
    /// Gives ownership of up to 1 000 partitions up; judged one by one.
    release(items: Vec<Release>) -> Vec<Result<(), Rejection>> = Command::Release(items), Reply::Each(each) => each;
    /// Creates a ledger; it is linked by `append`, `roll` or `take_over`.
    create_ledger(ledger: CreateLedger) -> LedgerRecord = Command::CreateLedger(ledger), Reply::Ledger(l) => l;
    /// Stores a writer's ensemble change.
    change_ensemble(change: EnsembleChange) -> LedgerRecord = Command::ChangeEnsemble(change), Reply::Ledger(l) => l;
    /// OPEN to IN_RECOVERY.
    start_recovery(ledger: LedgerId, version: Version) -> LedgerRecord =
        Command::StartRecovery { ledger, version }, Reply::Ledger(l) => l;
    /// Closes a ledger alone; `epoch` for the owner's idle close.
    close_ledger(close: CloseLedger, epoch: Option<tidemill_types::Epoch>) -> LedgerRecord =
        Command::Close { close, epoch }, Reply::Ledger(l) => l;
    /// Links a ledger behind a CLOSED one, or the first of a chain.
    append(append: tidemill_types::meta::Append) -> PartitionRecord = Command::Append(append), Reply::Partition(p) => p;
    /// A range of producer ids: first id and count.
    allocate_producer_ids(count: u32) -> (i64, u32) =
        Command::AllocateProducerIds { count }, Reply::ProducerIds { first, count } => (first, count);
    /// Creates or changes the configuration of a consumer group.
    configure_group(name: GroupName, version: Option<Version>, config: GroupConfig) -> GroupRecord =
        Command::ConfigureGroup { name, version, config }, Reply::Group(g) => g;
    /// Changes a bookie's state, or announces its restart.
    set_member_state(member: MemberId, state: BookieState, restarting: bool) -> () =
        Command::SetMemberState { member, state, restarting }, Reply::Done => ();
}

impl MetaClient {
    /// A partition with the records of its ledgers; a linearizable read.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn partition(&self, id: PartitionId) -> BoxFuture<'_, Result<Option<PartitionView>, MetaError>> {
        Box::pin(async move {
            match self.read(&Query::Partition(id)).await? {
                (Answer::Partition(p), _) => Ok(p),
                (other, _) => Err(MetaError::unexpected(&other)),
            }
        })
    }

    /// [`MetaClient::partition`] for up to [`tidemill_types::meta::MAX_VIEWS`] in one read, in their order.
    ///
    /// # Errors
    /// As [`MetaClient::read`]; [`MetaError::Refused`] also when the answer is too large.
    pub fn partitions<'a>(
        &'a self,
        ids: &'a [PartitionId],
    ) -> BoxFuture<'a, Result<Vec<Option<PartitionView>>, MetaError>> {
        Box::pin(async move {
            match self.read(&Query::Partitions(ids.to_vec())).await? {
                (Answer::Partitions(each), _) if each.len() == ids.len() => Ok(each),
                (other, _) => Err(MetaError::unexpected(&other)),
            }
        })
    }

    /// A ledger's record; a linearizable read.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn ledger(&self, id: LedgerId) -> BoxFuture<'_, Result<Option<LedgerRecord>, MetaError>> {
        Box::pin(async move {
            match self.read(&Query::Ledger(id)).await? {
                (Answer::Ledger(l), _) => Ok(l),
                (other, _) => Err(MetaError::unexpected(&other)),
            }
        })
    }
}
