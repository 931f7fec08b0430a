//! A read to the end is complete or fails, and a program can choose where reading starts and ends.

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use serde_json::json;
use tidemill_client::{Client, ClientConfig, SendRecord, TransactionConfig};
use tidemill_e2e::Cluster;

use crate::{
    history::{handled, number, stored},
    program::Program,
    session::{Session, each, each_with, on_small_cluster, steady},
};

fn numbers(reader: &Program) -> Result<Vec<usize>> {
    reader.all("record").into_iter().map(number).collect()
}

/// All languages read one topic.
#[test]
fn a_read_waits_for_a_transaction_that_hides_confirmed_records() -> Result<()> {
    let cluster = Cluster::start(steady())?;
    let sessions = Session::all(&cluster.server())?;
    let driver = sessions.first().context("no language")?;
    let topic = driver.topic("orders", "--partitions 1")?;
    driver.produce(&topic, 0..1)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let mut transaction = runtime.block_on(async {
        let client = Client::connect(ClientConfig::new([cluster.server()])).await?;
        let mut config = TransactionConfig::new("writer");
        config.timeout = std::time::Duration::from_mins(10);
        let transaction = client.transactional_producer(config).await?;
        let topic = transaction.producer().topic(&topic).await?;
        transaction.producer().send(&topic, SendRecord::new(None, Some(b"1"))).await?.await?;
        anyhow::Ok(transaction)
    })?;
    driver.produce(&topic, 2..3)?;

    let readers = each(&sessions, |session| {
        let start = |option: &str| session.start(&json!({"role": "read", "topic": topic, option: true}));
        let [mut interrupted, mut ending, mut following] =
            [start("until_end")?, start("until_end")?, start("report_caught_up")?];
        for reader in [&mut interrupted, &mut ending, &mut following] {
            reader.wait_for_log("open transaction")?;
        }
        interrupted.signal(Signal::TERM)?;
        interrupted.exits_with(1)?;
        ensure!(following.poll()?.all("caught_up").is_empty(), "it has caught up too early");
        Ok((ending, following))
    })?;
    std::thread::scope(|scope| {
        let cli = scope.spawn(|| stored(driver, &topic));
        runtime.block_on(async { transaction.commit().await })?;
        let read = cli.join().ok().context("the CLI's thread panicked")??;
        ensure!(read.len() == 3, "the CLI has read {read:?}");
        Ok(())
    })?;
    each_with(&sessions, readers, |_, (mut ending, mut following)| {
        ending.exits_with(0)?;
        following.wait_for(1, "caught_up")?;
        ensure!(numbers(&ending)? == [0, 1, 2] && numbers(&following)? == [0, 1, 2], "{:?}", ending.events());
        following.terminate()
    })
    .map(drop)
}

#[test]
fn a_read_ends_at_a_time_and_a_consumer_starts_where_its_program_says() -> Result<()> {
    on_small_cluster(|session| {
        let topic = session.topic("orders", "--partitions 2")?;
        let time_ms = |number: u64| 1_700_000_000_000 + 1_000 * number;
        let line = |n: u64| {
            format!("{}\n", json!({"value": n.to_string(), "partition": n % 2, "timestamp": time_ms(n)}))
        };
        session.cli_with_input(&format!("produce {topic} --json"), &(0..10).map(line).collect::<String>())?;

        let range = json!({"role": "read", "topic": topic, "since_ms": time_ms(3), "until_ms": time_ms(7)});
        let mut reader = session.start(&range)?;
        reader.exits_with(0)?;
        let mut read = numbers(&reader)?;
        read.sort_unstable();
        ensure!(read == [3, 4, 5, 6], "it read {read:?}");

        // The second member goes back before what the first has committed.
        for (starts, expected) in [(json!([4, null]), &[1, 3, 5, 7, 8, 9][..]), (json!([null, 3]), &[7, 9])] {
            let mut consumer = session.consume(&topic, json!({"starts": starts}))?;
            consumer.wait_for(expected.len(), "handled")?;
            consumer.terminate()?;
            let mut numbers = handled(&consumer)?;
            numbers.sort_unstable();
            ensure!(numbers == expected, "with the starts {starts}, it handled {numbers:?}");
        }
        Ok(())
    })
}
