//! The owner of a partition in the models is a reduction. Here the owner of production works through scenarios chosen at random (rolls, idle
//! closes, releases, take-overs with and without a waiting client, commands that are lost or whose answer is), and the model has to be able to
//! follow it: to change the chain in the same steps, and to acknowledge the same batches at the same offsets in between.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::cast_possible_truncation,
    clippy::print_stdout,
    reason = "a test"
)]

#[path = "../../../../../crates/partition-log/tests/log/bookies.rs"]
#[allow(dead_code, reason = "the tests of the partition log use the rest")]
mod bookies;
#[path = "../../../../../crates/partition-log/tests/log/cluster.rs"]
#[allow(dead_code, reason = "the tests of the partition log use the rest")]
mod cluster;
mod follow;
mod production;
#[path = "../../../../../crates/partition-log/tests/log/quorum.rs"]
#[allow(dead_code, reason = "the tests of the partition log use the rest")]
mod quorum;

use rand::{SeedableRng, rngs::StdRng};
use tidemill_sim::partition::Seen;

use self::{
    follow::followed,
    production::{Deeds, Production},
};

const DEEDS: usize = 8;

/// What a run of production looks like from outside, and what was done in it.
async fn run(seed: u64, deeds: usize) -> (Vec<Seen>, Deeds) {
    let mut chance = StdRng::seed_from_u64(seed);
    let mut production = Production::start().await;
    for _ in 0..deeds {
        production.deed(&mut chance).await;
    }
    production.end()
}

#[tokio::test(start_paused = true)]
async fn the_owner_of_the_models_can_do_what_the_one_of_production_does() {
    let seeds = if std::env::var_os("TIDEMILL_FULL").is_some() { 500 } else { 150 };
    let mut steps = 0;
    for seed in 0..seeds {
        let (seen, deeds) = run(seed, DEEDS).await;
        steps += seen.len();
        if let Err(got) = followed(&seen, &deeds) {
            panic!(
                "seed {seed}, {:?}: the model follows up to\n{:#?}\nand not to\n{:#?}",
                deeds.told,
                seen[got],
                seen[got + 1]
            );
        }
    }
    println!("{seeds} runs with {steps} steps were followed");
}

/// A model that could follow anything would show nothing.
#[tokio::test(start_paused = true)]
async fn what_production_would_never_do_is_not_followed() {
    let (mut changed, mut runs) = (0, 0);
    // Short ones: here the whole space has to be searched.
    for seed in 0..12 {
        let (seen, deeds) = run(seed, 2).await;
        runs += 1;
        // One record less in the last ledger that was closed, from then on.
        let mut wrong = seen.clone();
        for s in &mut wrong {
            if let Some((.., Some(records))) =
                s.chain.iter_mut().rev().find(|(.., records)| records.is_some_and(|r| r > 0))
            {
                *records -= 1;
                changed += 1;
            }
        }
        assert!(wrong == seen || followed(&wrong, &deeds).is_err(), "seed {seed}: {wrong:#?}");
        // An acknowledgement at the wrong place.
        let mut wrong = seen.clone();
        let last = wrong.last_mut().unwrap();
        if let Some((_, offset)) = last.acked.last_mut() {
            *offset += 1;
            assert!(followed(&wrong, &deeds).is_err(), "seed {seed}");
        }
    }
    assert!(changed > 0, "no ledger was closed in {runs} runs");
}
