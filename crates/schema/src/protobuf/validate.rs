//! The rules and limits that the linker relies on but does not check.

use std::collections::BTreeSet;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::MAX_NAME_BYTES;
use super::scan::is_word;
use super::source::Source;
use crate::SchemaError;
use crate::limits::MAX_DEPTH;

/// The declarations in a schema and its references. Each takes about two kilobytes when it is linked.
const MAX_DECLARATIONS: usize = 20_000;

/// The ranges in one message or enum. The linker compares each field with all of them.
const MAX_RANGES: usize = 1000;

/// The extensions in a schema and its references. The linker searches them for each option value.
const MAX_EXTENSIONS: usize = 1000;

/// Whether a declaration has options that are still text. The option types share no trait.
macro_rules! uninterpreted {
    ($declaration:expr) => {
        $declaration.options.as_ref().is_some_and(|options| !options.uninterpreted_option.is_empty())
    };
}

/// Checks the files of one schema.
#[derive(Default)]
pub(super) struct Validator {
    declarations: usize,
    /// The extended messages and their numbers. Names are not resolved yet, so only their last part counts.
    extensions: BTreeSet<(String, i32)>,
    /// Whether the current file has uninterpreted options.
    uninterpreted: bool,
}

impl Validator {
    pub(super) fn file(&mut self, source: &Source) -> Result<(), SchemaError> {
        let file = &source.file;
        imports(file)?;
        self.uninterpreted = uninterpreted!(file);
        let mut scope = String::new();
        if !file.package().is_empty() {
            for part in file.package().split('.') {
                scope = self.declare(&scope, part, false)?;
            }
        }
        file.message_type.iter().try_for_each(|message| self.message(&scope, message, 1))?;
        file.enum_type.iter().try_for_each(|item| self.enumeration(&scope, item))?;
        file.extension.iter().try_for_each(|field| self.extension(&scope, field))?;
        for service in &file.service {
            let name = self.declare(&scope, service.name(), uninterpreted!(service))?;
            for method in &service.method {
                self.declare(&name, method.name(), uninterpreted!(method))?;
            }
        }
        // The linker would parse their text, which nothing has scanned.
        if self.uninterpreted && source.encoded.is_some() {
            return Err(SchemaError::invalid(
                "the descriptor has uninterpreted options; compile it, or send it as text",
            ));
        }
        Ok(())
    }

