//! A program written against the client of commit b9d16b2e. It matches every enum that a user of the client can reach without a wildcard
//! arm, so it stops compiling when one gains, loses or reshapes a variant. Change the library then, never these lists.
//!
//! `Routed`, `Settlement`, `TransactionError` and `PipelineEvent` are left out: they are `#[non_exhaustive]`.

use tidemill_client::{ClientError, ErrorCode, v1};

trait VariantName {
    /// The name of the value's variant.
    fn variant_name(&self) -> &'static str;
}

macro_rules! match_exhaustively {
    ($($type:ty { $($variant:ident $(($($item:tt)*))? $({$($field:tt)*})?),* $(,)? })*) => {$(
        impl VariantName for $type {
            fn variant_name(&self) -> &'static str {
                match self {
                    $(Self::$variant $(($($item)*))? $({$($field)*})? => stringify!($variant),)*
                }
            }
        }
    )*};
}

// `BatchError` is a field of `ProducerError::Invalid`, and `ErrorCode::class` returns a `StatusClass`.
match_exhaustively! {
    tidemill_client::At { Earliest, Latest, Timestamp(_) }
    tidemill_client::CommitMode { Auto { every: _ }, Manual }
    tidemill_client::Compression { None, Gzip, Snappy, Lz4, Zstd }
    tidemill_client::Event {
        Batch(_), Gap(_), Corrupt { source: _, offset: _, next_offset: _, message: _ },
        OutOfRange { source: _, offset: _, log_start: _, log_end: _ }, Failed { source: _, error: _ },
    }
    tidemill_client::GapKind { Trimmed, Compacted, DataLoss }
    tidemill_client::GroupEvent { Read(_), Assigned(_), Revoking(_), Lost(_) }
    tidemill_client::Isolation { ReadCommitted, ReadUncommitted }
    tidemill_client::NotDelivered { NotWritten, Unknown }
    tidemill_client::Pem { File(_), Text(_) }
    tidemill_client::ProducerError {
        Full { topic: _, limit: _ }, TooLarge { topic: _, bytes: _, max: _ },
        UnknownPartition { topic: _, partition: _, partitions: _ }, Invalid { topic: _, why: _ },
        ForeignHandle { topic: _ }, Fenced { topic: _ }, TimedOut { topic: _ }, Closed { topic: _ },
    }
    tidemill_client::ResetTo { Earliest, Latest, Offset(_), Timestamp(_), Exact(_), Remove }
    tidemill_client::Start { Earliest, Latest, Offset(_), Timestamp(_) }
    tidemill_record::BatchError {
        Truncated { field: _, needed: _, have: _ }, Trailing { field: _, bytes: _ }, Magic { found: _ },
        Crc { stored: _, computed: _ }, Length { field: _, found: _, min: _, max: _ },
        TooLarge { field: _, bytes: _, max: _ }, Count { field: _, found: _, min: _, max: _ },
        CountForBytes { found: _, bytes: _, fitting: _ }, Varint { field: _, max_bytes: _, max_bits: _ },
        Headers { found: _, max: _ }, UnknownCompression { found: _ }, Inflated { max: _ },
        Compressed { codec: _, reason: _ }, Attributes { found: _, allowed: _ },
        Producer { field: _, found: _, allowed: _ }, Timestamp { field: _, found: _, allowed: _ },
        OffsetDelta { field: _, found: _, min: _, max: _ }, Control { field: _, found: _, allowed: _ },
    }
    tidemill_types::StatusClass {
        InvalidArgument, OutOfRange, NotFound, AlreadyExists, FailedPrecondition, Aborted, ResourceExhausted,
        Unavailable, DeadlineExceeded, Unimplemented, DataLoss, Internal, Unauthenticated, PermissionDenied,
    }
    tidemill_client::ErrorCode {
        UnknownTopic, UnknownPartition, TopicExists, InvalidTopicName, InvalidArgument, UnknownConfigKey,
        BadDirectory, InvalidBatch, MessageTooLarge, NotOwner, NoOwner, StaleEpoch, KeyRequired,
        OffsetOutOfRange, Trimmed, UnknownGroup, InvalidGroupName, UnknownMember, FencedMember, MemberInUse,
        InstanceInUse, GroupNotEmpty, GroupClaimed, UnknownQueue, QueueExists, InvalidReceipt, ReceiptExpired,
        NotWritten, OutcomeUnknown, OutOfOrderSequence, ProducerFenced, UnknownProducer, DuplicateSequence,
        UnknownTransaction, TransactionAborted, InvalidTransactionState, ConcurrentTransactions,
        UnstableOffsets, Overloaded, NotEnoughBookies, DiskFull, QuorumUnavailable, NotReady,
        DeadlineExceeded, WrongCluster, WrongMember, SessionExpired, Conflict, Fenced, UnknownLedger,
        UnknownBookie, WrongState, Corrupt, DataLoss, TopicClaimed, TopicTombstoned, TopicNotEmpty,
        StaleOperatorEpoch, FeatureLevelTooLow, Unsupported, Internal, Unauthenticated, AuthenticationExpired,
        PermissionDenied, QuotaExceeded, UnknownUser, UserExists, UserClaimed,
    }
}

