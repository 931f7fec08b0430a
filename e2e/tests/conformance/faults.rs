//! Killed brokers and silent connections lose nothing and store nothing twice.

use std::{thread, time::Duration};

use anyhow::{Result, ensure};
use serde_json::json;
use tidemill_e2e::{Cluster, Options};

use crate::{
    history::{TRACEPARENT, by_key, check_at_least_once, check_read, stored, wait_until_handled},
    program::{Program, until},
    proxy::Proxy,
    publisher::Publisher,
    session::{Session, each, each_with, small},
};

/// A publisher and a consumer of a topic, and a sender and a worker of a queue.
struct Application {
    publisher: Publisher,
    consumer: Program,
    sender: Publisher,
    worker: Program,
}

impl Application {
    fn start(session: &Session) -> Result<Self> {
        let (topic, queue) =
            (session.topic("orders", "--partitions 4")?, session.queue("jobs", "--lease 5s")?);
        Ok(Self {
            publisher: Publisher::start(session, json!({"topic": topic, "traceparent": TRACEPARENT}))?,
            consumer: session
                .start(&json!({"role": "consume", "topics": [topic], "group": topic, "handler_ms": 5}))?,
            sender: Publisher::start(session, json!({"queue": queue, "traceparent": TRACEPARENT}))?,
            worker: session
                .start(&json!({"role": "work", "queue": queue, "concurrency": 4, "handler_ms": 20}))?,
        })
    }

    /// Writes to the topic and the queue for `ticks` tenths of a second, without waiting for results.
    fn write(&mut self, ticks: usize) -> Result<()> {
        for _ in 0..ticks {
            self.publisher.send(8)?;
            self.sender.send(2)?;
            thread::park_timeout(Duration::from_millis(100));
        }
        Ok(())
    }

    /// Waits until everything is written, and handled at least once.
    fn catch_up(&mut self) -> Result<()> {
        self.publisher.all_written()?;
        self.sender.all_written()?;
        wait_until_handled(&mut self.consumer, self.publisher.sent)?;
        wait_until_handled(&mut self.worker, self.sender.sent)
    }

    fn finish(mut self, session: &Session) -> Result<()> {
        self.catch_up()?;
        self.sender.finish(session)?;
        let records = self.publisher.finish(session)?;
        self.consumer.terminate()?;
        self.worker.terminate()?;
        let untraced =
            self.worker.all("handled").into_iter().find(|e| e.traceparent.as_deref() != Some(TRACEPARENT));
        ensure!(untraced.is_none(), "no traceparent: {untraced:?}");
        check_at_least_once(&self.consumer, &records)
    }
}

#[test]
fn a_connection_that_falls_silent_is_replaced() -> Result<()> {
    let cluster = Cluster::start(small())?;
    let mut sessions = Session::all(&cluster.server())?;
    let proxies = Proxy::for_each(&mut sessions, cluster.address())?;
    each_with(&sessions, &proxies, |session, proxy| {
        let mut application = Application::start(session)?;
        application.write(2)?;
        application.catch_up()?;
        proxy.silence_connections();
        application.write(5)?;
        application.finish(session)
    })
    .map(drop)
}

fn start_transform(session: &Session) -> Result<Program> {
    let (from, to, id) = (session.name("orders"), session.name("copies"), session.name("copier"));
    session.start(&json!({"role": "transform", "from": from, "to": to, "group": id, "transactional_id": id}))
}

fn wait_for_copies(session: &Session, transform: &mut Program, count: usize) -> Result<()> {
    until(&format!("{count} copies"), || {
        transform.poll()?;
        // Each look starts the CLI, which would take the CPU from the programs.
        thread::park_timeout(Duration::from_millis(500));
        Ok(stored(session, &session.name("copies"))?.len() >= count)
    })
}

