//! Each key stays in order while its topic gains partitions.

use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;
use tidemill_e2e::{Cluster, Options};

use crate::{
    history::number,
    program::{Program, until},
    publisher::Publisher,
    session::{Session, each, each_with, key_of, on_small_cluster, small},
};

/// The numbers of each key, in order.
type Keys = BTreeMap<String, Vec<usize>>;

/// Publishers with their own keys, and a group that lags because one of its partitions is paused.
struct Application {
    topic: String,
    publishers: Vec<Publisher>,
    consumer: Program,
    sent: Keys,
}

fn keys_in(program: &Program, kind: &str) -> Result<Keys> {
    let mut keys = Keys::new();
    for event in program.all(kind) {
        keys.entry(event.key.clone().context("no key")?).or_default().push(number(event)?);
    }
    Ok(keys)
}

impl Application {
    fn start(session: &Session, publishers: usize) -> Result<Self> {
        let topic = session.topic("orders", "--partitions 2")?;
        let consumer = session.consume(&topic, json!({"concurrency": 4, "paused": [0], "commands": true}))?;
        let publishers = (0..publishers).map(|_| Publisher::start(session, json!({"topic": topic})));
        let publishers = publishers.collect::<Result<_>>()?;
        let mut application = Self { topic, publishers, consumer, sent: Keys::new() };
        application.send(32)?;
        application.all_written()?;
        application.consumer.wait_for(1, "handled")?;
        Ok(application)
    }

    /// Gives each publisher `count` records, without waiting for them.
    fn send(&mut self, count: usize) -> Result<()> {
        for (index, publisher) in self.publishers.iter_mut().enumerate() {
            for id in publisher.sent..publisher.sent + count {
                let key = format!("{index}-{}", key_of(id));
                let line = json!({"id": id, "key": key, "value": id.to_string(), "size": 16});
                publisher.program.write(&format!("{line}\n"))?;
                self.sent.entry(key).or_default().push(id);
            }
            publisher.sent += count;
        }
        Ok(())
    }

    fn all_written(&mut self) -> Result<()> {
        self.publishers.iter_mut().try_for_each(Publisher::all_written)
    }

    /// Writes during the growth and after it.
    fn grow(&mut self, session: &Session, partitions: u32) -> Result<()> {
        let line = format!("topic alter {} --partitions {partitions} --yes", self.topic);
        thread::scope(|scope| {
            let command = scope.spawn(|| session.cli(&line));
            while !command.is_finished() {
                self.send(2)?;
                thread::park_timeout(Duration::from_millis(50));
            }
            command.join().map_err(|_| anyhow!("the driver panicked"))?
        })?;
        self.send(32)
    }

    fn finish(mut self, session: &Session) -> Result<()> {
        self.all_written()?;
        self.consumer.command("resume", &self.topic, 0)?;
        let count: usize = self.sent.values().map(Vec::len).sum();
        until(&format!("{count} records to be handled"), || {
            let handled = self.consumer.poll()?.all("handled");
            Ok(handled.iter().map(|event| (&event.key, &event.value)).collect::<BTreeSet<_>>().len() >= count)
        })?;
        self.consumer.terminate()?;
        let mut handled = keys_in(&self.consumer, "handled")?;
        for (key, sent) in &self.sent {
            let mut numbers = handled.remove(key).unwrap_or_default();
            ensure!(numbers.last() == sent.last(), "{key} does not end on its newest value: {numbers:?}");
            // A group may repeat records after a broker has died.
            let mut seen = BTreeSet::new();
            numbers.retain(|number| seen.insert(*number));
            ensure!(numbers == *sent, "{key} was handled as {numbers:?}");
        }

        let mut reader = session.start(&json!({"role": "read", "topic": self.topic, "until_end": true}))?;
        reader.exits_with(0)?;
        let read = keys_in(&reader, "record")?;
        ensure!(read == self.sent, "it read {read:?} instead of {:?}", self.sent);
        Ok(())
    }
}

#[test]
fn each_key_stays_in_order_when_its_topic_grows_twice() -> Result<()> {
    on_small_cluster(|session| {
        let mut application = Application::start(session, 1)?;
        for partitions in [3, 5] {
            application.grow(session, partitions)?;
            application.all_written()?;
        }
        application.finish(session)
    })
}

#[test]
fn four_publishers_keep_their_order_through_two_growths_and_a_killed_broker() -> Result<()> {
    let cluster = Cluster::start(Options { brokers: 2, processes: true, ..small() })?;
    let sessions = Session::all(&format!("{},127.0.0.1:{}", cluster.address(), cluster.port("broker-1")?))?;
    let mut applications = each(&sessions, |session| Application::start(session, 4))?;
    each_with(&sessions, &mut applications, |session, application| application.grow(session, 3))?;
    let killed = cluster.pid("broker-0")?;
    cluster.kill("broker-0")?;
    each_with(&sessions, &mut applications, |session, application| application.grow(session, 5))?;
    cluster.restarted("broker-0", killed)?;
    each_with(&sessions, applications, |session, application| application.finish(session)).map(drop)
}
