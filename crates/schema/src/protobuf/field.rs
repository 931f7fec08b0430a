//! What the printer needs to know about a field or an extension. The library has unrelated types for them.

use prost::Message;
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};
use protox::prost_reflect::{
    DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Value,
};

use super::options::scalar;
use super::output::quote;

pub(super) enum Field {
    Member(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

impl Field {
    pub(super) fn proto(&self) -> &FieldDescriptorProto {
        match self {
            Self::Member(field) => field.field_descriptor_proto(),
            Self::Extension(field) => field.field_descriptor_proto(),
        }
    }

    pub(super) fn full_name(&self) -> &str {
        match self {
            Self::Member(field) => field.full_name(),
            Self::Extension(field) => field.full_name(),
        }
    }

    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Member(field) => field.kind(),
            Self::Extension(field) => field.kind(),
        }
    }

    pub(super) fn is_map(&self) -> bool {
        matches!(self, Self::Member(field) if field.is_map())
    }

    pub(super) fn options(&self) -> DynamicMessage {
        match self {
            Self::Member(field) => field.options(),
            Self::Extension(field) => field.options(),
        }
    }

    pub(super) fn oneof(&self) -> Option<OneofDescriptor> {
        match self {
            Self::Member(field) => real_oneof(field),
            Self::Extension(_) => None,
        }
    }

    /// The label with a space after it, if the field is written with one.
    pub(super) fn label(&self, proto3: bool) -> &'static str {
        match self.proto().label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.oneof().is_some() || (proto3 && !self.proto().proto3_optional()) => "",
            Label::Optional => "optional ",
        }
    }

    /// `default` and `json_name`, which are written like options.
    pub(super) fn pseudo_options(&self) -> Vec<String> {
        let proto = self.proto();
        let mut options = Vec::new();
        if let Some(text) = &proto.default_value {
            // Compilers spell numbers and bytes differently.
            let value = match self {
                Self::Member(field) => Value::default_value_for_field(field),
                Self::Extension(field) => Value::default_value_for_extension(field),
            };
            options.push(format!("default = {}", scalar(&value).as_ref().unwrap_or(text)));
        }
        if matches!(self, Self::Member(_)) && proto.json_name() != camel_case(proto.name(), false) {
            options.push(format!("json_name = {}", quote(proto.json_name())));
        }
        options
    }

    /// Whether writing this field as a group or a map declares exactly `message`, which is its type.
    pub(super) fn declares(&self, message: &MessageDescriptor, is_edition: bool) -> bool {
        let (proto, entry) = (self.proto(), message.descriptor_proto());
        if proto.r#type() == Type::Group {
            return true;
        }
        // In an edition, the key and the value have the features of the map.
        let inherits = |field: &FieldDescriptor| {
            let mut options = field.options();
            options.take_field_by_name("features") == self.options().take_field_by_name("features")
                && options.encoded_len() == 0
        };
        let is_plain = |field: FieldDescriptor| {
            let has_no_options = field.field_descriptor_proto().options.is_none();
            field.json_name() == field.name() && (if is_edition { inherits(&field) } else { has_no_options })
        };
        self.is_map()
            && message.name() == camel_case(proto.name(), true) + "Entry"
            && message.fields().all(is_plain)
            && entry.oneof_decl.is_empty()
    }
}

/// The field's oneof, unless that only marks it as `optional`.
pub(super) fn real_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// A scalar's keyword, or a qualified name with a leading dot.
pub(super) fn type_name(field: &FieldDescriptorProto) -> String {
    match field.r#type() {
        Type::Group => format!("group {}", field.type_name()),
        Type::Message | Type::Enum => field.type_name().to_owned(),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    }
}

fn camel_case(name: &str, mut upper: bool) -> String {
    let mut result = String::new();
    for character in name.chars() {
        if character != '_' {
            result.push(if upper { character.to_ascii_uppercase() } else { character });
        }
        upper = character == '_';
    }
    result
}
