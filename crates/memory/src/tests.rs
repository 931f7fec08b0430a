use futures::{FutureExt, poll};
use tokio::time::{Instant, advance, sleep};

use super::*;

const SPEC: PoolSpec = PoolSpec {
    name: "test",
    kind: PoolKind::Transfer(Direction::Outbound),
    guaranteed: 1_200,
    capacity: 1_200,
    per_holder: 600,
    set_aside: 160,
};

fn pool() -> Pool {
    Budget::new(0).pool(SPEC)
}

/// A client that has `bytes` of responses to read.
fn reader(pool: &Pool, bytes: usize) -> (Holder, Charge) {
    let holder = Holder::default();
    let mut charge = pool.try_charge(Some(&holder), bytes).unwrap();
    charge.watch();
    (holder, charge)
}

#[tokio::test(start_paused = true)]
async fn pools_borrow_from_the_reserve_and_keep_their_guarantees() {
    let (budget, spec) = (Budget::new(500), PoolSpec { guaranteed: 100, set_aside: 0, ..SPEC });
    let (greedy, modest) = (budget.pool(spec), budget.pool(spec));
    let all: Vec<_> = std::iter::from_fn(|| greedy.try_charge(None, 50)).collect();
    let _guaranteed: Vec<_> = std::iter::from_fn(|| modest.try_charge(None, 50)).collect();
    assert_eq!((greedy.used(), modest.used(), modest.room()), (600, 100, 0));

    let mut more = Box::pin(modest.charge(None, 300));
    assert!(poll!(&mut more).is_pending());
    drop(all);
    assert_eq!(more.now_or_never().unwrap().bytes(), 300);
}

#[test]
fn a_cache_gives_way_to_the_other_pools() {
    let (budget, spec) = (Budget::new(500), PoolSpec { guaranteed: 100, ..SPEC });
    let cache = || budget.pool(PoolSpec { kind: PoolKind::Cache, ..spec });
    let (first, second, work) = (cache(), cache(), budget.pool(spec));
    assert_eq!((first.fit_cache(400), second.fit_cache(1_000), second.used()), (600, 300, 300));
    let charge = work.try_charge(None, 600).unwrap();
    assert_eq!((first.fit_cache(400), second.fit_cache(300)), (100, 100));
    drop(charge);
    assert_eq!(first.fit_cache(100), 600);
}

#[test]
fn an_oversized_charge_waits_until_it_is_alone_and_counts_in_full() {
    let pool = Pool::fixed(100);
    let small = pool.try_charge(None, 10).unwrap();
    let mut huge = Box::pin(pool.charge(None, 1_000));
    assert!((&mut huge).now_or_never().is_none());
    assert!(pool.is_exhausted() && pool.try_charge(None, 1).is_none(), "later requests wait their turn");
    drop(small);
    assert_eq!((pool.used(), pool.is_exhausted()), (1_000, false));
    drop(huge);
    assert_eq!(pool.used(), 0, "a grant that nobody collects is returned");
}

