//! What is done with arbitrary bytes that claim to stand in an entry of a partition: its envelope, an index, a piece of the producers.

use bytes::Bytes;
use tidemill_partition_log::{envelope::Envelope, index::Index, producers::SnapshotReader};
use tidemill_types::Offset;

/// The first byte chooses the format. Gives 1 when the bytes were understood.
pub(crate) fn exercise(data: &[u8]) -> usize {
    let Some((choice, data)) = data.split_first() else { return 0 };
    let understood = match choice % 3 {
        0 => envelope(data),
        1 => index(data),
        _ => producers(data),
    };
    usize::from(understood)
}

/// An envelope is exactly its bytes.
fn envelope(data: &[u8]) -> bool {
    let bytes = Bytes::copy_from_slice(data);
    let Ok(envelope) = Envelope::decode(&bytes) else { return false };
    assert_eq!(envelope.encode(), bytes);
    assert!(envelope.next_offset() >= envelope.base_offset);
    true
}

/// Whatever is looked for lies between two entries that stand in order.
fn index(data: &[u8]) -> bool {
    let Ok(index) = Index::decode(data) else { return false };
    for n in [i64::MIN, -1, 0, 1, 1 << 20, i64::MAX] {
        let (low, high) = index.around_offset(Offset(n));
        assert!(high.is_none_or(|high| low <= high));
        let (low, high) = index.around_time(n, Offset(0));
        assert!(low.zip(high).is_none_or(|(low, high)| low.entry < high.entry));
    }
    true
}

/// A snapshot of one piece is written and read alike.
fn producers(data: &[u8]) -> bool {
    let Ok(whole) = read(&[Bytes::copy_from_slice(data)]) else { return false };
    let Some(first) = whole else { return true };
    let Ok(Some(second)) = read(&first) else { unreachable!("what was written can be read") };
    assert_eq!(first, second);
    true
}

/// The pieces that are written of what was read; `None`: more pieces have to follow.
fn read(pieces: &[Bytes]) -> Result<Option<Vec<Bytes>>, ()> {
    let mut reader = SnapshotReader::default();
    let mut whole = false;
    for piece in pieces {
        whole = reader.add(piece).map_err(drop)?;
    }
    Ok(whole.then(|| reader.finish().snapshot(Offset(i64::MAX))))
}
