//! Chooses the version of a subject that decodes a record without a schema id. The CLI and the console must agree on it.
//!
//! The caller tries the current version and then the others, newest first. The first that reads all of the data wins, or
//! else the one that reads most. An Avro version, or the first message of a Protobuf file, wins only if no other
//! version contradicts it.

use crate::schema::SchemaType;

/// The versions of a subject that are tried for one record.
pub const MAX_UNFRAMED_VERSIONS: usize = 100;

/// A record as one version decodes it.
#[derive(Debug)]
pub struct Candidate<V> {
    /// The caller's handle for the version.
    pub version: V,
    /// Its language.
    pub schema_type: SchemaType,
    /// The decoded record. It must not show defaults, which would make every added field a difference.
    pub json: String,
    /// The bytes that are missing from `json`, because they are unknown Protobuf fields.
    pub skipped: usize,
}

/// What to do with the next version.
#[derive(Debug, PartialEq, Eq)]
pub enum Next<'a, V> {
    /// Decode the record with it.
    Decode,
    /// Decode the record only if it contradicts this version. Finding that out costs far less than decoding.
    DecodeIfItContradicts(&'a V),
    /// No further version can change the choice.
    Stop,
}

/// The best candidate so far.
#[derive(Debug)]
pub struct Choice<V> {
    best: Option<Candidate<V>>,
    is_message_named: bool,
}

impl<V> Choice<V> {
    /// `is_message_named` says whether the Protobuf message is selected by its name instead of its position.
    #[must_use]
    pub fn new(is_message_named: bool) -> Self {
        Self { best: None, is_message_named }
    }

    /// What to do with the next version.
    #[must_use]
    pub fn next_step(&self) -> Next<'_, V> {
        let Some(best) = self.best.as_ref().filter(|best| best.skipped == 0) else { return Next::Decode };
        match best.schema_type {
            SchemaType::Avro => Next::Decode,
            SchemaType::Protobuf if !self.is_message_named => Next::DecodeIfItContradicts(&best.version),
            SchemaType::Protobuf | SchemaType::Json => Next::Stop,
        }
    }

    /// Returns the chosen version if both read all of the data, but as different values. The record is then ambiguous if the
    /// two versions contradict each other.
    pub fn offer(&mut self, other: Candidate<V>) -> Option<&V> {
        if self.best.as_ref().is_none_or(|best| other.skipped < best.skipped) {
            self.best = Some(other);
            return None;
        }
        let best = self.best.as_ref()?;
        (other.skipped == 0 && other.json != best.json).then_some(&best.version)
    }

    /// The chosen candidate, if any version has decoded the record.
    #[must_use]
    pub fn into_best(self) -> Option<Candidate<V>> {
        self.best
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(version: u32, schema_type: SchemaType, json: &str, skipped: usize) -> Candidate<u32> {
        Candidate { version, schema_type, json: json.to_owned(), skipped }
    }

    #[test]
    fn the_first_version_that_skips_least_wins() {
        let mut choice = Choice::new(true);
        for (version, skipped) in [(4, 9), (3, 2), (2, 2), (1, 5)] {
            assert_eq!(choice.next_step(), Next::Decode);
            assert_eq!(choice.offer(candidate(version, SchemaType::Protobuf, "{}", skipped)), None);
        }
        assert_eq!(choice.into_best().unwrap().version, 3);
    }

    #[test]
    fn a_complete_reading_ends_the_search_unless_it_can_be_contradicted() {
        for (schema_type, is_message_named, expected) in [
            (SchemaType::Json, false, Next::Stop),
            (SchemaType::Protobuf, true, Next::Stop),
            (SchemaType::Protobuf, false, Next::DecodeIfItContradicts(&1)),
            (SchemaType::Avro, true, Next::Decode),
        ] {
            let mut choice = Choice::new(is_message_named);
            choice.offer(candidate(1, schema_type, "1", 0));
            assert_eq!(choice.next_step(), expected);
        }
    }

    #[test]
    fn only_another_complete_reading_with_other_values_is_a_conflict() {
        let mut choice = Choice::new(false);
        choice.offer(candidate(4, SchemaType::Protobuf, "1", 0));
        assert_eq!(choice.offer(candidate(3, SchemaType::Protobuf, "1", 0)), None);
        assert_eq!(choice.offer(candidate(2, SchemaType::Protobuf, "2", 1)), None);
        assert_eq!(choice.offer(candidate(1, SchemaType::Protobuf, "2", 0)), Some(&4));
        assert_eq!(choice.into_best().unwrap().version, 4);
    }
}
