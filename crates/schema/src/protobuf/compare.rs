//! Finds the changes that stop a reader from decoding a writer's messages. Fields are matched by number.

use std::collections::{BTreeSet, VecDeque};

use protox::prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

use super::Parsed;
use super::editions::Features;
use super::field::{real_oneof, type_name};
use crate::Direction;
use crate::finding::Findings;

const NEW_NUMBER: &str = "keep the field as it was, and add one with a new number";

pub(crate) fn compare(new: &Parsed, earlier: &Parsed, direction: Direction, findings: &mut Findings) {
    let (before, after) = (earlier.file.package_name(), new.file.package_name());
    if before != after {
        findings.add(
            "package",
            format!("the package changed from `{before}` to `{after}`"),
            "keep the package, or use another subject",
        );
        return;
    }
    let (reader, writer) = match direction {
        Direction::Backward => (new, earlier),
        Direction::Forward => (earlier, new),
    };
    let mut comparison = Comparison {
        direction,
        findings,
        reader: &reader.features,
        writer: &writer.features,
        seen: BTreeSet::new(),
        pending: VecDeque::new(),
    };
    let (reader, writer) = (&reader.file, &writer.file);
    let declared = writer.parent_pool().all_messages().filter(|message| message.parent_file() == *writer);
    for written in declared.filter(|message| !message.is_map_entry()) {
        match reader.parent_pool().get_message_by_name(written.full_name()) {
            Some(read) => comparison.enqueue(read, written),
            None => comparison.report(
                written.full_name(),
                ("the message was removed", "keep it, and mark it as deprecated"),
                (
                    "the message was added, and earlier readers do not know it",
                    "define it in a referenced file, or use backward compatibility",
                ),
            ),
        }
    }
    while let Some((read, written)) = comparison.pending.pop_front() {
        comparison.fields(&read, &written);
        comparison.lost_members(&read, &written);
        comparison.joined_members(&read, &written);
    }
}

struct Comparison<'a> {
    direction: Direction,
    findings: &'a mut Findings,
    reader: &'a Features,
    writer: &'a Features,
    seen: BTreeSet<(String, String)>,
    /// The reader's and the writer's version of each message to compare. A chain of messages can be of any length.
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
}

impl Comparison<'_> {
    fn pick<T>(&self, backward: T, forward: T) -> T {
        match self.direction {
            Direction::Backward => backward,
            Direction::Forward => forward,
        }
    }

    /// Adds a finding with the message and the fix for the direction.
    fn report(&mut self, path: &str, backward: (&str, &str), forward: (&str, &str)) {
        let (message, fix) = self.pick(backward, forward);
        self.findings.add(path, message, fix);
    }

    fn enqueue(&mut self, read: MessageDescriptor, written: MessageDescriptor) {
        if self.seen.insert((read.full_name().to_owned(), written.full_name().to_owned())) {
            self.pending.push_back((read, written));
        }
    }

    fn fields(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let added = ("a required field was added", "make it optional");
        let removed = ("a required field was removed", "keep it");
        for read in reader.fields() {
            match writer.get_field(read.number()) {
                Some(written) => self.field(&read, &written),
                None if is_required(self.reader, &read) => self.report(read.full_name(), added, removed),
                None => {}
            }
        }
        for written in writer.fields() {
            if is_required(self.writer, &written) && reader.get_field(written.number()).is_none() {
                self.report(written.full_name(), removed, added);
            }
        }
    }

    fn field(&mut self, read: &FieldDescriptor, written: &FieldDescriptor) {
        let (reader, writer) = ((self.reader, read), (self.writer, written));
        let ((new_features, new), (old_features, old)) = self.pick((reader, writer), (writer, reader));
        // Only numbers are packed. A single string or message is encoded like a list of one.
        let is_number = !matches!(read.kind(), Kind::String | Kind::Bytes | Kind::Message(_));
        if !self.same_encoding(read, written) || (is_number && read.is_list() != written.is_list()) {
            let (before, after) = (describe(old_features, old), describe(new_features, new));
            let change = format!("field {} changed from `{before}` to `{after}`", new.number());
            self.findings.add(new.full_name(), change, NEW_NUMBER);
        } else if is_required(self.reader, read) && !is_required(self.writer, written) {
            self.report(
                new.full_name(),
                ("the field became required", "keep its label"),
                ("the field is no longer required", "keep its label"),
            );
        }
    }

    /// Whether two types are encoded alike. The fields of a message are compared later.
    fn same_encoding(&mut self, read: &FieldDescriptor, written: &FieldDescriptor) -> bool {
        match (read.kind(), written.kind()) {
            (Kind::Message(reader), Kind::Message(writer)) => {
                // An entry is named after its field, which may be renamed.
                let same = (read.is_map() && written.is_map())
                    || (reader.full_name() == writer.full_name()
                        && is_group(self.reader, read) == is_group(self.writer, written));
                if same {
                    self.enqueue(reader, writer);
                }
                same
            }
            (reader, writer) => encoding(reader) == encoding(writer),
        }
    }

    /// A reader that lacks one member of a oneof takes the oneof for unset. It may lack the whole oneof.
    fn lost_members(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let names: BTreeSet<_> = reader.oneofs().map(|oneof| oneof.name().to_owned()).collect();
        let is_kept = |field: &FieldDescriptor| {
            reader.get_field(field.number()).as_ref().and_then(real_oneof).is_some()
        };
        for oneof in writer.oneofs() {
            let name = oneof.name();
            if !names.contains(name) && !oneof.fields().any(|field| is_kept(&field)) {
                continue;
            }
            for lost in oneof.fields().filter(|field| real_oneof(field).is_some() && !is_kept(field)) {
                self.report(
                    lost.full_name(),
                    (
                        &format!("the field was removed from the oneof `{name}`"),
                        "keep it there, and mark it as deprecated",
                    ),
                    (
                        &format!("the field was added to the oneof `{name}`"),
                        "put it outside the oneof, or use backward compatibility",
                    ),
                );
            }
        }
    }

    /// A reader keeps only one member of a oneof, so the writer must not be able to set two.
    fn joined_members(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for oneof in reader.oneofs() {
            let mut written = oneof.fields().filter_map(|field| writer.get_field(field.number()));
            let Some(first) = written.next() else { continue };
            let shared = real_oneof(&first);
            if let Some(other) = written.find(|field| shared.is_none() || real_oneof(field) != shared) {
                let both = format!("`{}` and `{}`", first.name(), other.name());
                self.report(
                    oneof.full_name(),
                    (
                        &format!("{both} are now in one oneof, but earlier records can have both"),
                        "leave them where they were, and give the oneof new fields",
                    ),
                    (
                        &format!("{both} are no longer in one oneof, but earlier readers keep only one"),
                        "leave them in the oneof",
                    ),
                );
            }
        }
    }
}

/// One representative of the types that are encoded alike.
fn encoding(kind: Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other,
    }
}

fn is_required(features: &Features, field: &FieldDescriptor) -> bool {
    features.of(field.full_name()).map_or(field.cardinality() == Cardinality::Required, |own| own.is_required)
}

fn is_group(features: &Features, field: &FieldDescriptor) -> bool {
    features.of(field.full_name()).map_or(field.is_group(), |own| own.is_delimited)
}

fn describe(features: &Features, field: &FieldDescriptor) -> String {
    if field.is_map() {
        return "map".to_owned();
    }
    let label = if field.is_list() { "repeated " } else { "" };
    let delimited = if is_group(features, field) && !field.is_group() { "delimited " } else { "" };
    format!("{label}{delimited}{}", type_name(field.field_descriptor_proto()).trim_start_matches('.'))
}
