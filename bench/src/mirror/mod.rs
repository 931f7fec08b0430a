//! `cargo xtask bench --mirror`: a mirror between two clusters, measured against its targets.

mod delay;
mod pair;
mod stream;

use std::{fs, time::Duration};

use anyhow::{Context, ensure};
use rustix::process::Signal;
use tidemill_client::{ProducerConfig, ResetTo, SendRecord, v1};
use tokio::{
    runtime::Runtime,
    time::{Instant, sleep, sleep_until},
};

use self::{
    pair::{IDLE_CLOSE, Pair, Site},
    stream::{PARTITIONS, Stream, TOPIC},
};
use crate::{
    args::Args,
    files,
    job::{Job, PATIENCE},
    outcome::as_f64,
    process,
    report::{Results, number},
    system::Owners,
};

const GROUP: &str = "workers";
const MANY_TOPICS: u32 = 1_000;
/// A mirror treats a partition as busy for 10 seconds after its last record.
const BUSY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
enum Case {
    CatchUp,
    Lag,
    Resume,
    Planned,
    ManyTopics,
}

const CASES: [(&str, Case); 5] = [
    ("catch-up", Case::CatchUp),
    ("lag", Case::Lag),
    ("resume", Case::Resume),
    ("planned", Case::Planned),
    ("many topics", Case::ManyTopics),
];

fn row(what: &str, target: &str, measured: &str, is_met: bool) -> String {
    format!("| {what} | {target} | {measured} | {} |\n", if is_met { "met" } else { "**missed**" })
}

fn timed_row(what: &str, target_seconds: u64, took: Duration) -> String {
    let (target, measured) = (format!("{target_seconds} s"), format!("{:.1} s", took.as_secs_f64()));
    row(what, &target, &measured, took <= Duration::from_secs(target_seconds))
}

/// Prints a table and writes it to `mirror.md`.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    fs::create_dir_all(&args.out)?;
    let Results { date, machine, command, .. } = Results::new();
    let mut table = format!(
        "{date}; {machine}. `{command}`\n\n| case | target | measured | |\n| --- | --- | --- | --- |\n"
    );
    print!("{table}");
    let runtime = Runtime::new()?;
    for (name, case) in CASES.into_iter().filter(|(name, _)| args.wants(name)) {
        let rows = match case {
            Case::CatchUp => runtime.block_on(Box::pin(catch_up(args))),
            Case::Lag => runtime.block_on(Box::pin(lag(args))),
            Case::Resume => runtime.block_on(Box::pin(resume(args))),
            Case::Planned => runtime.block_on(Box::pin(planned(args))),
            Case::ManyTopics => runtime.block_on(Box::pin(many_topics(args))),
        };
        files::removed(&args.data)?;
        let rows = rows.context(name)?;
        print!("{rows}");
        table += &rows;
        fs::write(args.out.join("mirror.md"), &table)?;
    }
    Ok(())
}

async fn catch_up(args: &Args) -> anyhow::Result<String> {
    let pair = Pair::start(args, Owners::Usual, Duration::ZERO).await?;
    let records: i64 = if args.quick { 300_000 } else { 1_500_000 };
    let mut produce = pair.source.system.command();
    produce.args([
        "--server",
        &pair.source.running.address,
        "bench",
        "produce",
        "--json",
        "--record-bytes=1KiB",
    ]);
    produce.args([
        format!("--topic={TOPIC}"),
        format!("--partitions={PARTITIONS}"),
        format!("--records={records}"),
    ]);
    let written = Job::spawn(produce, PATIENCE)?.finish(|| false)?.printed()?;

    let begin = Instant::now();
    pair.target.create_mirror().await?;
    let copied = |status: &v1::MirrorStatus| {
        status.topics.iter().flat_map(|topic| &topic.partitions).map(|p| p.end).sum::<i64>() == records
    };
    pair.target.wait_for("the copy", &copied).await?;
    let all = as_f64(written.records);
    let (direct, mirrored) = (all / written.seconds, all / begin.elapsed().as_secs_f64());
    let measured = format!(
        "{:.0}%: {} of {} records/s",
        mirrored / direct * 100.0,
        number(mirrored, 0),
        number(direct, 0)
    );
    Ok(row("Catch-up, 1 KiB records", "70% of the direct write rate", &measured, mirrored >= 0.7 * direct))
}

