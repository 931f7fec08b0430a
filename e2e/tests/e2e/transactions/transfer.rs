//! Workers turn orders into debits and credits while workers, brokers and bookies are killed and frozen. The test runs each kind of
//! fault once, or repeats them for two minutes with `cargo xtask test --full`.

mod stalled_disks;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write,
    path::PathBuf,
    process::{Command, Stdio},
    sync::atomic::{AtomicBool, Ordering},
};

use anyhow::{Context, anyhow};
use tidemill_e2e::{Options, full, program};

use super::*;

const WORKERS: usize = 2;
const ORDER_INTERVAL: Duration = Duration::from_millis(5);
/// How long a member stays frozen, in turn. The later ones outlast sessions and transaction timeouts.
const FREEZES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(8), Duration::from_secs(4)];

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillWorker,
    Kill(&'static str),
    /// Until the other worker has taken its partitions.
    FreezeWorker,
    Freeze(&'static str),
    /// A successor starts while the worker is frozen, and the worker then wakes up as a zombie.
    ReplaceWorker,
}

const FAULTS: [Fault; 7] = [
    Fault::KillWorker,
    Fault::Kill("broker"),
    Fault::FreezeWorker,
    Fault::Kill("bookie"),
    Fault::Freeze("broker"),
    Fault::ReplaceWorker,
    Fault::Freeze("bookie"),
];

/// Payer, payee and cents of an order.
fn order(number: u64) -> (u64, u64, u64) {
    (number % 97, number * 7 % 89, 1 + number * 31 % 10_000)
}

struct Worker {
    process: Process,
    log: PathBuf,
}

impl Worker {
    fn start(cluster: &Cluster, index: usize) -> Result<Self> {
        let log = cluster.root().join(format!("worker-{index}-{}.log", uuid::Uuid::new_v4()));
        let file = File::create(&log)?;
        let child = Command::new(env!("CARGO_BIN_EXE_tidemill-e2e-transfer"))
            .args([cluster.server(), format!("worker-{index}")])
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()?;
        Ok(Self { process: Process(child), log })
    }

    fn commits(&self) -> Result<usize> {
        Ok(fs::read_to_string(&self.log)?.lines().filter(|line| *line == "committed").count())
    }

    /// Waits for two more commits, of which at least one began after this call.
    fn make_progress(&mut self) -> Result<()> {
        let goal = self.commits()? + 2;
        let progress = wait_until("a commit", || {
            ensure!(self.process.0.try_wait()?.is_none(), "the worker has exited");
            Ok(self.commits()? >= goal)
        });
        progress.with_context(|| fs::read_to_string(&self.log).unwrap_or_default())
    }
}

#[test]
fn every_order_is_booked_once_while_workers_brokers_and_bookies_fail() -> Result<()> {
    let set = vec!["broker.internal-partitions=2".to_owned()];
    book_orders(Options { brokers: 2, set, ..Options::default() }, inject_faults)
}

/// Runs the workers during `faults`, and then checks the bookings.
fn book_orders(options: Options, faults: fn(&Cluster, &mut [Worker]) -> Result<()>) -> Result<()> {
    let mut cluster = Cluster::start(options)?;
    for topic in ["orders", "debits", "credits"] {
        run(&cluster, &format!("topic create {topic} --partitions 4"), "")?.ok()?;
    }
    let mut workers = (0..WORKERS).map(|index| Worker::start(&cluster, index)).collect::<Result<Vec<_>>>()?;
    let done = AtomicBool::new(false);
    let orders = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_orders(&cluster, &done));
        let injected = faults(&cluster, &mut workers);
        done.store(true, Ordering::Relaxed);
        let orders = writer.join().map_err(|_| anyhow!("the writer panicked"))?;
        injected.and(orders)
    })?;

    wait_until("the end of the orders", || {
        let group = run(&cluster, "group describe transfers -o json", "")?.ok()?.stdout;
        let group: serde_json::Value = serde_json::from_str(&group)?;
        Ok(group["offsets"].as_array().is_some_and(|all| all.len() == 4 && all.iter().all(|o| o["lag"] == 0)))
    })?;
    drop(workers);
    // An unfinished transaction would hide what follows it.
    wait_until("the end of all transactions", || {
        let list = run(&cluster, "transaction list", "")?.ok()?.stdout;
        Ok(list.matches("complete-").count() == WORKERS)
    })?;

    let total: u64 = (0..orders).map(|n| order(n).2).sum();
    for (topic, is_payer) in [("debits", true), ("credits", false)] {
        let (mut bookings, mut sum) = (BTreeMap::new(), 0);
        for line in lines(&cluster, &format!("consume {topic} --until-end -o %k,%v"))? {
            let fields = line.split([',', ' ']).map(str::parse).collect::<Result<Vec<u64>, _>>()?;
            let [account, number, cents] = fields[..] else { anyhow::bail!("invalid booking {line:?}") };
            let (payer, payee, amount) = order(number);
            ensure!(
                (account, cents) == (if is_payer { payer } else { payee }, amount),
                "{topic} has {line:?}"
            );
            ensure!(bookings.insert(number, cents).is_none(), "{topic} has order {number} twice");
            sum += cents;
        }
        let missing: Vec<u64> = (0..orders).filter(|n| !bookings.contains_key(n)).take(10).collect();
        ensure!(missing.is_empty(), "{topic} lacks the orders {missing:?} of {orders}");
        ensure!(sum == total, "{topic} sums to {sum} cents, and the orders to {total}");
    }
    cluster.stop()
}

