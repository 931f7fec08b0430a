use tidemill_types::MemberId;
use uuid::Uuid;

use self::Does::{Confirms, Crawls, Hangs, IsFlagged, IsIdle, Restarts};
use super::*;

/// What a bookie does in one second. Each has a ledger of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Does {
    Confirms,
    /// It confirms other entries, but not the oldest.
    Crawls,
    Hangs,
    /// It hangs, and the quorum knows.
    IsFlagged,
    Restarts,
    IsIdle,
}

fn bookie(index: usize) -> BookieId {
    MemberId(Uuid::from_u128(index as u128))
}

#[derive(Default)]
struct Scene {
    stalls: Stalls,
    second: u64,
    confirmations: [u64; 5],
}

impl Scene {
    /// Returns the indexes of the bookies that are stalled afterwards.
    fn run(&mut self, seconds: u64, bookies: &[Does]) -> Vec<usize> {
        for _ in 0..seconds {
            self.second += 1;
            let (mut links, mut members) = (Vec::new(), Vec::new());
            for (index, does) in bookies.iter().copied().enumerate() {
                self.confirmations[index] += u64::from(matches!(does, Confirms | Crawls));
                links.push(LinkSample {
                    bookie: bookie(index),
                    confirmations: self.confirmations[index],
                    owes_response: false,
                    is_excused: does == Restarts,
                    is_live: does != IsFlagged,
                });
                if !matches!(does, Confirms | IsIdle) {
                    members.push(member(index as u64, index, Some(EntryId(0))));
                }
            }
            self.stalls.step(&links, &members, Duration::from_secs(self.second));
        }
        (0..bookies.len()).filter(|index| self.stalls.stalled().contains(&bookie(*index))).collect()
    }

    /// Stalls the first bookie, and returns for how many seconds it is avoided after it has recovered.
    fn stall_and_return(&mut self) -> u64 {
        assert_eq!(self.run(16, &[Hangs, Confirms]), [0]);
        assert!(self.run(1, &[Confirms; 2]).is_empty());
        let recovered = self.second;
        while self.stalls.take_due().is_empty() || !self.stalls.probed(bookie(0), Path::Prompt) {
            assert_eq!(self.stalls.avoided(), [bookie(0)]);
            self.run(1, &[Confirms; 2]);
        }
        assert!(self.stalls.avoided().is_empty());
        self.second - recovered
    }
}

fn member(ledger: u64, index: usize, first_awaited: Option<EntryId>) -> MemberSample {
    MemberSample { ledger: LedgerId(ledger), bookie: bookie(index), first_awaited, next_entry: EntryId(1) }
}

#[test]
fn r28_bookies_that_confirm_nothing_beside_one_that_does_are_stalled() {
    let (mut scene, bookies) = (Scene::default(), [Hangs, Hangs, Confirms]);
    assert!(scene.run(15, &bookies).is_empty());
    assert_eq!(scene.stalls.overdue(), [bookie(0), bookie(1)]);
    assert_eq!(scene.run(1, &bookies), [0, 1]);
}

#[test]
fn r28_nobody_is_stalled_while_all_hang_or_when_they_recover_one_by_one() {
    let mut scene = Scene::default();
    scene.run(1, &[Hangs, Hangs, Confirms]);
    assert!(scene.run(600, &[Hangs, Hangs, IsIdle]).is_empty());
    assert!(scene.run(14, &[Hangs, Confirms, IsIdle]).is_empty());
    scene.run(1, &[Confirms; 3]);
    assert!(scene.stalls.avoided().is_empty());
}

#[test]
fn one_entry_that_another_member_has_confirmed_is_enough() {
    let mut stalls = Stalls::default();
    let links = [0, 1].map(|index| LinkSample {
        bookie: bookie(index),
        confirmations: 1,
        owes_response: index == 0,
        is_excused: false,
        is_live: true,
    });
    let members = [member(1, 0, Some(EntryId(0))), member(1, 1, None)];
    let found: Vec<_> = (0..60).flat_map(|s| stalls.step(&links, &members, Duration::from_secs(s))).collect();
    assert_eq!(found, [bookie(0)]);
    // Its writers have replaced it, and it still owes its response.
    stalls.step(&links, &[], Duration::from_secs(60));
    assert_eq!(stalls.stalled(), [bookie(0)]);
}

#[test]
fn a_slow_bookie_is_stalled_only_if_most_keep_up() {
    let mut scene = Scene::default();
    assert!(scene.run(600, &[Crawls, Crawls, Confirms, Confirms]).is_empty());
    let (mut scene, bookies) = (Scene::default(), [Crawls, Crawls, Confirms, Confirms, Confirms]);
    assert!(scene.run(30, &bookies).is_empty());
    assert_eq!(scene.run(1, &bookies), [0, 1]);
}

#[test]
fn the_quorums_verdict_needs_no_witness_but_an_entry_that_waits() {
    assert_eq!(Scene::default().run(11, &[IsFlagged, Hangs]), [0]);
    assert!(Scene::default().run(10, &[IsFlagged, Hangs]).is_empty());
}

#[test]
fn a_restart_and_a_pause_of_this_process_do_not_count() {
    let mut scene = Scene::default();
    assert!(scene.run(50, &[Restarts, Confirms]).is_empty());
    assert!(scene.run(5, &[Hangs, Confirms]).is_empty());
    scene.second += 3_600;
    assert!(scene.run(5, &[Hangs, Confirms]).is_empty());
}

#[test]
fn a_bookie_that_loses_large_packets_stays_out_although_nothing_waits_for_it() {
    let mut scene = Scene::default();
    scene.run(16, &[Hangs, Confirms]);
    assert!(scene.run(600, &[IsIdle, Confirms]).is_empty());
    assert!(!scene.stalls.probed(bookie(0), Path::LosesLargePackets));
    assert_eq!([scene.stalls.avoided(), scene.stalls.failing()], [[bookie(0)], [bookie(0)]]);
    assert!(scene.stalls.probed(bookie(0), Path::Prompt) && scene.stalls.failing().is_empty());
}

#[test]
fn each_further_stall_doubles_the_time_until_a_bookie_returns() {
    let mut scene = Scene::default();
    assert_eq!([(); 6].map(|()| scene.stall_and_return()), [30, 60, 120, 240, 480, 480]);
    scene.run(300, &[Confirms; 2]);
    assert_eq!(scene.stall_and_return(), 30);
}
