//! Protocol Buffers, as `.proto` text or as a `FileDescriptorProto` in base64.
//!
//! `protox` parses text and `prost-reflect` links files. Both trust their input, so [`scan`] and [`validate`] first
//! refuse what would make them panic or use too much time or memory.

mod built_in;
mod compare;
mod editions;
mod field;
mod link;
mod mapping;
mod memory;
mod names;
mod options;
mod output;
mod print;
mod range_options;
mod records;
mod scan;
mod source;
mod undeclared;
mod validate;

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use protox::prost_reflect::FileDescriptor;

pub use built_in::is_built_in;
pub(crate) use compare::compare;
pub use mapping::{Integers, JsonMapping};
pub(crate) use names::message_names;
pub(crate) use records::{framed_to_json, validate_framed};

use self::editions::Features;
use self::link::Linked;
use self::print::Style;
use self::records::{Codec, Tables};
use self::source::Source;
use crate::schema::Strictness;
use crate::{DataError, Identity, Message, Reference, SchemaError};

/// The length of a qualified name. The libraries copy it for everything that is declared inside it.
const MAX_NAME_BYTES: usize = 512;

/// A linked file and its forms.
pub(crate) struct Parsed {
    file: FileDescriptor,
    features: Features,
    tables: Tables,
    canonical: String,
    text: String,
    serialized: String,
}

impl Parsed {
    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn serialized(&self) -> &str {
        &self.serialized
    }

    pub(crate) fn codec(&self, message: &Message<'_>) -> Result<Codec<'_>, DataError> {
        Codec::select(&self.tables, message)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let forms = self.canonical.capacity() + self.text.capacity() + self.serialized.capacity();
        forms + self.features.memory_bytes() + memory::estimate(self.file.parent_pool())
    }
}

/// The imports that are not built in.
pub(crate) fn imports(definition: &str) -> Result<Vec<String>, SchemaError> {
    let mut imports = Source::read(definition)?.file.dependency;
    let mut seen = BTreeSet::new();
    imports.retain(|name| seen.insert(name.clone()) && !is_built_in(name));
    Ok(imports)
}

pub(crate) fn identity(definition: &str, references: &[Reference<'_>]) -> Result<Identity, SchemaError> {
    let source = Source::read(definition)?;
    // A serializer that writes out the entries also counts them.
    let has_map_fields = source.encoded.is_none() && !definition.contains("map_entry");
    let linked = link::link(source, references, Strictness::Stored)?;
    let mut own = linked.file.parent_pool().all_messages().filter(|one| one.parent_file() == linked.file);
    let lacks_entry_positions =
        has_map_fields && own.all(|one| one.child_messages().is_sorted_by_key(|child| !child.is_map_entry()));
    Ok(Identity {
        resolved: print::resolved(&linked, false)?,
        without_entry_positions: Some(print::resolved(&linked, true)?),
        lacks_entry_positions,
    })
}

pub(crate) fn parse(
    definition: &str,
    references: &[Reference<'_>],
    strictness: Strictness,
) -> Result<Parsed, SchemaError> {
    let source = Source::read(definition)?;
    let is_text = source.encoded.is_none();
    let linked = link::link(source, references, strictness)?;
    if is_text {
        return finish(linked, definition.to_owned());
    }
    // The text is what gets stored, so it must compile and mean the same.
    let text = print::print(&linked, Style::Source)?;
    let canonical = print::print(&linked, Style::Canonical)?;
    drop(linked);
    let parsed = finish(link::link(Source::from_text(&text)?, references, strictness)?, text)?;
    if parsed.canonical != canonical {
        return Err(SchemaError::invalid(
            "no .proto file compiles to this descriptor; send the schema as text",
        ));
    }
    Ok(parsed)
}

fn finish(linked: Linked, text: String) -> Result<Parsed, SchemaError> {
    let canonical = print::print(&linked, Style::Canonical)?;
    let Linked { file, header, edition, features } = linked;
    let serialized = STANDARD.encode(match edition {
        Some(edition) => edition.serialize(&file, &header)?,
        None => source::replace_header(&file.encode_to_vec(), &header)?,
    });
    let tables = Tables::new(&file, &features);
    Ok(Parsed { file, features, tables, canonical, text, serialized })
}
