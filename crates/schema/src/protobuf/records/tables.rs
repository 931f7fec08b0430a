//! The messages and enums of a file and its imports, arranged for reading and writing records.

use std::collections::BTreeMap;

use prost::encoding::WireType;
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};
use protox::prost_reflect::{EnumDescriptor, FileDescriptor, Kind, MessageDescriptor};

use super::well_known::WellKnown;
use crate::protobuf::editions::{Features, FieldFeatures};

/// Each reading of an invalid record costs a validation.
const MAX_MOVED_READINGS: usize = 16;

type Positions = BTreeMap<String, usize>;

pub(crate) struct Tables {
    pub(super) messages: Vec<MessageType>,
    pub(super) enums: Vec<EnumType>,
    message_names: Positions,
    enum_names: Positions,
    top_level: Vec<usize>,
}

pub(super) struct MessageType {
    pub(super) name: String,
    /// The fields and extensions, sorted by number.
    pub(super) fields: Vec<Field>,
    /// The positions in `fields`, by name and by JSON name.
    pub(super) field_names: Positions,
    pub(super) required_count: usize,
    pub(super) well_known: Option<WellKnown>,
    /// Whether `fields` are the key and the value of a map.
    pub(super) is_map_entry: bool,
    /// Its message indexes. An imported message has none.
    pub(super) indexes: Vec<u32>,
    nested: Vec<usize>,
    nested_without_entries: Vec<usize>,
}

pub(super) struct Field {
    pub(super) number: u32,
    pub(super) kind: Type,
    /// The position of its message or enum, if it has one.
    pub(super) target: usize,
    /// The wire type of one value.
    pub(super) wire_type: WireType,
    pub(super) shape: Shape,
    pub(super) allows_invalid_utf8: bool,
    pub(super) oneof: Option<i32>,
    pub(super) name: String,
    pub(super) json_name: String,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    /// A default value is the same as none.
    Implicit,
    Optional,
    /// With its position among the required fields.
    Required(usize),
    Repeated {
        is_packed: bool,
    },
}

pub(super) struct EnumType {
    /// The first name of each number.
    pub(super) names: BTreeMap<i32, String>,
    pub(super) numbers: BTreeMap<String, i32>,
    /// Whether it is `google.protobuf.NullValue`.
    pub(super) is_null: bool,
}

impl Tables {
    pub(crate) fn new(file: &FileDescriptor, features: &Features) -> Self {
        let pool = file.parent_pool();
        let mut tables = Self {
            messages: Vec::new(),
            enums: pool.all_enums().map(|descriptor| EnumType::new(&descriptor)).collect(),
            message_names: pool.all_messages().map(|one| one.full_name().to_owned()).zip(0..).collect(),
            enum_names: pool.all_enums().map(|one| one.full_name().to_owned()).zip(0..).collect(),
            top_level: Vec::new(),
        };
        tables.top_level = file.messages().map(|one| tables.message_names[one.full_name()]).collect();
        tables.messages = pool.all_messages().map(|one| tables.message(&one, file, features)).collect();
        tables.require_map_values();
        tables
    }

    /// A map entry without a value stands for an empty message, which would lack its required fields.
    fn require_map_values(&mut self) {
        for position in 0..self.messages.len() {
            let entry = &self.messages[position];
            if entry.is_map_entry
                && self.message_of(&entry.fields[1]).is_some_and(|value| value.required_count > 0)
            {
                let entry = &mut self.messages[position];
                entry.fields[1].shape = Shape::Required(0);
                entry.required_count = 1;
            }
        }
    }

    pub(super) fn named(&self, name: &str) -> Option<&MessageType> {
        self.message_names.get(name).map(|position| &self.messages[*position])
    }

    pub(super) fn at(&self, indexes: &[u32]) -> Option<&MessageType> {
        let mut found: Option<&MessageType> = None;
        for &index in indexes {
            let siblings = found.map_or(&self.top_level, |parent| &parent.nested);
            found = Some(&self.messages[*siblings.get(index as usize)?]);
        }
        found
    }

    /// As [`Self::at`], for indexes that do not count map entries.
    pub(super) fn at_without_entries(&self, indexes: &[u32]) -> Option<&MessageType> {
        let mut found: Option<&MessageType> = None;
        for &index in indexes {
            let siblings = found.map_or(&self.top_level, |parent| &parent.nested_without_entries);
            found = Some(&self.messages[*siblings.get(index as usize)?]);
        }
        found
    }

    /// The messages that `indexes` can name if they count map entries, in a file whose maps were moved before the nested messages.
    pub(super) fn at_with_moved_entries(&self, indexes: &[u32]) -> Vec<&MessageType> {
        let Some((first, nested)) = indexes.split_at_checked(1) else { return Vec::new() };
        let mut found: Vec<_> = self.at(first).into_iter().collect();
        for &index in nested {
            let parents =
                found.iter().filter(|parent| parent.nested.ends_with(&parent.nested_without_entries));
            let children = parents.flat_map(|parent| {
                let (index, others) = (index as usize, &parent.nested_without_entries);
                let entries = parent.nested.len() - others.len();
                others.iter().take(index.saturating_add(1)).skip(index.saturating_sub(entries))
            });
            found = children.take(MAX_MOVED_READINGS).map(|position| &self.messages[*position]).collect();
        }
        found
    }

    /// The type of a field that is a message or a group.
    pub(super) fn message_of(&self, field: &Field) -> Option<&MessageType> {
        matches!(field.kind, Type::Message | Type::Group).then(|| &self.messages[field.target])
    }