#[test]
fn killed_brokers_lose_nothing_and_a_transformation_runs_exactly_once() -> Result<()> {
    let cluster = Cluster::start(Options { brokers: 2, processes: true, ..small() })?;
    let sessions = Session::all(&format!("{},127.0.0.1:{}", cluster.address(), cluster.port("broker-1")?))?;
    let mut states = each(&sessions, |session| {
        session.topic("copies", "--partitions 2")?;
        let (mut application, transform) = (Application::start(session)?, start_transform(session)?);
        application.write(1)?;
        Ok((application, transform))
    })?;
    // A client may be connected to either broker, so each is killed in turn.
    for broker in ["broker-0", "broker-1"] {
        each_with(&sessions, &mut states, |session, (application, transform)| {
            application.catch_up()?;
            wait_for_copies(session, transform, application.publisher.sent)
        })?;
        let mut write =
            |ticks| each_with(&sessions, &mut states, |_, (application, _)| application.write(ticks));
        write(5)?;
        // The bookie stores the requests in flight only after their broker has died, so their outcome is unknown.
        cluster.freeze("bookie-0")?;
        write(3)?;
        let killed = cluster.pid(broker)?;
        cluster.kill(broker)?;
        cluster.thaw("bookie-0")?;
        write(5)?;
        cluster.restarted(broker, killed)?;
    }
    each_with(&sessions, states, |session, (mut application, mut transform)| {
        wait_for_copies(session, &mut transform, application.publisher.sent)?;
        application.write(5)?;
        // This kills it in the middle of its work.
        drop(transform);
        let mut transform = start_transform(session)?;
        application.write(1)?;
        let count = application.publisher.sent;
        application.finish(session)?;
        wait_for_copies(session, &mut transform, count)?;
        transform.terminate()?;

        let (inputs, copies) =
            (stored(session, &session.name("orders"))?, stored(session, &session.name("copies"))?);
        let (expected, found) = (by_key(&inputs), by_key(&copies));
        ensure!(found == expected, "{} inputs became {} copies: {found:?}", inputs.len(), copies.len());
        let untraced = copies.iter().find(|copy| !copy.headers.contains(TRACEPARENT));
        ensure!(untraced.is_none(), "no traceparent: {untraced:?}");
        Ok(())
    })
    .map(drop)
}

/// Each tick's records fill a request of their own, so four requests are in flight when their broker dies.
#[test]
fn killed_brokers_lose_nothing_of_four_requests_in_flight_and_a_reader_repeats_nothing() -> Result<()> {
    let cluster = Cluster::start(Options { brokers: 2, processes: true, ..small() })?;
    let sessions = Session::all(&format!("{},127.0.0.1:{}", cluster.address(), cluster.port("broker-1")?))?;
    let mut states = each(&sessions, |session| {
        let topic = session.topic("orders", "--partitions 4")?;
        let publisher = Publisher::start(session, json!({"topic": topic, "report_counters": true}))?;
        let consumer =
            session.consume(&topic, json!({"concurrency": 4, "batch_size": 10, "report_counters": true}))?;
        Ok((publisher, consumer, session.start(&json!({"role": "read", "topic": topic}))?))
    })?;
    let catch_up = |(publisher, consumer, reader): &mut (Publisher, Program, Program)| {
        publisher.send(16)?;
        publisher.all_written()?;
        wait_until_handled(consumer, publisher.sent)?;
        reader.wait_for(publisher.sent, "record")
    };
    for broker in ["broker-0", "broker-1"] {
        each_with(&sessions, &mut states, |_, state| catch_up(state))?;
        cluster.freeze("bookie-0")?;
        each_with(&sessions, &mut states, |_, (publisher, ..)| {
            for _ in 0..10 {
                publisher.send_sizes(&[32 << 10; 10])?;
                thread::park_timeout(Duration::from_millis(100));
            }
            Ok(())
        })?;
        let killed = cluster.pid(broker)?;
        cluster.kill(broker)?;
        cluster.thaw("bookie-0")?;
        cluster.restarted(broker, killed)?;
    }
    each_with(&sessions, states, |session, mut state| {
        catch_up(&mut state)?;
        let (mut publisher, mut consumer, mut reader) = state;
        let records = publisher.finish(session)?;
        consumer.terminate()?;
        reader.terminate()?;
        let (published, reconnects) =
            (publisher.program.counters()?.published, consumer.counters()?.reconnects);
        ensure!(
            published == records.len() && reconnects > 0,
            "{published} published, and {reconnects} reconnects"
        );
        check_at_least_once(&consumer, &records)?;
        check_read(&reader, &records)
    })
    .map(drop)
}
