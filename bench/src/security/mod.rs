//! `cargo xtask bench --security`: what TLS and authorization cost, and how well quotas protect a neighbour.

mod neighbour;

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, ensure};

use crate::{
    args::{Args, PeerName},
    files, kafka_tools, piece,
    report::{Results, number},
    system::{self, KafkaListener, Owners, Running, System, Tidemill},
    work::{self, Kind, Reading, Work},
};

/// Takes a case and its result.
type Row<'a> = &'a mut dyn FnMut(&str, String);
/// Records per second, by case.
type Rates = BTreeMap<String, f64>;

/// Prints a table and writes it to `security.md`.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let is_kafka = |peer: &PeerName| matches!(peer, PeerName::Kafka | PeerName::KafkaFlush);
    ensure!(args.peers.iter().all(is_kafka), "--security compares only with kafka and kafka-flush");
    fs::create_dir_all(&args.out)?;
    let Results { date, machine, command, .. } = Results::new();
    let mut table =
        format!("{date}; {machine}. `{command}`\n\n| Case | System | Result |\n| --- | --- | --- |\n");
    print!("{table}");
    for number in 1..=args.rounds() {
        let measured = round(args, &mut |system, case, result| {
            let row = format!("| {case}, round {number} | {system} | {result} |\n");
            print!("{row}");
            table += &row;
        });
        fs::write(args.out.join("security.md"), &table)?;
        files::removed(&args.data)?;
        measured?;
    }
    Ok(())
}

fn round(args: &Args, row: &mut dyn FnMut(&str, &str, String)) -> anyhow::Result<()> {
    let certificate = std::path::absolute(args.data.join("certificate"))?;
    let (plain, secure) = (Tidemill::new(args)?, Tidemill::new(args)?.secure());
    plain.fetch()?;
    let mut row_of = |system: &dyn System, case: &str, result| row(&system.name(), case, result);

    let plain_rates =
        throughput(args, &plain, &mut plain.start(Owners::Usual)?, &Rates::new(), &mut |c, r| {
            row_of(&plain, c, r);
        })?;
    let mut running = secure.start(Owners::Usual)?;
    keep_certificate(&secure.tls_dir(), &certificate)?;
    throughput(args, &secure, &mut running, &plain_rates, &mut |c, r| row_of(&secure, c, r))?;
    drop(running);
    if args.wants("neighbour") {
        neighbour::measure(args, &secure, &mut |c, r| row_of(&secure, c, r))
            .context("the noisy neighbour")?;
    }

    let mut systems = system::kafka_with_tls(args, &certificate)?;
    if !systems.is_empty() || args.kafka_tools {
        systems.insert(0, Box::new(KafkaListener::new(args)?.secure()));
    }
    for system in systems.iter().map(Box::as_ref) {
        through_java(args, system, &mut |c, r| row_of(system, c, r)).with_context(|| system.name())?;
    }
    Ok(())
}

/// Kafka gets Tidemill's certificate, so that both use the same kind of key.
pub(crate) fn keep_certificate(from: &Path, to: &Path) -> anyhow::Result<()> {
    files::emptied(to)?;
    fs::copy(from.join("ca.crt"), to.join("ca.crt"))?;
    let own = fs::read_to_string(from.join("tls.key"))? + &fs::read_to_string(from.join("tls.crt"))?;
    files::write_private(&to.join("keystore.pem"), &own)
}

fn through_java(args: &Args, system: &dyn System, row: Row<'_>) -> anyhow::Result<()> {
    system.fetch()?;
    let mut running = system.start(Owners::Usual)?;
    kafka_tools::warm_up(args, system, &mut running)?;
    throughput(args, system, &mut running, &Rates::new(), row)?;
    if args.kafka_tools {
        kafka_tools::write_and_read(args, system, &running, row)?;
    }
    Ok(())
}

/// Writes and reads as fast as it goes. A case that `plain` has is also given as a share of that.
fn throughput(
    args: &Args,
    system: &dyn System,
    running: &mut Running,
    plain: &Rates,
    row: Row<'_>,
) -> anyhow::Result<Rates> {
    let small = work::reference(args);
    let read = Work { kind: Kind::CatchUp(Reading::Cache), warmup: Default::default(), ..small };
    let large = Work { record_bytes: 1 << 10, ..small };
    let (mut rates, mut written) = (Rates::new(), 0);
    for work in [small, read, large].iter().filter(|work| args.wants(&work.name())) {
        if work.kind != Kind::Throughput && written == 0 {
            continue;
        }
        let outcome = piece::run(args, system, running, work, written)?;
        written = outcome.printed.all_records();
        let (case, rate, cpu) = (work.name(), outcome.rate(), outcome.cpu_per_million());
        let share = plain.get(&case).map(|plain| format!(", {:.0} % of plain text", 100.0 * rate / plain));
        let short = if outcome.cut_short { ", cut short by --cap" } else { "" };
        let (shown, share) = (number(rate, 0), share.unwrap_or_default());
        row(&case, format!("{shown} records/s{share}, {cpu:.2} server CPU seconds per million{short}"));
        rates.insert(case, rate);
    }
    Ok(rates)
}
