//! A source tree as records, and what the programs have reported about them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::Write,
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde::Deserialize;
use serde_json::json;
use tidemill_e2e::kube::{checkout, until};

use crate::{
    messages::{Files, interleaved, read_folder},
    programs::Programs,
};

/// One line of a program's output. Fields that an event does not have are empty.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Event {
    event: String,
    pub(crate) outcome: String,
    pub(crate) partition: u32,
    pub(crate) key: String,
    pub(crate) value: String,
}

/// The events of one kind in a file.
pub(crate) fn events(file: &Path, kind: &str) -> Result<Vec<Event>> {
    let mut found = Vec::new();
    // The last line may still be incomplete.
    for line in fs::read_to_string(file)?.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        let event: Event = serde_json::from_str(line).with_context(|| format!("not an event: {line}"))?;
        ensure!(event.event != "error", "a program gave up: {line}");
        if event.event == kind {
            found.push(event);
        }
    }
    Ok(found)
}

/// The number of different records among these.
pub(crate) fn distinct(handled: &[Event]) -> usize {
    handled.iter().map(|event| &event.value).collect::<BTreeSet<_>>().len()
}

/// Publishes the lines of a tree, and starts again at its end, so that it lasts as long as the test needs it.
pub(crate) struct Tree {
    /// The path and the text of each line.
    lines: Vec<(String, String)>,
    input: File,
    /// The key and the value of each record so far.
    pub(crate) sent: Vec<(String, String)>,
}

impl Tree {
    pub(crate) fn read(folder: &str, input: &Path) -> Result<Self> {
        let mut files = Files::new();
        read_folder(folder, &mut files)?;
        let tree = Self::of(&files, input)?;
        ensure!(files.len() > 20 && tree.lines.len() > 2000, "{folder} is too small for this test");
        Ok(tree)
    }

    /// A tree that consists of one file of the checkout.
    pub(crate) fn read_file(path: &str, input: &Path) -> Result<Self> {
        let text = fs::read_to_string(checkout(path)).with_context(|| path.to_owned())?;
        ensure!(text.lines().count() > 100, "{path} is too small for this test");
        Self::of(&Files::from([(path.to_owned(), text.lines().map(str::to_owned).collect())]), input)
    }

    fn of(files: &Files, input: &Path) -> Result<Self> {
        let split =
            |line: &String| line.split_once('\t').map(|(path, rest)| (path.to_owned(), rest.to_owned()));
        let lines = interleaved(files).iter().filter_map(split).collect();
        Ok(Self { lines, input: File::options().append(true).open(input)?, sent: Vec::new() })
    }

    pub(crate) fn send(&mut self, count: usize) -> Result<()> {
        let mut input = String::new();
        for id in self.sent.len()..self.sent.len() + count {
            let (path, text) = &self.lines[id % self.lines.len()];
            // The programs report a value only up to its first space.
            let value = format!("{id}:{}", BASE64_STANDARD.encode(text));
            input += &format!("{}\n", json!({ "id": id, "key": path, "value": value }));
            self.sent.push((path.clone(), value));
        }
        Ok(self.input.write_all(input.as_bytes())?)
    }

    /// Publishes up to the end of the tree, waits until all is written and handled, and returns the consumers' events.
    pub(crate) fn finish(&mut self, programs: &Programs, limit: Duration) -> Result<Vec<Event>> {
        self.send(self.sent.len().next_multiple_of(self.lines.len()) - self.sent.len())?;
        let sent = self.sent.len();
        let results = until("the result of every line", limit, || {
            let results = events(&programs.results(), "result")?;
            ensure!(results.len() >= sent, "{} of {sent} have one", results.len());
            Ok(Some(results))
        })?;
        let failed = results.iter().find(|result| result.outcome != "written");
        ensure!(failed.is_none(), "a line was not written: {failed:?}");
        until("every line to be handled", limit, || {
            let handled = events(&programs.handled(), "handled")?;
            ensure!(distinct(&handled) >= sent, "{} of {sent} are", distinct(&handled));
            Ok(Some(handled))
        })
    }

    /// Checks that `records`, as keys and values, are those that were sent, in the same order for each key.
    pub(crate) fn check<'a>(&self, records: impl Iterator<Item = (&'a str, &'a str)>) -> Result<()> {
        let expected = by_key(self.sent.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        let found = by_key(records);
        for path in expected.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
            let [expected, found] =
                [&expected, &found].map(|all| all.get(path).map_or(&[][..], Vec::as_slice));
            let same = expected.iter().zip(found).take_while(|(a, b)| a == b).count();
            ensure!(
                expected == found,
                "{path} has {:?} instead of {:?}",
                found.get(same),
                expected.get(same)
            );
        }
        Ok(())
    }
}

fn by_key<'a>(records: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut keys: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (key, value) in records {
        keys.entry(key).or_default().push(value);
    }
    keys
}