/// Writes orders at a steady rate until `done`, and returns their number.
fn write_orders(cluster: &Cluster, done: &AtomicBool) -> Result<u64> {
    let mut command = program()?;
    command.args(["produce", "orders", "--key-separator=:", "--quiet", "--server", &cluster.server()]);
    let mut producer = Process(command.stdin(Stdio::piped()).spawn()?);
    let mut input = producer.0.stdin.take().context("its input")?;
    let mut number = 0;
    while !done.load(Ordering::Relaxed) {
        let (payer, payee, cents) = order(number);
        input.write_all(format!("{number}:{number} {payer} {payee} {cents}\n").as_bytes())?;
        number += 1;
        std::thread::sleep(ORDER_INTERVAL);
    }
    drop(input);
    ensure!(producer.exit_code()? == Some(0), "not every order was acknowledged");
    Ok(number)
}

fn inject_faults(cluster: &Cluster, workers: &mut [Worker]) -> Result<()> {
    workers.iter_mut().try_for_each(Worker::make_progress)?;
    let end = Instant::now() + if full() { Duration::from_secs(120) } else { Duration::ZERO };
    for (step, fault) in FAULTS.into_iter().cycle().enumerate() {
        if step >= FAULTS.len() && Instant::now() >= end {
            break;
        }
        inject(cluster, workers, fault, step)
            .and_then(|()| workers.iter_mut().try_for_each(Worker::make_progress))
            .with_context(|| format!("step {step}: {fault:?}"))?;
    }
    Ok(())
}

fn inject(cluster: &Cluster, workers: &mut [Worker], fault: Fault, step: usize) -> Result<()> {
    let index = step % WORKERS;
    let member = |role: &str| format!("{role}-{}", step % if role == "broker" { 2 } else { 3 });
    match fault {
        Fault::KillWorker => {
            workers[index].process.signal(Signal::KILL)?;
            workers[index] = Worker::start(cluster, index)?;
        }
        Fault::Kill(role) => {
            let pid = cluster.pid(&member(role))?;
            cluster.kill(&member(role))?;
            cluster.restarted(&member(role), pid)?;
        }
        Fault::FreezeWorker => {
            workers[index].process.signal(Signal::STOP)?;
            wait_until("the expiry of the frozen worker's session", || {
                let group = run(cluster, "group describe transfers -o json", "")?.ok()?.stdout;
                Ok(!group.contains(&format!("worker-{index}")))
            })?;
            workers[(index + 1) % WORKERS].make_progress()?;
            workers[index].process.signal(Signal::CONT)?;
        }
        Fault::Freeze(role) => {
            cluster.freeze(&member(role))?;
            std::thread::sleep(FREEZES[step / FAULTS.len() % FREEZES.len()]);
            cluster.thaw(&member(role))?;
        }
        Fault::ReplaceWorker => {
            workers[index].process.signal(Signal::STOP)?;
            let mut zombie = std::mem::replace(&mut workers[index], Worker::start(cluster, index)?);
            workers[index].make_progress()?;
            zombie.process.signal(Signal::CONT)?;
            ensure!(zombie.process.exit_code()? == Some(4), "{}", fs::read_to_string(&zombie.log)?);
        }
    }
    Ok(())
}
