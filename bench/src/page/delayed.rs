//! The section with a delay between hosts. It runs in a network namespace of its own.

use std::time::{Duration, Instant};

use super::{
    keyed::{Column, WarmUp, Write},
    sheet::Sheet,
    turns::{Systems, Turn},
};
use crate::{
    args::Args,
    machine::{
        cores::CoreTime,
        network::{Network, has_tso_rtt_log},
    },
    outcome::as_f64,
    system::Layout,
};

pub(super) const NETWORK: &str = "Loads of the first section, with 1 ms of delay in each direction between hosts. The client and every \
    server have a network namespace of their own. A process delays each IP packet, on the cores that the servers use; it limits no \
    bandwidth and drops nothing. Every namespace has `net.ipv4.tcp_tso_rtt_log=31`, so that packets stay large. The Kafka that syncs \
    writes a quarter of the records. At 200 records/s, one producer writes to 10 partitions, and its latency includes the default linger of \
    5 ms. The consumer's default receive buffer of 64 KiB limits what a round trip carries, so the second replay lets the kernel size it. \
    Both replays start before sorting has finished. The relay has one thread, so it limits the rate if it is runnable, which includes \
    waiting for a core, nearly all the time. If the cores are saturated instead, its CPU is taken from the client and the servers.";

const REPLAYS: &str = "full speed: replays";

pub(super) fn network(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let network = Network::<7>::new(args, Duration::from_millis(1))?;
    if !has_tso_rtt_log() {
        sheet.note(
            "This kernel has no `net.ipv4.tcp_tso_rtt_log`, so the size of its packets was left as it is."
                .to_owned(),
        );
    }
    let [meta, bookies @ .., first, second, third] = network.others;
    let layout = Layout { meta, bookies, brokers: [first, second, third] };

    let slow = |column: &mut Column<'_>, sheet: &mut Sheet| {
        let round_trip_ms = network.round_trip()?.as_secs_f64() * 1e3;
        sheet.add("Idle network", column.name, Ok(vec![("round trip, ms", round_trip_ms)]))?;
        let measured = column.write(Write::slow(10, 0, 3 * args.time()))?;
        sheet.add("Acknowledgement at 200 records/s", column.name, measured.latency())
    };
    let full_speed = |column: &mut Column<'_>, sheet: &mut Sheet| {
        let records = args.full_speed_records.unwrap_or(args.replay_records());
        let write = Write::full_speed(column.share_of(records));
        column.create(write)?;
        let profile = column.sample("delayed write");
        let relay_before = network.relay_work()?;
        let cores_before = CoreTime::now()?;
        let begin = Instant::now();
        let measured = column.send(write, "")?;
        let seconds = begin.elapsed().as_secs_f64();
        let cores = CoreTime::now()?.since(cores_before);
        let relay = network.relay_work()?.since(relay_before);
        drop(profile);
        let records = as_f64(measured.records);
        let mut figures = measured.rate_and_cpu();
        figures.extend([
            ("CPU of the relay", relay.cpu_seconds / records * 1e6),
            ("relayed packets per 1,000 records", relay.packets / records * 1e3),
            ("relayed packets/s", relay.packets / seconds),
            ("relay running, % of the time", relay.cpu_seconds / seconds * 100.0),
            ("relay runnable, % of the time", (relay.cpu_seconds + relay.waiting_seconds) / seconds * 100.0),
            ("all cores, % busy", cores.percent(cores.busy + cores.stolen)),
        ]);
        sheet.add("Full speed", column.name, Ok(figures))?;
        if !column.takes_part_in(REPLAYS) || column.only_writes() {
            return Ok(());
        }
        column.empty_caches()?;
        sheet.add("Replay", column.name, column.replay(write, ""))?;
        sheet.add("Replay with the kernel's buffer size", column.name, column.replay(write, "kernelBuffer=1"))
    };
    let all = [
        Turn { name: "low rate", compares_builds: false, compares_syncs: true, run: &slow },
        Turn { name: "full speed", compares_builds: true, compares_syncs: true, run: &full_speed },
    ];
    // Most of it has the form of the main load.
    let warm_up = WarmUp { live: 1_500, full_speed: 50_000, replays: args.wants(REPLAYS) };
    Systems::new(args, layout, warm_up)?.compare(&mut Vec::new(), sheet, &all)
}
