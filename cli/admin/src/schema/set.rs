//! Schemas from files or manifests, with the references between them.

use std::collections::HashSet;

use tidemill_cli_common::error::CliError;
use tidemill_client::v1;
use tidemill_crd::schema::SchemaFormat;
use tidemill_schema::{Format, Reference, Schema, limits::MAX_REFERENCES};
use tidemill_types::schema::{Compatibility, SchemaType};

/// One schema of a [`Set`].
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its file or document, for messages.
    pub(crate) at: String,
    /// Empty for the file that the user named, until it gets one.
    pub(crate) subject: String,
    pub(crate) format: Format,
    /// Its text.
    pub definition: String,
    /// The names that it imports.
    pub references: Vec<(String, Target)>,
    /// The level that its manifest sets.
    pub(crate) level: Option<Compatibility>,
}

impl Entry {
    pub(super) fn language(&self) -> v1::SchemaType {
        SchemaFormat::from(SchemaType::from(self.format)).wire()
    }
}

/// What a reference stands for.
#[derive(Clone, Debug)]
pub enum Target {
    /// An earlier entry of the same set.
    Entry(usize),
    /// A version in the cluster.
    Version {
        /// Its subject.
        subject: String,
        /// Its number.
        version: u32,
    },
    /// A Schema object that is not in the files.
    Object {
        /// Its namespace.
        namespace: String,
        /// Its name.
        name: String,
    },
}

/// Schemas in reference order: each comes after those that it uses.
#[derive(Clone, Debug, Default)]
pub struct Set {
    /// The schemas.
    pub entries: Vec<Entry>,
}

impl Set {
    /// Parses an entry without a cluster.
    pub fn parse(&self, entry: &Entry) -> Result<Schema, CliError> {
        let mut references = Vec::new();
        self.collect(entry, &mut HashSet::new(), &mut references)?;
        Schema::parse(entry.format, &entry.definition, &references)
            .map_err(|e| CliError::usage(&entry.at, e.to_string()))
    }

    fn collect<'a>(
        &'a self,
        entry: &'a Entry,
        seen: &mut HashSet<(&'a str, usize)>,
        found: &mut Vec<Reference<'a>>,
    ) -> Result<(), CliError> {
        for (name, target) in &entry.references {
            let Target::Entry(index) = *target else {
                return Err(CliError::usage(
                    &entry.at,
                    format!("the reference {name:?} is not in these files"),
                )
                .help("add the Schema object that it names with schemaRef, or check against the cluster"));
            };
            // The parser reports that there are too many.
            if seen.len() <= MAX_REFERENCES && seen.insert((name, index)) {
                self.collect(&self.entries[index], seen, found)?;
                found.push(Reference { name, definition: &self.entries[index].definition });
            }
        }
        Ok(())
    }

    /// The entry that no other one uses, if there is exactly one.
    pub(super) fn root(&self) -> Option<usize> {
        let targets = self.entries.iter().flat_map(|entry| &entry.references);
        let used: HashSet<usize> = targets
            .filter_map(|(_, target)| if let Target::Entry(index) = target { Some(*index) } else { None })
            .collect();
        let mut roots = (0..self.entries.len()).filter(|index| !used.contains(index));
        roots.next().filter(|_| roots.next().is_none())
    }

    pub(super) fn find(&self, subject: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.subject == subject)
    }
}
