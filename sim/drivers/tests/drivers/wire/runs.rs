//! Runs from real bookies whose disks have flipped bits.

use std::fs;

use tidemill_ledger::LedgerMeta;
use tidemill_types::{EntryId, LedgerId, meta::Command};

use super::{
    World, append,
    shelf::{Bookie, Disks},
    wait::{soon, until},
};

/// Flips a bit in the body of an entry, wherever the disk has it. Returns whether it has.
fn flip(disks: &Disks, ledger: LedgerId, entry: i64) -> bool {
    let ids = [ledger.0.to_be_bytes(), entry.to_be_bytes()].concat();
    let is_entry = |header: &[u8]| header.starts_with(b"TE\x01") && header.ends_with(&ids);
    let files = fs::read_dir(&disks.dirs[0]).unwrap().map(|item| item.unwrap().path());
    let mut is_found = false;
    for path in files.filter(|path| path.extension().is_some_and(|extension| extension == "seg")) {
        let mut bytes = fs::read(&path).unwrap();
        if let Some(start) = bytes.windows(24).position(is_entry) {
            bytes[start + 500] ^= 1;
            fs::write(&path, bytes).unwrap();
            is_found = true;
        }
    }
    is_found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ledger_with_a_changed_ensemble_is_read_although_its_replicas_are_damaged() {
    let mut w = World::new(4).await;
    let writer = w.client.open_writer(w.create(&[0, 1, 2]).await);
    append(&writer, 100).await;
    w.stop(1).await;
    append(&writer, 100).await;
    until("the change", async || (writer.record().fragments.len() > 1).then_some(())).await;
    append(&writer, 100).await;
    let ticket = writer.begin_close().await.unwrap();
    let epoch = Some(w.home.1);
    soon("the close", ticket.commit(0, |close| Command::Close { close, epoch })).await.unwrap();
    let mut flipped = 0;
    for n in 0..4 {
        if w.bookies[n].is_some() {
            w.stop(n).await;
        }
        // Two bookies have each entry, and it is damaged on at most one.
        for entry in [30, 230].map(|entry| entry + 10 * n as i64) {
            flipped += usize::from(flip(&w.disks[n], writer.ledger(), entry));
        }
    }
    assert!(flipped > 0);
    for n in 0..4 {
        w.start(n).await;
    }
    let reader = w.client.reader(w.meta.ledger(writer.ledger()).await.unwrap().unwrap());
    let mut next = EntryId(0);
    while next < EntryId(300) {
        let run = until("a run", async || reader.read_range(next, EntryId(299), 1 << 20).await.ok()).await;
        for entry in run.iter() {
            assert_eq!(entry.header().entry, next);
            assert_eq!(entry.body(), vec![(next.0 % 100) as u8; 1000]);
            next = next.next();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_rejects_damage_and_makes_each_bookie_check_it() {
    let mut w = World::new(3).await;
    let writer = w.client.open_writer(w.create(&[0, 1, 2]).await);
    append(&writer, 50).await;
    let has_all = |bookie: &Bookie| bookie.metric("entries_total") >= 50.0;
    until("all replicas", async || w.bookies.iter().flatten().all(has_all).then_some(())).await;
    let ticket = writer.begin_close().await.unwrap();
    let epoch = Some(w.home.1);
    soon("the close", ticket.commit(0, |close| Command::Close { close, epoch })).await.unwrap();
    for n in 0..3 {
        w.stop(n).await;
        assert!(flip(&w.disks[n], writer.ledger(), 30));
    }
    for n in 0..3 {
        w.start(n).await;
    }
    let reader = w.client.reader(w.meta.ledger(writer.ledger()).await.unwrap().unwrap());
    let read = async |first| reader.read_range(EntryId(first), EntryId(49), 1 << 20).await;
    let mut next = EntryId(0);
    while next < EntryId(30) {
        next = until("a run", async || read(next.0).await.ok()).await.end().unwrap();
    }
    assert_eq!(next, EntryId(30));
    let has_checked = |bookie: &Bookie| bookie.metric("corrupt_reads_total") > 0.0;
    until("the checks", async || {
        assert!(read(30).await.is_err());
        w.bookies.iter().flatten().all(has_checked).then_some(())
    })
    .await;
}
