use std::time::Duration;

use tidemill_transaction::{
    Coordinator, Decision, Init, MIN_IDLE_MS, Now, Participant, Pressure, Producer, Settings,
    TransactionError as Error, TransactionalId,
};
use tidemill_types::{PartitionId, TopicId};

fn id(text: &str) -> TransactionalId {
    TransactionalId::new(text).unwrap()
}

fn random(n: i64) -> String {
    format!("job-{:x}", n.wrapping_mul(0x1e37_79b9_7f4a_7c15))
}

fn at(wall_ms: i64) -> Now {
    Now { mono: Duration::ZERO, wall_ms }
}

fn init(c: &mut Coordinator, text: &str, wall_ms: i64) -> Result<Producer, Error> {
    c.init(&id(text), Init::default(), Some(wall_ms), at(wall_ms))
}

fn add(c: &mut Coordinator, text: &str, partitions: u32) -> Result<u64, Error> {
    let producer = c.entry(&id(text)).unwrap().producer;
    let all: Vec<_> = (0..partitions)
        .map(|index| Participant::Partition(PartitionId { topic: TopicId(1), index }))
        .collect();
    c.add(&id(text), producer, &all, at(0))
}

/// The id `orders-0` from time 0, and 79 random ones from the times 1 to 79.
fn flooded(pressure: Pressure) -> Coordinator {
    let mut c = Coordinator::new(Settings::default());
    init(&mut c, "orders-0", 0).unwrap();
    for n in 1..80 {
        init(&mut c, &random(n), n).unwrap();
    }
    c.take_effects();
    c.set_pressure(pressure);
    c.find_large_families();
    c
}

#[test]
fn pressure_rises_as_room_shrinks() {
    let levels = [200, 199, 100, 99, 1, 0].map(|room| Pressure::of(800, room));
    assert_eq!(
        levels,
        [Pressure::None, Pressure::Low, Pressure::Low, Pressure::High, Pressure::High, Pressure::Full]
    );
}

#[test]
fn random_ids_are_refused_before_those_of_other_applications() {
    let mut c = flooded(Pressure::Low);
    assert_eq!(init(&mut c, &random(80), 80), Err(Error::NoMemory));
    init(&mut c, "orders-1", 81).unwrap();
    c.set_pressure(Pressure::Full);
    assert_eq!(init(&mut c, "orders-2", 82), Err(Error::NoMemory));
    assert_eq!(init(&mut c, &random(1), 83).unwrap().epoch, 1, "a known id still works");
    c.set_pressure(Pressure::None);
    init(&mut c, &random(80), 84).unwrap();
}

#[test]
fn the_oldest_idle_random_ids_are_forgotten_and_the_log_says_so() {
    let mut c = flooded(Pressure::Low);
    add(&mut c, &random(1), 1).unwrap();
    c.take_effects();
    assert_eq!(c.forget_idle_ids(MIN_IDLE_MS + 1), 0, "an open transaction and a recent id stay");
    let memory = c.memory();
    assert_eq!(c.forget_idle_ids(MIN_IDLE_MS + 100), 10);
    assert!(c.memory() < memory);
    let records = c.take_effects().records;
    assert!(records.iter().all(|record| record.entry.is_none()));
    assert!(records.into_iter().map(|record| record.id).eq((2..12).map(|n| id(&random(n)))));
    assert!(c.entry(&id("orders-0")).is_ok());
}

#[test]
fn without_a_large_family_the_oldest_ids_are_forgotten() {
    let mut c = Coordinator::new(Settings::default());
    let old = init(&mut c, "z", 0).unwrap();
    init(&mut c, "y", 1).unwrap();
    c.find_large_families();
    assert_eq!(c.forget_idle_ids(2 * MIN_IDLE_MS), 1);
    assert!(c.entry(&id("y")).is_ok());
    assert_eq!(c.end(&id("z"), old, Decision::Commit, None, at(0)), Err(Error::Unknown));
}

#[test]
fn under_high_pressure_only_small_transactions_grow_and_all_can_end() {
    let mut c = flooded(Pressure::Low);
    add(&mut c, &random(1), 100).unwrap();
    c.set_pressure(Pressure::High);
    add(&mut c, "orders-0", 16).unwrap();
    let before = c.clone();
    assert_eq!(add(&mut c, "orders-0", 17), Err(Error::NoMemoryForParticipants));
    assert_eq!(add(&mut c, &random(2), 1), Err(Error::NoMemoryForParticipants));
    assert_eq!(c, before);
    add(&mut c, &random(1), 100).unwrap();
    let producer = c.entry(&id(&random(1))).unwrap().producer;
    c.end(&id(&random(1)), producer, Decision::Commit, None, at(0)).unwrap();
}
