use proptest::prelude::*;

use super::*;

const LEDGER: LedgerId = LedgerId(7);

fn entry(ledger: LedgerId, id: i64) -> Entry {
    let body = [Bytes::from(format!("body {id}"))];
    Entry::encode(ledger, EntryId(id), EntryId(id - 1), 0, b"env", &body).unwrap()
}

fn entries(ids: std::ops::Range<i64>) -> Vec<Entry> {
    ids.map(|id| entry(LEDGER, id)).collect()
}

fn piece(entries: &[Entry], gap: u32) -> RunPiece {
    let parts: Vec<&[u8]> = entries.iter().map(|entry| &entry.bytes()[..]).collect();
    RunPiece { bytes: parts.join(&vec![0xff; gap as usize][..]).into(), gap }
}

fn verify(pieces: impl IntoIterator<Item = RunPiece>) -> EntryRun {
    EntryRun::verify(LEDGER, EntryId(3), EntryId(8), pieces)
}

#[test]
fn entries_are_slices_of_the_pieces() {
    let pieces = [piece(&entries(3..6), 8), piece(&entries(6..7), 8), piece(&entries(7..9), 0)];
    let run = verify(pieces.clone());
    assert_eq!(run.to_entries(), entries(3..9));
    assert_eq!((run.len(), run.end()), (6, Some(EntryId(9))));
    assert_eq!(run.to_entries()[4].bytes().as_ptr(), pieces[2].bytes.as_ptr());
    let second = run.iter().nth(1).unwrap();
    assert_eq!((second.envelope(), &second.body()[..]), (&b"env"[..], &b"body 4"[..]));
}

#[test]
fn a_run_ends_before_anything_but_its_next_entry() {
    let good = piece(&entries(3..5), 8);
    let next = piece(&entries(5..6), 8);
    let changed = |bytes: Bytes| RunPiece { bytes, gap: 8 };
    for (pieces, len) in [
        (vec![piece(&entries(4..6), 8)], 0),
        (vec![piece(&entries(3..12), 8)], 6),
        (vec![good.clone(), piece(&entries(6..8), 8)], 2),
        (vec![good.clone(), good.clone(), next.clone()], 2),
        (vec![good.clone(), piece(&[entry(LedgerId(8), 5)], 8)], 2),
        (vec![good.clone(), changed(Bytes::new()), next.clone()], 2),
        (vec![changed(good.bytes.slice(..good.bytes.len() - 1)), next.clone()], 1),
        (vec![changed([&good.bytes[..], &[0; 8]].concat().into()), next.clone()], 2),
        (vec![RunPiece { gap: 7, ..good.clone() }, next.clone()], 1),
        (vec![RunPiece { gap: u32::MAX, ..good.clone() }, next.clone()], 1),
    ] {
        assert_eq!(verify(pieces.clone()).to_entries(), entries(3..3 + len), "{pieces:?}");
    }
}

#[test]
fn an_unverified_run_needs_every_header_and_no_checksum() {
    let exactly = |pieces: &[RunPiece]| UnverifiedRun::exactly(LEDGER, EntryId(3), EntryId(5), true, pieces);
    let good = piece(&entries(3..6), 8);
    let mut flipped = good.bytes.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    let damaged = [RunPiece { bytes: flipped.into(), gap: 8 }];
    let sent = exactly(&damaged).unwrap().into_pieces();
    assert_eq!(sent, damaged);
    assert_eq!(verify(sent).to_entries(), entries(3..5));
    for pieces in [
        vec![],
        vec![piece(&entries(3..5), 8)],
        vec![piece(&entries(3..5), 8), piece(&[entry(LedgerId(8), 5)], 8)],
        vec![RunPiece { bytes: good.bytes.slice(..good.bytes.len() - 1), gap: 8 }],
    ] {
        assert!(exactly(&pieces).is_none(), "{pieces:?}");
    }
}

#[test]
fn a_flipped_bit_ends_the_run_before_its_entry_unless_it_is_in_a_gap() {
    let all = entries(3..6);
    let good = piece(&all, 8);
    let len = all[0].bytes().len();
    for bit in 0..good.bytes.len() * 8 {
        let mut bytes = good.bytes.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let intact = if bit / 8 % (len + 8) < len { bit / 8 / (len + 8) } else { all.len() };
        let run = verify([RunPiece { bytes: bytes.into(), gap: 8 }]);
        assert_eq!(run.to_entries(), all[..intact], "bit {bit}");
    }
}

#[test]
fn the_rest_of_a_run_releases_the_earlier_entries() {
    let pieces = [piece(&entries(3..6), 8), piece(&entries(6..9), 0)];
    let run = verify(pieces.clone());
    let rest = run.rest(run.get(RunCursor::default()).unwrap().1);
    drop(run);
    assert_eq!((rest.len(), rest.to_entries()), (5, entries(4..9)));
    assert!(pieces[0].bytes.is_unique() && !pieces[1].bytes.is_unique());
}

proptest! {
    #[test]
    fn any_bytes_after_an_entry_leave_that_entry(tail in proptest::collection::vec(any::<u8>(), 0..200), gap in 0..20_u32) {
        let bytes = [&entry(LEDGER, 3).bytes()[..], &tail[..]].concat().into();
        prop_assert_eq!(verify([RunPiece { bytes, gap }]).to_entries(), entries(3..4));
    }
}
