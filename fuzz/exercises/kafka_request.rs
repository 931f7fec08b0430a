//! Decodes arbitrary bytes as a Kafka request.

use tidemill_kafka_wire::{ApiKey, RequestHeader};

/// `data` is a frame after its length. Returns 1 if it is a valid request.
pub(crate) fn exercise(data: &[u8]) -> usize {
    let Some(api) = data.first_chunk().and_then(|key| ApiKey::from_number(i16::from_be_bytes(*key))) else {
        return 0;
    };
    let decoded = RequestHeader::decode(api, data.to_vec().into())
        .and_then(|(_, mut body)| api.check_request(&mut body));
    usize::from(decoded.is_ok())
}
