//! Prints a linked file as `.proto` text or in its canonical form.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_types::{FileDescriptorProto, field_descriptor_proto::Type};
use protox::prost_reflect::{
    DynamicMessage, EnumDescriptor, FileDescriptor, MessageDescriptor, ServiceDescriptor,
};

use super::built_in::is_built_in;
use super::editions::{Edition, Features, remove_source_features};
use super::field::{Field, type_name};
use super::link::Linked;
use super::options;
use super::output::{Output, Written, quote};
use super::range_options::{RangeOptions, range_options};
use crate::SchemaError;
use crate::limits::{MAX_SCHEMA_BYTES, MAX_TOTAL_BYTES};

const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Compiles to the same descriptor.
    Source,
    /// Sorts what clients reorder, and writes map entries and groups as messages. It need not compile.
    ///
    /// Messages keep their order, because records name them by index. So do enum values, because the first is the
    /// default.
    Canonical,
}

pub(super) fn print(linked: &Linked, style: Style) -> Result<String, SchemaError> {
    let Linked { file, header, edition, features, .. } = linked;
    let mut printer = Printer {
        edition: edition.as_ref(),
        features,
        out: Output::new(if style == Style::Source { MAX_SCHEMA_BYTES } else { MAX_TOTAL_BYTES }),
        style,
        proto3: header.syntax() == "proto3",
        range_options: range_options(file)?,
        entries_first: false,
    };
    printer.header(file, header)?;
    printer.declarations(file)?;
    Ok(printer.out.finish())
}

/// The canonical form with the imported declarations, in the order of their names, in place of the imports.
pub(super) fn resolved(linked: &Linked, entries_first: bool) -> Result<String, SchemaError> {
    let Linked { file, header, edition, features, .. } = linked;
    let mut printer = Printer {
        edition: edition.as_ref(),
        features,
        out: Output::new(2 * MAX_TOTAL_BYTES),
        style: Style::Canonical,
        proto3: header.syntax() == "proto3",
        range_options: range_options(file)?,
        entries_first,
    };
    printer.header(file, &FileDescriptorProto::default())?;
    printer.declarations(file)?;
    // No record names an imported message by its index.
    (printer.entries_first, printer.range_options, printer.edition) = (true, RangeOptions::new(), None);
    let imports: Vec<_> =
        file.parent_pool().files().filter(|one| one != file && !is_built_in(one.name())).collect();
    let is_proto3 = |file: FileDescriptor| file.file_descriptor_proto().syntax() == "proto3";
    let messages = imports.iter().flat_map(FileDescriptor::messages);
    for message in printer.ordered(messages, |one| one.full_name().to_owned()) {
        printer.proto3 = is_proto3(message.parent_file());
        printer.message(&format!("imported {}", message.full_name()), &message)?;
    }
    for item in
        printer.ordered(imports.iter().flat_map(FileDescriptor::enums), |one| one.full_name().to_owned())
    {
        printer.out.put(&format!("imported {}\n", item.full_name()))?;
        printer.enums([item].into_iter())?;
    }
    let extensions = imports.iter().flat_map(FileDescriptor::extensions);
    printer.scope(Vec::new(), Vec::new(), extensions.map(Field::Extension).collect())?;
    // An imported field inherits features from its file, whose options are not printed.
    for (name, resolved) in features.fields() {
        printer.out.put(&format!("{name} {resolved:?}\n"))?;
    }
    Ok(printer.out.finish())
}

struct Printer<'a> {
    edition: Option<&'a Edition>,
    features: &'a Features,
    out: Output,
    style: Style,
    proto3: bool,
    range_options: RangeOptions,
    /// Whether map entries precede the other nested messages, in the order of their names.
    entries_first: bool,
}

/// The groups and map entries of a scope that are not printed yet, by the name of the field that declares each.
type Inline = BTreeMap<String, MessageDescriptor>;

