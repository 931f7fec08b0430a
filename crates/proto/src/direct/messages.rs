//! The messages that carry payloads, piece by piece.

use bytes::Bytes;
use prost::{
    Message,
    encoding::{self, WireType, encode_key, encode_varint},
};

use super::{Pieced, Pieces};
use crate::{
    bookie::{AddRequest, ReadManyResponse, ReadResponse, ReadRunResponse},
    v1::{ConsumeStreamResponse, FetchResponse, FetchedBatch, ProduceFrame},
};

/// Key and length of a field whose bytes follow.
fn open(tag: u32, len: usize, out: &mut Pieces) {
    encode_key(tag, WireType::LengthDelimited, out.fields());
    encode_varint(len as u64, out.fields());
}

/// The fields of a message, of which `payload` is the one with `tag`.
fn fields<M: Message>(mut message: M, tag: u32, payload: fn(&mut M) -> &mut Bytes, out: &mut Pieces) {
    let bytes = std::mem::take(payload(&mut message));
    message.encode_raw(out.fields());
    if !bytes.is_empty() {
        open(tag, bytes.len(), out);
        out.payload(&bytes);
    }
}

impl Pieced for AddRequest {
    fn put(self, out: &mut Pieces) {
        out.begin(self.encoded_len());
        let Self { hello, adds, lacs } = self;
        if let Some(hello) = &hello {
            encoding::message::encode(1, hello, out.fields());
        }
        for add in adds {
            open(2, add.encoded_len(), out);
            fields(add, 2, |add| &mut add.entry, out);
        }
        encoding::message::encode_repeated(3, &lacs, out.fields());
    }
}

impl Pieced for ProduceFrame {
    fn put(self, out: &mut Pieces) {
        out.begin(self.encoded_len());
        fields(self, 5, |frame| &mut frame.batches, out);
    }
}

impl Pieced for ReadResponse {
    fn put(self, out: &mut Pieces) {
        out.begin(self.encoded_len());
        let Self { results } = self;
        for result in results {
            open(1, result.encoded_len(), out);
            fields(result, 3, |result| &mut result.bytes, out);
        }
    }
}

impl Pieced for ReadManyResponse {
    fn put(self, out: &mut Pieces) {
        out.begin(self.encoded_len());
        let Self { parts } = self;
        for mut part in parts {
            open(1, part.encoded_len(), out);
            let results = std::mem::take(&mut part.results);
            part.encode_raw(out.fields());
            for result in results {
                open(3, result.encoded_len(), out);
                fields(result, 3, |result| &mut result.bytes, out);
            }
        }
    }
}

impl Pieced for ReadRunResponse {
    fn put(self, out: &mut Pieces) {
        out.begin(self.encoded_len());
        fields(self, 1, |response| &mut response.entries, out);
    }
}

impl Pieced for FetchResponse {
    fn put(self, out: &mut Pieces) {
        out.begin(self.encoded_len());
        let Self { partitions } = self;
        for mut partition in partitions {
            open(1, partition.encoded_len(), out);
            let batches = std::mem::take(&mut partition.batches);
            partition.encode_raw(out.fields());
            put_batches(7, batches, out);
        }
    }
}

impl Pieced for ConsumeStreamResponse {
    fn put(mut self, out: &mut Pieces) {
        out.begin(self.encoded_len());
        let deliveries = std::mem::take(&mut self.deliveries);
        self.encode_raw(out.fields());
        for mut delivery in deliveries {
            open(2, delivery.encoded_len(), out);
            let batches = std::mem::take(&mut delivery.batches);
            let len = delivery.encoded_len();
            // Decoded records can fill the whole response.
            out.fields().reserve(len);
            delivery.encode_raw(out.fields());
            put_batches(6, batches, out);
        }
    }
}

