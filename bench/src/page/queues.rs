//! The section that compares queues with RabbitMQ's.

use anyhow::Context;

use super::sheet::{Figures, OURS, Sheet};
use crate::{
    args::Args,
    load::{
        amqp::{self, Target},
        perf_test, queues,
    },
    machine::{disk, files},
    outcome::as_f64,
    system,
    work::TRICKLE,
};

pub(super) const METHOD: &str = "One queue with three synced replicas, and messages of 1 KiB. Clients connect to Tidemill's one broker, \
    or to the node of RabbitMQ 4.2 that leads the quorum queue. The PerfTest rows use the same client and settings on both: 1,000 \
    unconfirmed messages and a prefetch of 1,000. In the other rows each system has its own client, and 4,000 messages are in flight at \
    full speed. Tidemill's client sends and acknowledges 500 at once. RabbitMQ's acknowledges 500 at once and pipelines its sends, \
    because AMQP has no batch for them. At 1,000/s, the own clients acknowledge each message at once. Tidemill then has eight \
    workers that poll, and RabbitMQ pushes messages to one consumer.";

/// A name, whether PerfTest is the client, and messages per second or 0 for full speed.
const CASES: [(&str, bool, u64); 4] = [
    ("PerfTest, publish to delivery at 1,000/s", true, TRICKLE),
    ("Own client, send to delivery at 1,000/s", false, TRICKLE),
    ("PerfTest", true, 0),
    ("Own client", false, 0),
];

/// RabbitMQ is started once, and gets a new queue for each load. Tidemill is started for each.
pub(super) fn measure(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let jars = system::maven_packages(args, "perf-test")?;
    let rabbit = amqp::start_rabbitmq(args, &jars)?;
    for rate in [0, TRICKLE] {
        queues::load(args, &rabbit.running, &format!("warm-up-{rate}"), rate)
            .context("cannot warm up RabbitMQ's client")?;
    }
    for (index, (case, is_perf_test, rate)) in (0..args.rounds()).flat_map(|_| CASES).enumerate() {
        let queue = format!("load-{index}");
        let run = |target: &Target<'_>| load(args, target, &queue, is_perf_test, rate);
        let ours = amqp::start_tidemill(args, &jars).and_then(|target| run(&target));
        sheet.add(case, OURS, ours)?;
        sheet.add(case, "RabbitMQ", run(&rabbit))?;
    }
    Ok(())
}

fn load(
    args: &Args,
    target: &Target<'_>,
    queue: &str,
    is_perf_test: bool,
    rate: u64,
) -> anyhow::Result<Figures> {
    files::synced(&args.data)?;
    if rate > 0 {
        disk::settle(&args.data)?;
    }
    let (per_second, latency_ms) = if is_perf_test {
        let measured = perf_test::measure(target, queue, rate)?;
        (measured.received, measured.latency_ms)
    } else {
        let printed = queues::load(args, &target.running, queue, rate)?;
        (as_f64(printed.records) / printed.seconds, printed.latency_us.map(|us| (us.p50 / 1e3, us.p99 / 1e3)))
    };
    if rate == 0 {
        return Ok(vec![("messages/s", per_second)]);
    }
    let (p50, p99) = latency_ms.context("no latencies")?;
    Ok(vec![("p50 ms", p50), ("p99 ms", p99)])
}