    /// Counts a declaration, and returns its qualified name.
    fn declare(&mut self, scope: &str, name: &str, uninterpreted: bool) -> Result<String, SchemaError> {
        self.uninterpreted |= uninterpreted;
        self.declarations += 1;
        if self.declarations > MAX_DECLARATIONS {
            return Err(SchemaError::limit(format!(
                "the schema and its references have more than {MAX_DECLARATIONS} declarations"
            )));
        }
        let qualified = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
        if qualified.len() > MAX_NAME_BYTES {
            return Err(SchemaError::limit(format!(
                "a name may have at most {MAX_NAME_BYTES} bytes: `{qualified}`"
            )));
        }
        let valid = name.starts_with(|first: char| !first.is_ascii_digit()) && name.chars().all(is_word);
        require(
            valid,
            &qualified,
            "a name consists of letters, digits and underscores, and does not start with a digit",
        )?;
        Ok(qualified)
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto, depth: usize) -> Result<(), SchemaError> {
        if depth > MAX_DEPTH {
            return Err(SchemaError::limit(format!(
                "the schema is nested more than {MAX_DEPTH} levels deep"
            )));
        }
        let name = self.declare(scope, message.name(), uninterpreted!(message))?;
        require(
            scope != "google.protobuf" || !name.ends_with("Options"),
            &name,
            "the built-in option types cannot be redefined",
        )?;
        map_entry(&name, message)?;
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end()));
        let extensible = message.extension_range.iter().map(|range| (range.start(), range.end()));
        self.ranges(
            &name,
            reserved.chain(extensible).map(|(start, end)| (start.into(), i64::from(end) - 1)).collect(),
        )?;
        self.uninterpreted |= message.extension_range.iter().any(|range| uninterpreted!(range));
        reserved_names(&name, &message.reserved_name, message.field.iter().map(FieldDescriptorProto::name))?;
        for oneof in &message.oneof_decl {
            self.declare(&name, oneof.name(), uninterpreted!(oneof))?;
        }
        for field in &message.field {
            let name = self.field(&name, field)?;
            require(field.extendee.is_none(), &name, "only an extension has an extendee")?;
        }
        message.extension.iter().try_for_each(|field| self.extension(&name, field))?;
        message.enum_type.iter().try_for_each(|item| self.enumeration(&name, item))?;
        message.nested_type.iter().try_for_each(|nested| self.message(&name, nested, depth + 1))
    }

    fn field(&mut self, scope: &str, field: &FieldDescriptorProto) -> Result<String, SchemaError> {
        let name = self.declare(scope, field.name(), uninterpreted!(field))?;
        let typed =
            field.r#type.map_or(!field.type_name().is_empty(), |number| Type::try_from(number).is_ok());
        require(typed, &name, "the type is missing or unknown")?;
        let single = field.label() != Label::Repeated;
        require(single || field.default_value.is_none(), &name, "a repeated field cannot have a default")?;
        require(
            field.label() == Label::Optional || field.oneof_index.is_none(),
            &name,
            "a member of a oneof cannot be repeated or required",
        )?;
        if field.r#type() == Type::Bytes {
            let default = field.default_value().replace(r"\\", "_");
            let overflows = default
                .as_bytes()
                .windows(4)
                .any(|text| matches!(text, [b'\\', b'4'..=b'7', b'0'..=b'7', b'0'..=b'7']));
            require(default.is_ascii() && !overflows, &name, "the default must be ASCII with C escapes")?;
        }
        Ok(name)
    }

    fn extension(&mut self, scope: &str, field: &FieldDescriptorProto) -> Result<(), SchemaError> {
        let name = self.field(scope, field)?;
        if self.extensions.len() == MAX_EXTENSIONS {
            return Err(SchemaError::limit(format!(
                "the schema and its references have more than {MAX_EXTENSIONS} extensions"
            )));
        }
        let extendee = field.extendee().rsplit('.').next().unwrap_or_default();
        let unused = self.extensions.insert((extendee.to_owned(), field.number()));
        require(
            unused,
            &name,
            &format!("another extension of `{extendee}` has the number {}", field.number()),
        )
    }

    fn enumeration(&mut self, scope: &str, item: &EnumDescriptorProto) -> Result<(), SchemaError> {
        let name = self.declare(scope, item.name(), uninterpreted!(item))?;
        for value in &item.value {
            self.declare(&name, value.name(), uninterpreted!(value))?;
        }
        reserved_names(
            &name,
            &item.reserved_name,
            item.value.iter().map(prost_types::EnumValueDescriptorProto::name),
        )?;
        self.ranges(
            &name,
            item.reserved_range.iter().map(|range| (range.start().into(), range.end().into())).collect(),
        )
    }

    /// Checks inclusive ranges.
    fn ranges(&mut self, name: &str, mut ranges: Vec<(i64, i64)>) -> Result<(), SchemaError> {
        self.declarations += ranges.len();
        if ranges.len() > MAX_RANGES {
            return Err(SchemaError::limit(format!(
                "`{name}` has more than {MAX_RANGES} reserved and extension ranges"
            )));
        }
        ranges.sort_unstable();
        require(ranges.iter().all(|(first, last)| first <= last), name, "a range ends before it starts")?;
        require(
            ranges.is_sorted_by(|left, right| left.1 < right.0),
            name,
            "reserved or extension ranges overlap",
        )
    }
}

fn imports(file: &FileDescriptorProto) -> Result<(), SchemaError> {
    let mut seen = BTreeSet::new();
    file.dependency
        .iter()
        .try_for_each(|name| require(seen.insert(name), name, "the file is imported twice"))?;
    let mut unmarked: BTreeSet<i32> = (0..).take(seen.len()).collect();
    let valid =
        file.public_dependency.iter().chain(&file.weak_dependency).all(|index| unmarked.remove(index));
    require(valid, "dependency", "the index of a public or weak import is repeated or out of range")
}

fn reserved_names<'a>(
    scope: &str,
    reserved: &[String],
    mut used: impl Iterator<Item = &'a str>,
) -> Result<(), SchemaError> {
    let reserved: BTreeSet<_> = reserved.iter().map(String::as_str).collect();
    match used.find(|name| reserved.contains(name)) {
        Some(name) => Err(SchemaError::invalid(format!("`{scope}.{name}`: the name is reserved"))),
        None => Ok(()),
    }
}

/// Some clients write a map's entry as a message with the option `map_entry`, so text can have one too.
fn map_entry(name: &str, message: &DescriptorProto) -> Result<(), SchemaError> {
    let is_entry = message.options.as_ref().is_some_and(|options| {
        options.map_entry()
            || options.uninterpreted_option.iter().any(|option| {
                option.identifier_value() == "true"
                    && matches!(&option.name[..], [part] if part.name_part == "map_entry")
            })
    });
    let fields = message.field.iter().map(|field| (field.name(), field.number(), field.label()));
    let valid = fields.eq([("key", 1, Label::Optional), ("value", 2, Label::Optional)])
        && message.field[0].type_name().is_empty()
        && !matches!(message.field[0].r#type(), Type::Double | Type::Float | Type::Bytes)
        && message.field.iter().all(|field| field.default_value.is_none() && field.r#type() != Type::Group);
    require(
        valid || !is_entry,
        name,
        "a map entry has only `key = 1`, an integer, bool or string, and `value = 2`",
    )
}

pub(super) fn require(holds: bool, name: &str, problem: &str) -> Result<(), SchemaError> {
    if holds { Ok(()) } else { Err(SchemaError::invalid(format!("`{name}`: {problem}"))) }
}
