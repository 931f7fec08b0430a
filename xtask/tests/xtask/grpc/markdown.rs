//! Renders services, messages and enums with their comments.

use protox::prost_reflect::{
    EnumValueDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor,
    ServiceDescriptor,
};

/// A name without its package.
pub(super) fn short(name: &str) -> &str {
    name.strip_prefix("tidemill.v1.").unwrap_or(name)
}

/// Keeps Markdown from interpreting a comment, apart from its code spans.
fn escape(text: &str) -> String {
    let (mut escaped, mut in_code, mut in_word) = (String::new(), false, false);
    for character in text.chars() {
        in_code ^= character == '`';
        let is_markup = "*<[\\".contains(character) || (character == '_' && !in_word);
        if character == '|' || (is_markup && !in_code) {
            escaped.push('\\');
        }
        escaped.push(character);
        in_word = character.is_alphanumeric();
    }
    escaped
}

/// The comment of the declaration at `path`, on one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let comments =
        locations.filter(|at| at.path == path).flat_map(|at| [at.leading_comments(), at.trailing_comments()]);
    escape(&comments.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" "))
}

fn link(full_name: &str) -> String {
    let name = short(full_name);
    format!("[{name}](#{})", name.to_lowercase().replace('.', ""))
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(entry) if entry.is_map_entry() => {
            let (key, value) = (entry.map_entry_key_field(), entry.map_entry_value_field());
            format!("map of {} to {}", type_name(&key.kind()), type_name(&value.kind()))
        }
        Kind::Message(message) => link(message.full_name()),
        Kind::Enum(values) => link(values.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn field_row(field: &FieldDescriptor) -> String {
    let label = match field.containing_oneof() {
        Some(_) if field.field_descriptor_proto().proto3_optional() => "optional ".to_owned(),
        Some(oneof) => format!("oneof `{}`: ", oneof.name()),
        None if field.is_list() => "repeated ".to_owned(),
        None => String::new(),
    };
    let (kind, about) = (type_name(&field.kind()), comment(&field.parent_file(), field.path()));
    format!("| `{}` | {label}{kind} | {about} |\n", field.name())
}

fn value_row(value: &EnumValueDescriptor) -> String {
    let mut about = comment(&value.parent_file(), value.path());
    if about.is_empty() && value.name().ends_with("_UNSPECIFIED") {
        about = "Not set.".to_owned();
    }
    format!("| `{}` | {about} |\n", value.name())
}

fn section(heading: &str, about: &str, body: &str) -> String {
    let gap = if about.is_empty() { "" } else { "\n\n" };
    format!("\n### {heading}\n\n{about}{gap}{body}")
}

/// The section of a message or an enum. Scalars have none.
pub(super) fn definition(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => {
            let rows: String = message.fields().map(|field| field_row(&field)).collect();
            let body = if rows.is_empty() {
                "It has no fields.\n".to_owned()
            } else {
                format!("| Field | Type | Description |\n| --- | --- | --- |\n{rows}")
            };
            section(short(message.full_name()), &comment(&message.parent_file(), message.path()), &body)
        }
        Kind::Enum(values) => {
            let rows: String = values.values().map(|value| value_row(&value)).collect();
            let body = format!("| Value | Description |\n| --- | --- |\n{rows}");
            section(short(values.full_name()), &comment(&values.parent_file(), values.path()), &body)
        }
        _ => String::new(),
    }
}

fn method_row(method: &MethodDescriptor) -> String {
    let side = |is_stream: bool, message: &MessageDescriptor| {
        format!("{}{}", if is_stream { "stream of " } else { "" }, link(message.full_name()))
    };
    let request = side(method.is_client_streaming(), &method.input());
    let response = side(method.is_server_streaming(), &method.output());
    let about = comment(&method.parent_file(), method.path());
    format!("| `{}` | {request} → {response} | {about} |\n", short(method.full_name()))
}

pub(super) fn methods(methods: &[MethodDescriptor]) -> String {
    let rows: String = methods.iter().map(method_row).collect();
    format!("| Method | Request and response | Description |\n| --- | --- | --- |\n{rows}")
}

pub(super) fn service(service: &ServiceDescriptor, shown: &[MethodDescriptor]) -> String {
    let about = comment(&service.parent_file(), service.path());
    section(&format!("{} service", service.name()), &about, &methods(shown))
}

#[test]
fn markup_is_escaped_outside_of_code_spans() {
    assert_eq!(escape("a.*.b <c> __d e_f `g*|h`"), r"a.\*.b \<c> \_\_d e_f `g*\|h`");
}
