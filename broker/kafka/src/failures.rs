//! Turns the error of a handler into a message that reports it.

use tidemill_kafka_wire::{Code, messages};

use crate::codes::Refusal;

/// A message that can report the error `E`. Its other fields then have their defaults.
pub(crate) trait Failed<E> {
    fn failed(error: E) -> Self;
}

macro_rules! failed {
    (with a reason: $($explained:ident),+; with only a code: $($plain:ident),+;) => {
        $(impl Failed<Refusal> for messages::$explained {
            fn failed(Refusal(error, why): Refusal) -> Self {
                Self { error, message: Some(why), ..Default::default() }
            }
        })+
        $(impl Failed<Code> for messages::$plain {
            fn failed(error: Code) -> Self {
                Self { error, ..Default::default() }
            }
        })+
    };
}

failed! {
    with a reason: AlterShareGroupOffsetsResponse, ConsumerGroupHeartbeatResponse, CreatedTopic,
        DeleteShareGroupOffsetsResponse, DescribeClientQuotasResponse, DescribeQuorumResponse,
        DescribeUserScramCredentialsResponse, DescribedConsumerGroup, DescribedShareGroup,
        ShareAcknowledgeResponse, ShareFetchResponse, ShareGroupHeartbeatResponse;
    with only a code: AddOffsetsToTxnResponse, EndTxnResponse, HeartbeatResponse, InitProducerIdResponse,
        LeaveGroupResponse, ListConfigResourcesResponse, OffsetDeleteResponse, SyncGroupResponse;
}

/// What a handler returns: its response `T`, or a result whose error `T` can report.
pub(crate) trait IntoResponse<T> {
    fn into_response(self) -> T;
}

impl<T> IntoResponse<T> for T {
    fn into_response(self) -> T {
        self
    }
}

impl<T: Failed<E>, E> IntoResponse<T> for Result<T, E> {
    fn into_response(self) -> T {
        self.unwrap_or_else(T::failed)
    }
}