async fn lag(args: &Args) -> anyhow::Result<String> {
    let pair = Pair::start(args, Owners::Usual, Duration::from_millis(100)).await?;
    pair.mirror_topic().await?;
    let warmup = args.time() / 3;
    let stream = Stream::new(10_000, warmup + args.time());
    let ((), arrivals) =
        tokio::try_join!(stream.write(&pair.source.client), stream.read(&pair.target.client))?;
    let mut lags: Vec<Duration> = (0..).zip(arrivals).map(|(index, at)| at - stream.due(index)).collect();
    lags.drain(..stream.first_after(warmup));
    lags.sort_unstable();
    let ms = |percent: usize| lags[(lags.len() - 1) * percent / 100].as_millis();
    let measured = format!("p50 {} ms, p99 {} ms", ms(50), ms(99));
    Ok(row("Lag at 10,000 records/s, 100 ms round trip", "p99 under 500 ms", &measured, ms(99) < 500))
}

async fn resume(args: &Args) -> anyhow::Result<String> {
    let pair = Pair::start(args, Owners::Several, Duration::ZERO).await?;
    pair.mirror_topic().await?;
    let victim = pair.target.system.owner_of(&pair.target.running, TOPIC)?;
    let (stream, before) = (Stream::new(1_000, Duration::from_secs(10)), Duration::from_secs(3));
    let killed = stream.due(0) + before;
    let kill = async {
        sleep_until(killed).await;
        process::signal(victim, Signal::KILL);
        anyhow::Ok(())
    };
    let ((), arrivals, ()) =
        tokio::try_join!(stream.write(&pair.source.client), stream.read(&pair.target.client), kill)?;
    // One record of each partition, written so late that the victim cannot have copied it.
    let next = arrivals
        .iter()
        .skip(stream.first_after(before + Duration::from_millis(50)))
        .take(PARTITIONS as usize);
    Ok(timed_row("Resuming after a broker is killed", 3, *next.max().context("no records")? - killed))
}

async fn committed(site: &Site) -> anyhow::Result<Vec<(u32, Option<i64>)>> {
    let positions = site.client.groups().committed(GROUP, &[]).await?;
    let mut all: Vec<_> = positions.into_iter().map(|p| (p.source.partition, p.offset)).collect();
    all.sort_unstable();
    Ok(all)
}

async fn planned(args: &Args) -> anyhow::Result<String> {
    let pair = Pair::start(args, Owners::Usual, Duration::ZERO).await?;
    pair.mirror_topic().await?;
    let stream = Stream::new(10_000, Duration::from_secs(3));
    stream.write(&pair.source.client).await?;
    pair.source.client.groups().reset(GROUP, &[TOPIC.to_owned()], &[], &ResetTo::Latest, true).await?;
    let took = pair.target.promote(false).await?;
    stream.read(&pair.target.client).await?;
    let (original, copy) = (committed(&pair.source).await?, committed(&pair.target).await?);
    ensure!(original == copy, "the group was at {original:?}, and continues at {copy:?}");
    Ok(timed_row("Planned promotion after clients stop; nothing lost or repeated", 15, took))
}

/// A source and a target that has copied 1,000 topics with one record each, and has closed their ledgers.
pub(crate) async fn idle_topics(args: &Args) -> anyhow::Result<(Site, Site)> {
    let Pair { source, target, .. } = Pair::start(args, Owners::Usual, Duration::ZERO).await?;
    let producer = source.client.producer(ProducerConfig::default()).await?;
    for index in 0..MANY_TOPICS {
        let name = format!("{TOPIC}-{index}");
        source.client.admin().create_topic(&name, 1, [], true).await?;
        drop(producer.send(&producer.topic(&name).await?, SendRecord::new(None, Some(b"one"))).await?);
    }
    producer.close().await;
    target.create_mirror().await?;
    let copied = |status: &v1::MirrorStatus| {
        let partitions = status.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.filter(|p| p.end == 1).count() == MANY_TOPICS as usize
    };
    target.wait_for("the copies", &copied).await?;
    sleep(BUSY.max(IDLE_CLOSE) + IDLE_CLOSE).await;
    Ok((source, target))
}

async fn many_topics(args: &Args) -> anyhow::Result<String> {
    let (source, target) = idle_topics(args).await?;
    let entries = || target.system.metric("bookie-", "tidemill_bookie_entries_total");
    let cpu = |site: &Site| process::cost(&site.running.servers).cpu_seconds;
    let (entries_before, before, time) = (entries()?, [&target, &source].map(cpu), 2 * args.time());
    sleep(time).await;
    let [own, other] =
        [cpu(&target) - before[0], cpu(&source) - before[1]].map(|s| s / time.as_secs_f64() * 100.0);
    let written = entries()? - entries_before;
    let measured =
        format!("{own:.1}% of a core, and {other:.1}% in the source; {written:.0} entries written");
    let idle =
        row("1,000 idle partitions", "2% of a core; no writes", &measured, own <= 2.0 && written < 1.0);

    drop(source);
    Ok(idle + &timed_row("Forced promotion of 1,000 topics", 5, target.promote(true).await?))
}
