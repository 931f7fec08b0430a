//! A program in the role `publish`, and the check of what it reported against what is stored.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tidemill_history::{Body, History, Id, Outcome, Seen, Sent};

use crate::{
    history::{Stored, stored},
    program::{Event, Program, until},
    session::{Session, key_of},
};

pub(crate) struct Publisher {
    pub(crate) program: Program,
    topic: String,
    /// How many records it was given. They are numbered from 0.
    pub(crate) sent: usize,
}

impl Publisher {
    /// `arguments` are those of the role. A queue must have a topic of the same name.
    pub(crate) fn start(session: &Session, arguments: Value) -> Result<Self> {
        Self::start_with(session, arguments, &[])
    }

    /// Like [`Publisher::start`], with variables that take precedence over the session's.
    pub(crate) fn start_with(
        session: &Session,
        mut arguments: Value,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        arguments["role"] = json!("publish");
        let topic = arguments["topic"].as_str().or(arguments["queue"].as_str()).context("no topic")?;
        Ok(Self { program: session.start_with(&arguments, variables)?, topic: topic.to_owned(), sent: 0 })
    }

    /// Publishes small records without waiting for them.
    pub(crate) fn send(&mut self, count: usize) -> Result<()> {
        self.send_sizes(&vec![16; count])
    }

    /// Publishes one record of each size without waiting for them.
    pub(crate) fn send_sizes(&mut self, sizes: &[usize]) -> Result<()> {
        let line = |(id, size): (usize, &usize)| {
            format!("{}\n", json!({"id": id, "key": key_of(id), "value": id.to_string(), "size": size}))
        };
        let lines: String = (self.sent..).zip(sizes).map(line).collect();
        self.sent += sizes.len();
        self.program.write(&lines)
    }

    /// Waits for the result of every record, and returns them by number.
    pub(crate) fn results(&mut self) -> Result<Vec<&Event>> {
        self.program.wait_for(self.sent, "result")?;
        self.reported()
    }

    /// The results that have been read, by number. It fails unless each record has one.
    pub(crate) fn reported(&self) -> Result<Vec<&Event>> {
        let mut results = self.program.all("result");
        results.sort_by_key(|result| result.id.as_u64());
        let is_complete = results.len() == self.sent && (0u64..).zip(&results).all(|(id, r)| r.id == id);
        ensure!(is_complete, "{} results do not match {} records one to one", results.len(), self.sent);
        Ok(results)
    }

    /// Waits for all results, and fails unless every record is written.
    pub(crate) fn all_written(&mut self) -> Result<()> {
        let failed = self.results()?.into_iter().find(|result| result.outcome != "written");
        ensure!(failed.is_none(), "{failed:?}");
        Ok(())
    }

    pub(crate) fn send_until_written(&mut self) -> Result<()> {
        self.send_until("written", "").map(drop)
    }

    /// Returns the first result that is not written because of `code`.
    pub(crate) fn send_until_refused(&mut self, code: &str) -> Result<Event> {
        self.send_until("not_written", code)
    }

    /// Publishes one record at a time until one has this result. A change of the cluster's state takes a moment to reach the
    /// broker, and a pause can make any record time out.
    fn send_until(&mut self, outcome: &str, code: &str) -> Result<Event> {
        let mut last = Event::default();
        let waited = until(&format!("a record that is {outcome} {code}"), || {
            self.send(1)?;
            last = self.results()?.pop().context("no result")?.clone();
            Ok(last.outcome == outcome && last.code == code)
        });
        waited.with_context(|| format!("the last result is {last:?}"))?;
        Ok(last)
    }

    /// Closes the client, checks the history of its results, and returns the topic's records.
    pub(crate) fn finish(&mut self, session: &Session) -> Result<Vec<Stored>> {
        self.program.finish()?;
        self.check(session)
    }

    /// Checks the history of a program that has exited, and returns the topic's records.
    pub(crate) fn check(&self, session: &Session) -> Result<Vec<Stored>> {
        let records = stored(session, &self.topic)?;
        let (mut history, mut partitions) = (History::default(), BTreeMap::new());
        for record in &records {
            ensure!(record.key == key_of(record.number), "{record:?} has the wrong key");
            let partition = *partitions.entry(record.key.clone()).or_insert(record.partition);
            ensure!(partition == record.partition, "{} is in two partitions", record.key);
            let body = Body::Intact(Id { producer: 0, sequence: record.number.try_into()? });
            let view = history.last.entry(partition).or_default();
            view.seen.push(Seen { offset: record.offset, body, digest: 0 });
            view.end = record.offset + 1;
        }
        let sent = |(number, result): (usize, &Event)| {
            let partition = partitions.get(&key_of(number)).copied().unwrap_or_default();
            Ok(Sent { partition, sent_ns: 0, outcome: outcome(result)? })
        };
        history.sent.push(self.reported()?.into_iter().enumerate().map(sent).collect::<Result<_>>()?);
        let violations = tidemill_history::check(&history).violations;
        if let Some(first) = violations.first() {
            let place = format!("{}/{} at {:?}", self.topic, first.partition, first.offset);
            bail!("{place}: {} ({} violations)", first.fault, violations.len());
        }
        Ok(records)
    }
}

fn outcome(result: &Event) -> Result<Outcome> {
    Ok(match result.outcome.as_str() {
        "written" => {
            let offset = (result.offset >= 0).then_some(result.offset);
            Outcome::Acked { partition: result.partition, offset, at_ns: 0 }
        }
        "not_written" => Outcome::NotWritten,
        "unknown" => Outcome::Unknown,
        _ => bail!("{result:?} has no valid outcome"),
    })
}
