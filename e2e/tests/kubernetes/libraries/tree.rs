//! A source tree as records, and what the programs have reported about them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::Write,
    path::Path,
};

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde::Deserialize;
use serde_json::json;

use crate::messages::{Files, interleaved, read_folder};

/// One line of a program's output. Fields that an event does not have are empty.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Event {
    event: String,
    pub(super) outcome: String,
    pub(super) partition: u32,
    pub(super) key: String,
    pub(super) value: String,
}

/// The events of one kind in a file.
pub(super) fn events(file: &Path, kind: &str) -> Result<Vec<Event>> {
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

/// Publishes the lines of a tree, and starts again at its end, so that it lasts as long as the test needs it.
pub(super) struct Tree {
    /// The path and the text of each line.
    lines: Vec<(String, String)>,
    input: File,
    /// The key and the value of each record so far.
    pub(super) sent: Vec<(String, String)>,
}

impl Tree {
    pub(super) fn read(folder: &str, input: &Path) -> Result<Self> {
        let mut files = Files::new();
        read_folder(folder, &mut files)?;
        let split =
            |line: &String| line.split_once('\t').map(|(path, rest)| (path.to_owned(), rest.to_owned()));
        let lines: Vec<_> = interleaved(&files).iter().filter_map(split).collect();
        ensure!(files.len() > 20 && lines.len() > 2000, "{folder} is too small for this test");
        Ok(Self { lines, input: File::options().append(true).open(input)?, sent: Vec::new() })
    }

    pub(super) fn send(&mut self, count: usize) -> Result<()> {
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

    /// Sends the lines up to the end of the tree.
    pub(super) fn send_rest(&mut self) -> Result<()> {
        self.send(self.sent.len().next_multiple_of(self.lines.len()) - self.sent.len())
    }

    /// Checks that `records`, as keys and values, are those that were sent, in the same order for each key.
    pub(super) fn check<'a>(&self, records: impl Iterator<Item = (&'a str, &'a str)>) -> Result<()> {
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