#[test]
fn a_cancelled_wait_lets_the_next_one_through() {
    let pool = Pool::fixed(100);
    let _held = pool.try_charge(None, 50).unwrap();
    let (mut large, mut small) = (Box::pin(pool.charge(None, 60)), Box::pin(pool.charge(None, 40)));
    assert!((&mut large).now_or_never().is_none() && (&mut small).now_or_never().is_none());
    drop(large);
    assert!(small.now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_holder_at_its_limit_delays_nobody_else() {
    let pool = pool();
    let (greedy, held) = reader(&pool, 600);
    let mut more = Box::pin(pool.charge(Some(&greedy), 100));
    assert!(poll!(&mut more).is_pending());
    assert!(!pool.is_exhausted());
    let _modest = reader(&pool, 500);
    drop(held);
    assert!(poll!(&mut more).is_ready());
}

#[tokio::test(start_paused = true)]
async fn spare_memory_leaves_room_for_many_later_holders() {
    let pool = Budget::new(0).pool(PoolSpec {
        guaranteed: 12 << 20,
        capacity: 12 << 20,
        per_holder: 6 << 20,
        ..SPEC
    });
    let take_all = |_| {
        let holder = Holder::default();
        pool.try_charge_spare(Some(&holder), pool.fair_room(Some(&holder))).unwrap()
    };
    let charges: Vec<Charge> = (0..50).map(take_all).collect();
    assert_eq!((charges[0].bytes(), charges[1].bytes()), (6 << 20, 2 << 20));
    assert!(pool.room() > 512 << 10, "{}", pool.room());
}

#[tokio::test(start_paused = true)]
async fn a_small_holder_passes_a_full_pool() {
    let pool = pool();
    let _full = [reader(&pool, 600), reader(&pool, 600)];
    let (modest, _first) = reader(&pool, 6);
    let _second = pool.try_charge(Some(&modest), 4).unwrap();
    assert!(pool.try_charge(Some(&modest), 1).is_none(), "it is no longer small");
}

#[tokio::test(start_paused = true)]
async fn holders_that_must_grow_to_finish_overdraw_in_turn() {
    let pool = pool();
    let ((_, mut first), (_, mut second)) = (reader(&pool, 600), reader(&pool, 600));
    assert!(!first.try_resize(2_000));
    assert!(first.try_grow(2_000) && first.try_grow(3_000));
    let _modest = reader(&pool, 500);

    let mut growing = Box::pin(second.grow(2_000));
    assert!(poll!(&mut growing).is_pending());
    let finished = first.split(3_000);
    assert!(poll!(&mut growing).is_pending());
    drop(finished);
    growing.await;
    assert_eq!((first.bytes(), second.bytes(), pool.used()), (0, 2_000, 2_500));
}

#[tokio::test(start_paused = true)]
async fn only_a_stalled_client_whose_memory_is_needed_is_disconnected() {
    let pool = pool();
    let ((slow, _unread), (frozen, largest), (idle, _smaller)) =
        (reader(&pool, 500), reader(&pool, 400), reader(&pool, 300));
    advance(10 * STALL_LIMIT).await;
    assert!(!frozen.disconnected().is_cancelled(), "nobody was waiting");

    slow.transferred(Direction::Outbound, 4_096);
    frozen.transferred(Direction::Outbound, 8);
    frozen.progressed(Direction::Inbound);
    let transport = async {
        frozen.disconnected().cancelled().await;
        drop(largest);
    };
    tokio::join!(pool.charge(None, 350), transport);
    assert!(!slow.disconnected().is_cancelled() && !idle.disconnected().is_cancelled());
}

#[tokio::test(start_paused = true)]
async fn a_client_is_not_stalled_while_it_progresses_or_waits_for_the_server() {
    let pool = pool();
    let ((slow, unread), (served, mut received)) = (reader(&pool, 600), reader(&pool, 600));
    received.unwatch();
    let start = Instant::now();
    let client = async {
        for _ in 0..10 {
            sleep(STALL_LIMIT / 2).await;
            slow.progressed(Direction::Outbound);
        }
        slow.disconnected().cancelled().await;
        drop(unread);
    };
    tokio::join!(pool.charge(None, 100), client);
    assert!(start.elapsed() >= 6 * STALL_LIMIT);
    assert!(!served.disconnected().is_cancelled());
}

#[test]
fn full_shares_leave_room_for_the_next_and_stay_within_the_pool() {
    let pool = Pool::fixed(12 << 20);
    let fill = |_| {
        let mut share = Share::new(pool.clone());
        share.set(pool.limit(0));
        share
    };
    let shares: Vec<Share> = (0..100).map(fill).collect();
    assert_eq!((shares[0].bytes(), shares[1].bytes(), shares[99].bytes()), (6 << 20, 2 << 20, 8 << 10));
    assert!(pool.used() <= 12 << 20, "{}", pool.used());
    assert!(!shares[0].can_add(1));
    drop(shares);
    assert_eq!(pool.used(), 0);
}