    fn message(
        &self,
        descriptor: &MessageDescriptor,
        file: &FileDescriptor,
        features: &Features,
    ) -> MessageType {
        let mut fields = Vec::with_capacity(descriptor.fields().len() + descriptor.extensions().len());
        for one in descriptor.fields() {
            let mut field =
                self.field(one.field_descriptor_proto(), &one.kind(), one.json_name(), one.is_packed());
            if field.shape == Shape::Optional && !one.supports_presence() {
                field.shape = Shape::Implicit;
            }
            fields.push(field.with(features.of(one.full_name())));
        }
        for one in descriptor.extensions() {
            let field =
                self.field(one.field_descriptor_proto(), &one.kind(), one.json_name(), one.is_packed());
            let field = field.with(features.of(one.full_name()));
            fields.push(Field { name: field.json_name.clone(), oneof: None, ..field });
        }
        fields.sort_by_key(|field| field.number);
        let mut required_count = 0;
        for field in &mut fields {
            if let Shape::Required(position) = &mut field.shape {
                *position = required_count;
                required_count += 1;
            }
        }
        let mut field_names: Positions = fields.iter().map(|field| field.name.clone()).zip(0..).collect();
        field_names.extend(fields.iter().map(|field| field.json_name.clone()).zip(0..));
        // A descriptor's path alternates between a field of the descriptor and a position in that field.
        let indexes = descriptor.path().iter().skip(1).step_by(2).map(|index| index.unsigned_abs());
        MessageType {
            name: descriptor.full_name().to_owned(),
            is_map_entry: descriptor.is_map_entry() && fields.len() == 2,
            fields,
            field_names,
            required_count,
            well_known: WellKnown::of(descriptor.parent_file().name(), descriptor.name()),
            indexes: if descriptor.parent_file() == *file { indexes.collect() } else { Vec::new() },
            nested: descriptor.child_messages().map(|one| self.message_names[one.full_name()]).collect(),
            nested_without_entries: descriptor
                .child_messages()
                .filter(|one| !one.is_map_entry())
                .map(|one| self.message_names[one.full_name()])
                .collect(),
        }
    }

    fn field(
        &self,
        declared: &FieldDescriptorProto,
        resolved: &Kind,
        json_name: &str,
        is_packed: bool,
    ) -> Field {
        let is_group = declared.r#type() == Type::Group;
        let (kind, target) = match resolved {
            Kind::Message(one) => {
                (if is_group { Type::Group } else { Type::Message }, self.message_names[one.full_name()])
            }
            Kind::Enum(one) => (Type::Enum, self.enum_names[one.full_name()]),
            _ => (declared.r#type(), 0),
        };
        Field {
            number: declared.number().unsigned_abs(),
            kind,
            target,
            wire_type: if kind == Type::Group { WireType::StartGroup } else { resolved.wire_type() },
            shape: match declared.label() {
                Label::Optional => Shape::Optional,
                Label::Required => Shape::Required(0),
                Label::Repeated => Shape::Repeated {
                    // The library's value ignores the option in a file that was parsed from text.
                    is_packed: declared
                        .options
                        .as_ref()
                        .and_then(|options| options.packed)
                        .unwrap_or(is_packed),
                },
            },
            allows_invalid_utf8: false,
            oneof: declared.oneof_index,
            name: declared.name().to_owned(),
            json_name: json_name.to_owned(),
        }
    }
}

impl MessageType {
    #[inline]
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        // Most messages number their fields from 1 without gaps.
        match self.fields.get((number as usize).wrapping_sub(1)) {
            Some(field) if field.number == number => Some(field),
            _ => self.fields.get(self.fields.binary_search_by_key(&number, |field| field.number).ok()?),
        }
    }
}

impl Field {
    /// Applies the features of a field in an edition, which was linked as proto2.
    fn with(mut self, features: Option<FieldFeatures>) -> Self {
        let Some(features) = features else { return self };
        self.shape = match self.shape {
            Shape::Repeated { .. } => Shape::Repeated { is_packed: !features.is_expanded },
            _ if features.is_required => Shape::Required(0),
            _ if features.is_implicit => Shape::Implicit,
            other => other,
        };
        if features.is_delimited {
            (self.kind, self.wire_type) = (Type::Group, WireType::StartGroup);
        }
        self.allows_invalid_utf8 = features.allows_invalid_utf8;
        self
    }

    pub(super) fn is_repeated(&self) -> bool {
        matches!(self.shape, Shape::Repeated { .. })
    }

    /// Whether a record without this field is the same as one with its default value. An extension, whose name is in
    /// brackets, does not count, because the message does not declare it.
    pub(super) fn lacks_presence(&self) -> bool {
        (self.shape == Shape::Implicit || self.is_repeated()) && !self.name.starts_with('[')
    }

    /// Readers accept such a field both packed and unpacked, whatever it declares.
    pub(super) fn is_packable(&self) -> bool {
        self.is_repeated() && !matches!(self.wire_type, WireType::LengthDelimited | WireType::StartGroup)
    }
}

impl EnumType {
    fn new(descriptor: &EnumDescriptor) -> Self {
        let mut names = BTreeMap::new();
        let mut numbers = BTreeMap::new();
        for value in &descriptor.enum_descriptor_proto().value {
            names.entry(value.number()).or_insert_with(|| value.name().to_owned());
            numbers.insert(value.name().to_owned(), value.number());
        }
        Self { names, numbers, is_null: descriptor.parent_file().name() == "google/protobuf/struct.proto" }
    }
}
