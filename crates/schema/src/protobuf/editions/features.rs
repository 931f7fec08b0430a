//! Resolves the features that decide how a field is encoded, and refuses those that `protoc` refuses.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use protox::prost_reflect::{DynamicMessage, EnumDescriptor, FileDescriptor, Kind, Value};

use crate::SchemaError;
use crate::protobuf::field::Field;
use crate::protobuf::validate::require;

const PRESENCE: &str = "field_presence";
const ENUM_TYPE: &str = "enum_type";
const REPEATED_ENCODING: &str = "repeated_field_encoding";
const UTF8: &str = "utf8_validation";
const MESSAGE_ENCODING: &str = "message_encoding";
const JSON_FORMAT: &str = "json_format";
const NAMING_STYLE: &str = "enforce_naming_style";
const DEFAULT_VISIBILITY: &str = "default_symbol_visibility";

/// The features that each kind of declaration can set. A field or an enum therefore inherits only from its file.
const ON_FILE: &[&str] = &[
    PRESENCE,
    ENUM_TYPE,
    REPEATED_ENCODING,
    UTF8,
    MESSAGE_ENCODING,
    JSON_FORMAT,
    NAMING_STYLE,
    DEFAULT_VISIBILITY,
];
const ON_MESSAGE: &[&str] = &[JSON_FORMAT, NAMING_STYLE];
const ON_ONEOF: &[&str] = &[NAMING_STYLE];
const ON_ENUM: &[&str] = &[ENUM_TYPE, JSON_FORMAT, NAMING_STYLE];
const ON_FIELD: &[&str] = &[PRESENCE, REPEATED_ENCODING, UTF8, MESSAGE_ENCODING, NAMING_STYLE];

/// The memory of an entry in a tree, without its name.
const ENTRY_BYTES: usize = 64;

/// How a field differs from the defaults, which both editions share.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FieldFeatures {
    /// A default value is the same as none.
    pub(crate) is_implicit: bool,
    pub(crate) is_required: bool,
    /// Its numbers are not packed.
    pub(crate) is_expanded: bool,
    /// Its messages are encoded as groups.
    pub(crate) is_delimited: bool,
    pub(crate) allows_invalid_utf8: bool,
}

/// The declarations of a schema and its imports that are in a file of an edition, by their full names.
#[derive(Default)]
pub(crate) struct Features {
    fields: BTreeMap<String, FieldFeatures>,
    open_enums: BTreeSet<String>,
}

impl Features {
    /// The features of a field or an extension, unless it is in a proto2 or proto3 file.
    pub(crate) fn of(&self, full_name: &str) -> Option<FieldFeatures> {
        self.fields.get(full_name).copied()
    }

    pub(crate) fn fields(&self) -> &BTreeMap<String, FieldFeatures> {
        &self.fields
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.fields.keys().chain(&self.open_enums).map(|name| ENTRY_BYTES + name.len()).sum()
    }

    /// Adds a file of an edition, after its imports.
    pub(crate) fn add(&mut self, file: &FileDescriptor) -> Result<(), SchemaError> {
        let pool = file.parent_pool();
        let inherited = Settings::read("option features", &file.options(), ON_FILE)?;
        require(
            inherited.get(PRESENCE) != Some("LEGACY_REQUIRED"),
            "option features",
            "only a field can be LEGACY_REQUIRED",
        )?;
        for item in pool.all_enums().filter(|one| one.parent_file() == *file) {
            self.add_enum(&item, &inherited)?;
        }
        for message in pool.all_messages().filter(|one| one.parent_file() == *file) {
            Settings::read(message.full_name(), &message.options(), ON_MESSAGE)?;
            for oneof in message.oneofs() {
                Settings::read(oneof.full_name(), &oneof.options(), ON_ONEOF)?;
            }
            for field in message.fields() {
                self.add_field(&Field::Member(field), &inherited)?;
            }
        }
        let mut extensions = pool.all_extensions().filter(|one| one.parent_file() == *file);
        extensions.try_for_each(|field| self.add_field(&Field::Extension(field), &inherited))
    }

    fn add_enum(&mut self, item: &EnumDescriptor, inherited: &Settings) -> Result<(), SchemaError> {
        let own = Settings::read(item.full_name(), &item.options(), ON_ENUM)?;
        if own.get(ENUM_TYPE).or(inherited.get(ENUM_TYPE)) == Some("CLOSED") {
            return Ok(());
        }
        self.open_enums.insert(item.full_name().to_owned());
        require(
            item.enum_descriptor_proto().value.first().is_some_and(|value| value.number() == 0),
            item.full_name(),
            "the first value of an open enum must be 0",
        )
    }

