//! Reads the declarations and comments of a `.proto` file from its descriptor.

use anyhow::Context;
use protox::prost_reflect::prost_types::field_descriptor_proto::Label;
use protox::prost_reflect::prost_types::source_code_info::Location;
use protox::prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, MessageOptions, ServiceDescriptorProto,
    SourceCodeInfo,
};

/// What a file declares, in its order; nested types under their full names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct File {
    pub(crate) package: String,
    pub(crate) doc: String,
    pub(crate) items: Vec<Item>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) kind: Kind,
    pub(crate) name: String,
    pub(crate) doc: String,
    pub(crate) lines: Vec<Line>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Service,
    Message,
    Enum,
}

/// A call, a field or a value.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) name: String,
    /// Of a field or value.
    pub(crate) number: i32,
    /// Of a field: as written, with `optional` or `repeated`. Of a call: request and answer.
    pub(crate) of: String,
    /// The `oneof` that it belongs to.
    pub(crate) oneof: Option<String>,
    pub(crate) doc: String,
}

/// Parses one file. Type names stay as they are written, so imports are not needed.
pub(crate) fn parse(text: &str) -> anyhow::Result<File> {
    let parsed = protox::file::File::from_source("file.proto", text)?;
    let file = parsed.file_descriptor_proto();
    let mut reader =
        Reader { info: file.source_code_info.as_ref().context("no source locations")?, items: Vec::new() };
    // The numbers in paths are the field numbers of google/protobuf/descriptor.proto.
    children(&[], 4, &file.message_type).for_each(|(path, message)| reader.message(&path, "", message));
    children(&[], 5, &file.enum_type)
        .for_each(|(path, enumeration)| reader.enumeration(&path, "", enumeration));
    children(&[], 6, &file.service).for_each(|(path, service)| reader.service(&path, service));
    reader.items.sort_by_key(|(line, _)| *line);
    let doc = reader.doc(&[12]);
    Ok(File {
        package: file.package().to_owned(),
        doc,
        items: reader.items.into_iter().map(|(_, item)| item).collect(),
    })
}

/// The elements of the repeated descriptor field `number`, each with the path of its source location.
fn children<'a, T>(
    parent: &'a [i32],
    number: i32,
    items: &'a [T],
) -> impl Iterator<Item = (Vec<i32>, &'a T)> {
    (0..).zip(items).map(move |(index, item)| ([parent, &[number, index]].concat(), item))
}

struct Reader<'a> {
    info: &'a SourceCodeInfo,
    /// Each with the line on which it starts.
    items: Vec<(i32, Item)>,
}

impl Reader<'_> {
    fn location(&self, path: &[i32]) -> Option<&Location> {
        self.info.location.iter().find(|location| location.path == path)
    }

    /// The comments before and after an element, as one line.
    fn doc(&self, path: &[i32]) -> String {
        let comments =
            self.location(path).into_iter().flat_map(|at| [at.leading_comments(), at.trailing_comments()]);
        comments.flat_map(str::lines).map(str::trim).collect::<Vec<_>>().join(" ")
    }

    fn add(&mut self, path: &[i32], kind: Kind, name: String, lines: Vec<Line>) {
        let line = self.location(path).map_or(0, |location| location.span[0]);
        self.items.push((line, Item { kind, name, doc: self.doc(path), lines }));
    }

    fn service(&mut self, path: &[i32], service: &ServiceDescriptorProto) {
        let stream = |streaming| if streaming { "stream " } else { "" };
        let lines = children(path, 2, &service.method).map(|(path, method)| {
            let request = [stream(method.client_streaming()), method.input_type()].concat();
            let of = format!("{request} -> {}{}", stream(method.server_streaming()), method.output_type());
            Line { name: method.name().to_owned(), of, doc: self.doc(&path), ..Line::default() }
        });
        self.add(path, Kind::Service, service.name().to_owned(), lines.collect());
    }

    fn enumeration(&mut self, path: &[i32], outer: &str, enumeration: &EnumDescriptorProto) {
        let lines = children(path, 2, &enumeration.value).map(|(path, value)| Line {
            name: value.name().to_owned(),
            number: value.number(),
            doc: self.doc(&path),
            ..Line::default()
        });
        self.add(path, Kind::Enum, [outer, enumeration.name()].concat(), lines.collect());
    }

    fn message(&mut self, path: &[i32], outer: &str, message: &DescriptorProto) {
        let name = [outer, message.name()].concat();
        let lines = children(path, 2, &message.field).map(|(path, field)| {
            // An `optional` field is the only member of a generated oneof.
            let index = field.oneof_index.filter(|_| !field.proto3_optional());
            let oneof = index.and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?));
            Line {
                name: field.name().to_owned(),
                number: field.number(),
                of: declared_type(message, field),
                oneof: oneof.map(|oneof| oneof.name().to_owned()),
                doc: self.doc(&path),
            }
        });
        self.add(path, Kind::Message, name.clone(), lines.collect());
        let outer = name + ".";
        for (path, nested) in
            children(path, 3, &message.nested_type).filter(|(_, nested)| !is_map_entry(nested))
        {
            self.message(&path, &outer, nested);
        }
        children(path, 4, &message.enum_type)
            .for_each(|(path, nested)| self.enumeration(&path, &outer, nested));
    }
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(MessageOptions::map_entry)
}

/// The type of a field of `message`, in proto syntax.
fn declared_type(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let name = |field: &FieldDescriptorProto| match &field.type_name {
        Some(name) => name.clone(),
        None => field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    };
    match message.nested_type.iter().find(|nested| is_map_entry(nested) && nested.name() == field.type_name())
    {
        Some(entry) => format!("map<{}, {}>", name(&entry.field[0]), name(&entry.field[1])),
        None if field.label() == Label::Repeated => format!("repeated {}", name(field)),
        None if field.proto3_optional() => format!("optional {}", name(field)),
        None => name(field),
    }
}