/// The items of the list with `tag`.
fn put_batches(tag: u32, batches: Vec<FetchedBatch>, out: &mut Pieces) {
    for batch in batches {
        open(tag, batch.encoded_len(), out);
        fields(batch, 3, |batch| &mut batch.batch, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        bookie::{AddEntry, Identity, ReadPart, ReadResult},
        v1::{FetchedPartition, PartitionDelivery, Record},
    };

    fn pieces_of(message: &(impl Pieced + Clone)) -> Vec<Bytes> {
        let mut out = Pieces::default();
        message.clone().put(&mut out);
        std::iter::from_fn(|| out.take()).collect()
    }

    fn whole(message: &(impl Pieced + Clone)) -> Vec<u8> {
        pieces_of(message).iter().flat_map(|p| p.iter().copied()).collect()
    }

    /// The prefix names the length, and the stubs' decoder understands the rest.
    fn same<M: Pieced + Clone + Message + Default + PartialEq + std::fmt::Debug>(message: &M) {
        let bytes = whole(message);
        assert_eq!(bytes[0], 0);
        let len = u32::from_be_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]) as usize;
        assert_eq!((len, len), (bytes.len() - 5, message.encoded_len()));
        assert_eq!(M::decode(&bytes[5..]).unwrap(), *message);
    }

    #[test]
    fn pieces_are_what_the_stubs_would_send() {
        let hello = Identity { cluster: vec![1; 16], bookie: vec![2; 16], incarnation: u64::MAX };
        let add = |request_id, len: usize, recovery| AddEntry {
            request_id,
            entry: Bytes::from(vec![3; len]),
            recovery,
            essential: !recovery,
        };
        same(&AddRequest::default());
        same(&AddRequest { hello: Some(hello), adds: Vec::new(), lacs: Vec::new() });
        for len in [0, 1, 127, 128, 4_095, 4_096, 70_000] {
            let lacs = vec![crate::bookie::ExplicitLac { ledger: 7, lac: 300 }; len % 3];
            same(&AddRequest { hello: None, adds: vec![add(0, len, true), add(u64::MAX, len, false)], lacs });
            let batches = Bytes::from(vec![4; len]);
            same(&ProduceFrame { batches: batches.clone(), ..ProduceFrame::default() });
            let results = vec![ReadResult { entry: 9, code: 1, bytes: batches.clone() }; 2];
            let parts = vec![ReadPart { read: 300, last: true, results }, ReadPart::default()];
            same(&ReadManyResponse { parts });
            same(&ReadRunResponse { entries: batches.clone(), gap: 8 });
            same(&ReadResponse {
                results: vec![ReadResult { entry: 9, code: 1, bytes: batches.clone() }; 2],
            });
            let batch = FetchedBatch { base_offset: 1 << 40, append_time_ms: -1, batch: batches.clone() };
            let some = FetchedPartition { batches: vec![batch; 2], next_offset: 7, ..Default::default() };
            same(&FetchResponse { partitions: vec![some.clone(), FetchedPartition::default(), some] });
            let topic = "t".repeat(len.min(300));
            same(&ProduceFrame {
                correlation: 7,
                topic,
                partition: 300,
                epoch: 1 << 40,
                batches,
                topic_id: 9,
                routed_over: 4,
            });
        }
    }

    #[test]
    fn a_delivery_shares_its_large_batches() {
        let large = Bytes::from(vec![5; 64 << 10]);
        let batch = |batch| FetchedBatch { base_offset: 3, append_time_ms: 4, batch };
        let batches = vec![batch("small".into()), batch(large.clone()), batch(vec![6; 10_000].into())];
        let stored = PartitionDelivery { assignment: 1, batches, isolated: true, ..Default::default() };
        let records = vec![Record { value: Some("value".into()), ..Default::default() }];
        let decoded = PartitionDelivery { next_offset: 9, records, ..Default::default() };
        let deliveries = vec![stored, PartitionDelivery::default(), decoded];
        let response = ConsumeStreamResponse { deliveries, lost: vec![8], ..Default::default() };
        same(&ConsumeStreamResponse::default());
        same(&response);
        assert_eq!(pieces_of(&response)[1].as_ptr(), large.as_ptr());
    }

    #[test]
    fn a_large_payload_is_shared() {
        let entry = Bytes::from(vec![5; 64 << 10]);
        let adds = vec![AddEntry { request_id: 1, entry: entry.clone(), recovery: false, essential: false }];
        let pieces = pieces_of(&AddRequest { hello: None, adds, lacs: Vec::new() });
        assert_eq!(pieces.len(), 2);
        assert_eq!(pieces[1].as_ptr(), entry.as_ptr());
    }
}
