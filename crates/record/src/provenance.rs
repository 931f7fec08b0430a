//! Whether a client or a broker has written the reserved headers of a record.
//!
//! Brokers act on some headers, and a client can copy those into its own records. Such a record is marked in its attributes byte,
//! which consumers ignore, so its size and its headers stay as they were sent.

use crate::{
    Batch, BatchError, BatchHeader, Compression, HEADER_BYTES, Limits, cursor::Cursor, header::seal,
    record::Layout,
};

/// The prefix of the header names that have a meaning for brokers.
pub const RESERVED_PREFIX: &str = "tidemill-";
/// The reserved headers that any producer may set, without the prefix.
const PRODUCER_HEADERS: [&[u8]; 3] = [b"delay-ms", b"ttl-ms", b"priority"];

/// Whether a header with this name has an effect only if a broker has written it.
#[inline]
#[must_use]
pub fn is_broker_header(name: &[u8]) -> bool {
    name.strip_prefix(RESERVED_PREFIX.as_bytes()).is_some_and(|rest| !PRODUCER_HEADERS.contains(&rest))
}

/// Who has written the [broker headers](is_broker_header) of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Provenance {
    /// A broker, or the record has none.
    #[default]
    Broker,
    /// A client.
    Client,
    /// A client, except for the last header.
    ClientExceptLast,
}

impl Provenance {
    /// How many of a record's `count` headers, from the first on, a client has written.
    #[must_use]
    pub fn client_headers(self, count: usize) -> usize {
        match self {
            Self::Broker => 0,
            Self::Client => count,
            Self::ClientExceptLast => count.saturating_sub(1),
        }
    }

    fn attributes(self) -> u8 {
        match self {
            Self::Broker => 0,
            Self::Client => 0b01,
            Self::ClientExceptLast => 0b11,
        }
    }

    /// That of the record at `at`.
    pub(crate) fn read(data: &[u8], at: usize) -> Self {
        match attributes_at(data, at).and_then(|at| data.get(at)).map_or(0, |byte| byte & 0b11) {
            0b01 => Self::Client,
            0b11 => Self::ClientExceptLast,
            _ => Self::Broker,
        }
    }

    /// Marks the record at `at`.
    pub(crate) fn write(self, data: &mut [u8], at: usize) {
        if let Some(byte) = attributes_at(data, at).and_then(|at| data.get_mut(at)) {
            *byte = self.attributes();
        }
    }
}

/// The position of the attributes of the record at `at`.
fn attributes_at(data: &[u8], at: usize) -> Option<usize> {
    let mut cursor = Cursor::new(data, at);
    cursor.varint("record length").ok()?;
    Some(data.len() - cursor.remaining())
}

impl Batch {
    /// Marks the records that have a [broker header](is_broker_header) as a client's. The batch is copied only if it has such a
    /// record. A compressed batch needs no marks, because brokers write no headers into one. The caller has checked the CRC.
    ///
    /// # Errors
    /// A record is malformed; nothing has changed.
    pub fn mark_client_headers(&mut self) -> Result<(), BatchError> {
        if self.header.attributes.compression()? != Compression::None {
            return Ok(());
        }
        let (data, limits) = (&self.bytes[..], Limits { headers: usize::MAX, ..Limits::DEFAULT });
        let (mut at, mut copy) = (HEADER_BYTES, None);
        for _ in 0..self.header.count {
            let mut found = false;
            let record = Layout::read(
                data,
                at,
                &limits,
                &mut found,
                |_, _| {},
                |found, name, _| *found |= data.get(name).is_some_and(is_broker_header),
            )?;
            if found {
                Provenance::Client.write(copy.get_or_insert_with(|| data.to_vec()).as_mut_slice(), at);
            }
            at = record.end;
        }
        if let Some(mut bytes) = copy {
            seal(&mut bytes);
            let crc = BatchHeader::parse(&bytes)?.crc;
            *self = Self { header: BatchHeader { crc, ..self.header }, bytes: bytes.into() };
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tidemill_types::Offset;

    use super::*;
    use crate::{BatchBuilder, Compacted, Compactor, HeaderRef, check, records};

    /// A batch with one record for each header name.
    fn batch(names: &[&str], compression: Compression, claimed: Provenance) -> Batch {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        for &key in names {
            builder.append_as(claimed, 1, None, Some(&[7; 200]), &[HeaderRef { key, value: None }]).unwrap();
        }
        let bytes = builder.finish(compression, None).unwrap();
        Batch { header: BatchHeader::parse(&bytes).unwrap(), bytes }
    }

    fn provenances(batch: &Bytes) -> Vec<Provenance> {
        let mut all = records(batch, &Limits::DEFAULT).unwrap();
        std::iter::from_fn(|| Some((all.next_provenance(), all.next()?).0)).collect()
    }

    #[test]
    fn a_mark_changes_no_record_and_survives_a_rewrite_of_the_batch() {
        let names = ["a", "tidemill-redrive-to", "tidemill-priority", "tidemill-deaths"];
        let sent = batch(&names, Compression::None, Provenance::Broker);
        let mut marked = sent.clone();
        marked.mark_client_headers().unwrap();
        assert_eq!(check(&marked.bytes, &Limits::DEFAULT), Ok(marked.header));
        assert!(marked.records(&Limits::DEFAULT).unwrap().eq(sent.records(&Limits::DEFAULT).unwrap()));
        let expected = [Provenance::Broker, Provenance::Client, Provenance::Broker, Provenance::Client];
        assert_eq!(provenances(&marked.bytes), expected);

        let trimmed = Compactor::default().trim(&marked.bytes, Offset(1), &Limits::DEFAULT).unwrap();
        let Compacted::Batch { bytes, .. } = trimmed else { panic!("records are left") };
        assert_eq!(provenances(&bytes), expected[1..]);
    }

    #[test]
    fn a_batch_without_broker_headers_is_not_copied() {
        let mut plain = batch(&["a", "tidemill-ttl-ms"], Compression::None, Provenance::Broker);
        let address = plain.bytes.as_ptr();
        plain.mark_client_headers().unwrap();
        assert_eq!(plain.bytes.as_ptr(), address);
    }

    #[test]
    fn a_client_cannot_pass_as_a_broker() {
        for compression in [Compression::None, Compression::Zstd] {
            for claimed in [Provenance::Broker, Provenance::ClientExceptLast] {
                let mut sent = batch(&["tidemill-dedup-key"], compression, claimed);
                sent.mark_client_headers().unwrap();
                assert_eq!(provenances(&sent.bytes), [Provenance::Client], "{compression:?} {claimed:?}");
            }
        }
    }
}
