//! A server codec for `Messages.Publish` that counts records and headers before it decodes them.
//!
//! An empty record takes 2 bytes on the wire and over 100 in memory, so the size limit of a message alone does not bound what
//! decoding allocates.

use bytes::Buf;
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};
use tidemill_types::ErrorCode;
use tonic::{
    Status,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder},
};
use tonic_prost::ProstEncoder;

use crate::{
    convert::{Details, status},
    v1::{PublishRequest, PublishResponse, SendRequest, SendResponse},
};

/// Field number of `PublishRequest.records`.
const RECORDS: u32 = 2;
/// Field number of `Record.headers`.
const HEADERS: u32 = 3;

/// Refuses a request above these limits with `INVALID_ARGUMENT`.
#[derive(Clone, Copy, Debug)]
pub struct PublishCodec {
    /// Records in one request.
    pub max_records: usize,
    /// Headers over all records of one request.
    pub max_headers: usize,
}

impl Codec for PublishCodec {
    type Encode = PublishResponse;
    type Decode = PublishRequest;
    type Encoder = ProstEncoder<PublishResponse>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::default())
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Decoder for PublishCodec {
    type Item = PublishRequest;
    type Error = Status;

    fn decode(&mut self, buf: &mut DecodeBuf<'_>) -> Result<Option<PublishRequest>, Status> {
        self.decode_counted("records", buf)
    }
}

/// The same for `Queues.Send`, whose messages and headers have the same field numbers.
#[derive(Clone, Copy, Debug)]
pub struct SendCodec(pub PublishCodec);

impl Codec for SendCodec {
    type Encode = SendResponse;
    type Decode = SendRequest;
    type Encoder = ProstEncoder<SendResponse>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::default())
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Decoder for SendCodec {
    type Item = SendRequest;
    type Error = Status;

    fn decode(&mut self, buf: &mut DecodeBuf<'_>) -> Result<Option<SendRequest>, Status> {
        self.0.decode_counted("messages", buf)
    }
}

impl PublishCodec {
    /// `list` is the name of the request's field that holds the records.
    fn decode_counted<M: Message + Default>(
        self,
        list: &str,
        buf: &mut DecodeBuf<'_>,
    ) -> Result<Option<M>, Status> {
        let bytes = buf.copy_to_bytes(buf.remaining());
        // As the generated stubs report it.
        let malformed = |e: DecodeError| Status::internal(e.to_string());
        let (records, headers) = count(&bytes).map_err(malformed)?;
        for (what, found, max) in [(list, records, self.max_records), ("headers", headers, self.max_headers)]
        {
            if found > max {
                let (code, allowed) =
                    (ErrorCode::InvalidArgument, format!("at most {max} {what} in one request"));
                let message = format!("{list}: the request has {found} {what}; expected {allowed} ({code})");
                let field = Some((list.to_owned(), allowed));
                return Err(status(code, &message, Details { field, ..Details::default() }));
            }
        }
        M::decode(bytes).map(Some).map_err(malformed)
    }
}

/// The number of records and of headers in an encoded request.
fn count(request: &[u8]) -> Result<(usize, usize), DecodeError> {
    let (mut records, mut headers) = (0, 0);
    for_each(request, RECORDS, |record| {
        records += 1;
        for_each(record, HEADERS, |_| {
            headers += 1;
            Ok(())
        })
    })?;
    Ok((records, headers))
}

/// Visits the contents of every length-delimited field with this number.
fn for_each(
    mut message: &[u8],
    number: u32,
    mut visit: impl FnMut(&[u8]) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    while !message.is_empty() {
        let (found, wire_type) = decode_key(&mut message)?;
        let before = message;
        skip_field(wire_type, found, &mut message, DecodeContext::default())?;
        if found == number && wire_type == WireType::LengthDelimited {
            let mut field = &before[..before.len() - message.len()];
            decode_varint(&mut field)?;
            visit(field)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{Header, Record};

    #[test]
    fn records_and_headers_are_counted_and_truncation_is_an_error() {
        let record = Record {
            value: Some("v".into()),
            headers: vec![Header::default(); 3],
            timestamp_ms: 5,
            ..Record::default()
        };
        let request = PublishRequest {
            topic: "t".into(),
            records: vec![record; 2],
            idempotency_key: "k".into(),
            ..PublishRequest::default()
        };
        let bytes = request.encode_to_vec();
        assert_eq!(count(&bytes), Ok((2, 6)));
        assert!(count(&bytes[..bytes.len() - 1]).is_err());
    }
}