    fn add_field(&mut self, field: &Field, inherited: &Settings) -> Result<(), SchemaError> {
        let (name, proto, kind) = (field.full_name(), field.proto(), field.kind());
        let own = Settings::read(name, &field.options(), ON_FIELD)?;
        let is = |feature: &str, value: &str| own.get(feature).or(inherited.get(feature)) == Some(value);
        require(
            proto.label() != Label::Required && proto.r#type() != Type::Group && !proto.proto3_optional(),
            name,
            "an edition has features in place of `required`, `optional` and groups",
        )?;
        require(
            proto.options.as_ref().is_none_or(|options| options.packed.is_none()),
            name,
            "an edition has `features.repeated_field_encoding` in place of `packed`",
        )?;
        let mut features =
            FieldFeatures { allows_invalid_utf8: is(UTF8, "NONE"), ..FieldFeatures::default() };
        // The key and the value of a map have copies of its features, and no other one applies to them.
        if !matches!(field, Field::Member(member) if member.parent_message().is_map_entry()) {
            own.check_type(field)?;
            let is_message = kind.as_message().is_some();
            features.is_implicit = chooses_presence(field) && !is_message && is(PRESENCE, "IMPLICIT");
            features.is_required = is(PRESENCE, "LEGACY_REQUIRED");
            features.is_expanded = is(REPEATED_ENCODING, "EXPANDED");
            features.is_delimited = is_message && !field.is_map() && is(MESSAGE_ENCODING, "DELIMITED");
        }
        let has_own_default =
            proto.default_value.is_some() || kind.as_enum().is_some_and(|item| !self.is_open(item));
        require(
            !(features.is_implicit && has_own_default),
            name,
            "a field with a default or a closed enum needs `features.field_presence = EXPLICIT`",
        )?;
        self.fields.insert(name.to_owned(), features);
        Ok(())
    }

    fn is_open(&self, item: &EnumDescriptor) -> bool {
        self.open_enums.contains(item.full_name())
            || item.parent_file().file_descriptor_proto().syntax() == "proto3"
    }

    /// Refuses a custom option that sets a delimited field. The linker would encode it with a length.
    pub(crate) fn check_options(&self, options: &DynamicMessage) -> Result<(), SchemaError> {
        let fields = options.fields().map(|(field, value)| (Field::Member(field), value));
        let extensions = options.extensions().map(|(field, value)| (Field::Extension(field), value));
        for (field, value) in fields.chain(extensions) {
            require(
                self.of(field.full_name()).is_none_or(|features| !features.is_delimited),
                field.full_name(),
                "an option cannot set a DELIMITED field; declare it as LENGTH_PREFIXED",
            )?;
            self.check_option_value(value)?;
        }
        Ok(())
    }

    fn check_option_value(&self, value: &Value) -> Result<(), SchemaError> {
        match value {
            Value::Message(message) => self.check_options(message),
            Value::List(values) => values.iter().try_for_each(|value| self.check_option_value(value)),
            Value::Map(values) => values.values().try_for_each(|value| self.check_option_value(value)),
            _ => Ok(()),
        }
    }
}

/// Removes the features that only `protoc` evaluates. It leaves them out of the descriptor that a serializer registers.
pub(crate) fn remove_source_features(options: &mut DynamicMessage) {
    if options.has_field_by_name("features")
        && let Some(Value::Message(features)) = options.get_field_by_name_mut("features")
    {
        let removed = [NAMING_STYLE, DEFAULT_VISIBILITY].map(|name| features.take_field_by_name(name));
        if removed.iter().any(Option::is_some) && features.encoded_len() == 0 {
            options.clear_field_by_name("features");
        }
    }
}

fn chooses_presence(field: &Field) -> bool {
    let proto = field.proto();
    matches!(field, Field::Member(_)) && proto.label() != Label::Repeated && proto.oneof_index.is_none()
}

/// The features that one declaration sets, with the names of their values.
struct Settings(BTreeMap<String, String>);

impl Settings {
    fn read(name: &str, options: &DynamicMessage, allowed: &[&str]) -> Result<Self, SchemaError> {
        let mut settings = BTreeMap::new();
        let features = options.get_field_by_name("features");
        let set =
            features.as_deref().and_then(Value::as_message).into_iter().flat_map(DynamicMessage::fields);
        for (feature, value) in set {
            let (kind, feature) = (feature.kind(), feature.name());
            require(allowed.contains(&feature), name, &format!("`features.{feature}` cannot be set here"))?;
            let named =
                kind.as_enum().zip(value.as_enum_number()).and_then(|(all, number)| all.get_value(number));
            let Some(named) = named else {
                return Err(SchemaError::invalid(format!(
                    "`{name}`: `features.{feature}` has an unknown value"
                )));
            };
            settings.insert(feature.to_owned(), named.name().to_owned());
        }
        Ok(Self(settings))
    }

    fn get(&self, feature: &str) -> Option<&str> {
        self.0.get(feature).map(String::as_str)
    }

    /// Checks that a field's own features apply to its type.
    fn check_type(&self, field: &Field) -> Result<(), SchemaError> {
        let kind = field.kind();
        let is_message = kind.as_message().is_some();
        let is_number = !is_message && !matches!(kind, Kind::String | Kind::Bytes);
        let is_repeated = field.proto().label() == Label::Repeated;
        let rules = [
            (
                PRESENCE,
                chooses_presence(field) && !(is_message && self.get(PRESENCE) == Some("IMPLICIT")),
                "a single field that is neither in a oneof nor an extension, and a message cannot be IMPLICIT",
            ),
            (
                REPEATED_ENCODING,
                is_repeated && (is_number || self.get(REPEATED_ENCODING) != Some("PACKED")),
                "a repeated field, and only numbers can be PACKED",
            ),
            (UTF8, kind == Kind::String || field.is_map(), "a string or a map"),
            (MESSAGE_ENCODING, is_message && !field.is_map(), "a message that is not a map"),
        ];
        match rules.into_iter().find(|(feature, applies, _)| !applies && self.get(feature).is_some()) {
            Some((feature, _, needed)) => Err(SchemaError::invalid(format!(
                "`{}`: `features.{feature}` needs {needed}",
                field.full_name()
            ))),
            None => Ok(()),
        }
    }
}