impl Printer<'_> {
    fn ordered<T, K: Ord>(&self, items: impl IntoIterator<Item = T>, key: impl FnMut(&T) -> K) -> Vec<T> {
        let mut items: Vec<_> = items.into_iter().collect();
        if self.style == Style::Canonical {
            items.sort_by_key(key);
        }
        items
    }

    fn shown(&self, mut options: DynamicMessage) -> Result<DynamicMessage, SchemaError> {
        self.features.check_options(&options)?;
        if self.style == Style::Canonical {
            remove_source_features(&mut options);
        }
        Ok(options)
    }

    fn option_statements(&mut self, options: DynamicMessage) -> Written {
        let shown = self.shown(options)?;
        options::statements(&mut self.out, &shown)
    }

    fn option_list(&mut self, leading: &[String], options: DynamicMessage) -> Written {
        let shown = self.shown(options)?;
        options::list(&mut self.out, leading, &shown)
    }

    fn visibility(&self, path: &[i32]) -> &'static str {
        self.edition.map_or("", |edition| edition.visibility_keyword(path))
    }

    fn header(&mut self, file: &FileDescriptor, header: &FileDescriptorProto) -> Written {
        self.out.put(&match self.edition {
            Some(edition) => format!("edition = \"{}\";\n", edition.name),
            None => format!("syntax = \"proto{}\";\n", if self.proto3 { 3 } else { 2 }),
        })?;
        if !file.package_name().is_empty() {
            self.out.put(&format!("package {};\n", file.package_name()))?;
        }
        let option_imports = self.edition.map(|edition| edition.option_imports(header));
        let option_imports: BTreeSet<_> = option_imports.into_iter().flatten().collect();
        for (index, name) in self.ordered((0..).zip(&header.dependency), |(_, name)| *name) {
            let public = if header.public_dependency.contains(&index) { "public " } else { "" };
            let weak = if header.weak_dependency.contains(&index) { "weak " } else { "" };
            let option = if option_imports.contains(name) { "option " } else { "" };
            self.out.put(&format!("import {public}{weak}{option}{};\n", quote(name)))?;
        }
        self.option_statements(file.options())
    }

    fn declarations(&mut self, file: &FileDescriptor) -> Written {
        self.scope(file.messages().collect(), Vec::new(), file.extensions().map(Field::Extension).collect())?;
        self.enums(file.enums())?;
        for service in self.ordered(file.services(), |service| service.name().to_owned()) {
            self.service(&service)?;
        }
        Ok(())
    }

    /// Prints messages, fields and extensions. A map or group also declares a message, so they are interleaved in a
    /// way that keeps the order of the messages.
    fn scope(
        &mut self,
        messages: Vec<MessageDescriptor>,
        fields: Vec<Field>,
        extensions: Vec<Field>,
    ) -> Written {
        let mut queues = [fields, extensions].map(|fields| {
            VecDeque::from(
                self.ordered(fields, |field| (field.proto().extendee.clone(), field.proto().number)),
            )
        });
        let mut inline = Inline::new();
        let mut owners = BTreeMap::new();
        if self.style == Style::Source {
            let indexes: BTreeMap<_, _> =
                messages.iter().map(MessageDescriptor::full_name).zip(0..).collect();
            for (queue, fields) in queues.iter().enumerate() {
                let mut next = 0;
                for field in fields {
                    let proto = field.proto();
                    if let Some(&index) = indexes.get(proto.type_name().trim_start_matches('.'))
                        && index >= next
                        && !owners.contains_key(&index)
                        && field.declares(&messages[index], self.edition.is_some())
                    {
                        next = index + 1;
                        owners.insert(index, (queue, proto.name().to_owned()));
                        inline.insert(proto.name().to_owned(), messages[index].clone());
                    }
                }
            }
        }
        let mut oneofs = BTreeSet::new();
        for (index, message) in messages.into_iter().enumerate() {
            if let Some((queue, owner)) = owners.get(&index) {
                while inline.contains_key(owner)
                    && let Some(field) = queues[*queue].pop_front()
                {
                    self.statement(&field, &mut inline, &mut oneofs)?;
                }
            } else {
                let heading = format!("{}message {}", self.visibility(message.path()), message.name());
                self.message(&heading, &message)?;
            }
        }
        queues.iter().flatten().try_for_each(|field| self.statement(field, &mut inline, &mut oneofs))
    }

    /// Prints a field with the block around it. `oneofs` holds those that are already printed.
    fn statement(&mut self, field: &Field, inline: &mut Inline, oneofs: &mut BTreeSet<String>) -> Written {
        if let Field::Extension(_) = field {
            self.out.open(&format!("extend {}", field.proto().extendee()))?;
            self.field(field, inline)?;
            return self.out.close();
        }
        let Some(oneof) = field.oneof() else { return self.field(field, inline) };
        if !oneofs.insert(oneof.name().to_owned()) {
            return Ok(());
        }
        self.out.open(&format!("oneof {}", oneof.name()))?;
        self.option_statements(oneof.options())?;
        for member in self.ordered(oneof.fields().map(Field::Member), |member| member.proto().number) {
            self.field(&member, inline)?;
        }
        self.out.close()
    }

    fn field(&mut self, field: &Field, inline: &mut Inline) -> Written {
        let proto = field.proto();
        let label = field.label(self.proto3 || self.edition.is_some());
        let (start, group) = match inline.remove(proto.name()) {
            Some(group) if proto.r#type() == Type::Group => {
                (format!("{label}group {}", group.name()), Some(group))
            }
            Some(entry) => {
                let types: Vec<_> = entry.descriptor_proto().field.iter().map(type_name).collect();
                (format!("map<{}> {}", types.join(", "), proto.name()), None)
            }
            None => (format!("{label}{} {}", type_name(proto), proto.name()), None),
        };
        self.out.put(&format!("{start} = {}", proto.number()))?;
        self.option_list(&field.pseudo_options(), field.options())?;
        match group {
            Some(group) => self.message("", &group),
            None => self.out.put(";\n"),
        }
    }

    fn message(&mut self, heading: &str, message: &MessageDescriptor) -> Written {
        let proto = message.descriptor_proto();
        self.out.open(heading)?;
        self.option_statements(message.options())?;
        let declared = proto.field.iter().filter_map(|field| message.get_field_by_name(field.name()));
        let mut nested: Vec<_> = message.child_messages().collect();
        if self.entries_first {
            nested
                .sort_by_key(|one| (!one.is_map_entry(), one.is_map_entry().then(|| one.name().to_owned())));
        }
        self.scope(
            nested,
            declared.map(Field::Member).collect(),
            message.child_extensions().map(Field::Extension).collect(),
        )?;
        self.enums(message.child_enums())?;
        let message_set =
            proto.options.as_ref().is_some_and(prost_types::MessageOptions::message_set_wire_format);
        let max = if message_set { i32::MAX - 1 } else { MAX_FIELD_NUMBER };
        for (index, numbers) in
            self.ordered(proto.extension_range.iter().enumerate(), |(_, range)| range.start)
        {
            self.out.put(&format!("extensions {}", range(numbers.start(), numbers.end() - 1, max)))?;
            if let Some(found) = self.range_options.get(&(message.full_name().to_owned(), index)).cloned() {
                self.option_list(&[], found)?;
            }
            self.out.put(";\n")?;
        }
        let ranges = proto.reserved_range.iter().map(|range| (range.start(), range.end() - 1));
        self.reserved(ranges.collect(), max, &proto.reserved_name)?;
        self.out.close()
    }

    fn enums(&mut self, enums: impl Iterator<Item = EnumDescriptor>) -> Written {
        for item in self.ordered(enums, |item| item.name().to_owned()) {
            let proto = item.enum_descriptor_proto();
            let heading = format!("{}enum {}", self.visibility(item.path()), item.name());
            self.out.open(&heading)?;
            self.option_statements(item.options())?;
            for value in proto.value.iter().filter_map(|value| item.get_value_by_name(value.name())) {
                self.out.put(&format!("{} = {}", value.name(), value.number()))?;
                self.option_list(&[], value.options())?;
                self.out.put(";\n")?;
            }
            let ranges = proto.reserved_range.iter().map(|range| (range.start(), range.end()));
            self.reserved(ranges.collect(), i32::MAX, &proto.reserved_name)?;
            self.out.close()?;
        }
        Ok(())
    }

    fn reserved(&mut self, ranges: Vec<(i32, i32)>, max: i32, names: &[String]) -> Written {
        let ranges =
            self.ordered(ranges, |range| *range).into_iter().map(|(first, last)| range(first, last, max));
        // The canonical form has quotes, so it differs from that of the text if a name is no identifier.
        let is_bare = self.edition.is_some() && self.style == Style::Source;
        let names = self.ordered(names, |name| *name).into_iter();
        let names = names.map(|name| if is_bare { name.clone() } else { quote(name) });
        ranges.chain(names).try_for_each(|item| self.out.put(&format!("reserved {item};\n")))
    }

    fn service(&mut self, service: &ServiceDescriptor) -> Written {
        let stream = |streaming| if streaming { "stream " } else { "" };
        self.out.open(&format!("service {}", service.name()))?;
        self.option_statements(service.options())?;
        for method in service.methods() {
            let proto = method.method_descriptor_proto();
            let input = format!("{}{}", stream(proto.client_streaming()), proto.input_type());
            let output = format!("{}{}", stream(proto.server_streaming()), proto.output_type());
            let heading = format!("rpc {}({input}) returns ({output})", proto.name());
            if proto.options.is_none() && self.style == Style::Source {
                self.out.put(&format!("{heading};\n"))?;
            } else {
                self.out.open(&heading)?;
                self.option_statements(method.options())?;
                self.out.close()?;
            }
        }
        self.out.close()
    }
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