// The generated enums and oneofs.
match_exhaustively! {
    v1::Compression { None, Gzip, Snappy, Lz4, Zstd }
    v1::Isolation { ReadCommitted, ReadUncommitted }
    v1::gap::Kind { Unspecified, Trimmed, Compacted, DataLoss }
    v1::list_offsets_partition::At { Earliest(_), Latest(_), TimestampMs(_) }
    v1::Adoption { Unspecified, Fail, IfMatches, Take }
    v1::topic_result::Outcome { Topic(_), Refused(_) }
    v1::TopicDone { Unspecified, Created, Changed, Unchanged, Undeleted }
    v1::DeletePolicy { Unspecified, Tombstone, IfEmpty }
    v1::DeletionDone { Unspecified, Tombstoned, Already, Absent, NotHolder, Refused }
    v1::topic_event::Event { Changed(_), RemovedId(_), Reload(_), Synced(_), KeepAlive(_) }
    v1::change_quorum_request::Change { Add(_), Remove(_), Readdress(_) }
    v1::MemberAction { Unspecified, Restart, Remove }
    v1::subscribe_request::Request { Join(_), Heartbeat(_), Leave(_) }
    v1::start_at::At { Earliest(_), Latest(_), TimestampMs(_) }
    v1::reset_offsets_request::To { Earliest(_), Latest(_), Offset(_), TimestampMs(_), Exact(_), Remove(_) }
    v1::ReleaseDone { Unspecified, Done, Absent, NotHolder }
    v1::producer_outcome_response::Outcome { Unspecified, Written, NotWritten, NoState, Forgotten }
    v1::TransactionOutcome { Unspecified, Open, Committed, Aborted, Forgotten }
    v1::user_identity::Kind { ServiceAccount(_), Oidc(_), Certificate(_) }
    v1::CredentialAction { Unspecified, Generate, Remove }
    v1::header_test::Test { Exists(_), Matches(_), NoneOf(_) }
    v1::value_test::Test { EqualTo(_), Prefix(_), Suffix(_), Number(_) }
    v1::SchemaType { Unspecified, Avro, Protobuf, Json }
    v1::SchemaCompatibility {
        Unspecified, None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive,
    }
    v1::SubjectMode { Unspecified, ReadWrite, ReadOnly, Import }
}

// Those that commit c398ddd7 added.
match_exhaustively! {
    v1::IfExists { Unspecified, MatchNamed, Keep }
    v1::PartitionAction { Unspecified, Pause, BackOff, Resume, Release }
}

#[test]
fn every_error_code_takes_the_arm_of_its_wire_name() {
    assert_eq!(ErrorCode::ALL.len(), 68);
    for code in ErrorCode::ALL {
        assert_eq!(code.variant_name().to_uppercase(), code.wire().replace('_', ""));
    }
}

#[test]
fn an_error_can_be_built_and_taken_apart_without_a_rest_pattern() {
    let ClientError { code, retryable, message, retry_after, owner } =
        ClientError::new(ErrorCode::NoOwner, "moving");
    assert_eq!(code.map(|code| code.class().variant_name()), Some("Unavailable"));
    let error = ClientError { code, retryable, message, retry_after, owner };
    assert_eq!(error.to_string(), "moving (NO_OWNER)");
}

#[test]
fn a_generated_message_is_built_with_defaults() {
    let to = v1::reset_offsets_request::To::Offset(7);
    let request = v1::ResetOffsetsRequest { to: Some(to), ..Default::default() };
    assert_eq!(request.to.map(|to| to.variant_name()), Some("Offset"));
    assert_eq!(v1::Gap::default().kind().variant_name(), "Unspecified");
}
