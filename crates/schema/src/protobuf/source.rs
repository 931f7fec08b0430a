//! Reads one file from text or from a descriptor, without resolving its names.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::Message;
use prost_types::FileDescriptorProto;
use protox::prost_reflect::{DynamicMessage, ReflectMessage};

use super::editions::{Edition, copy_map_features, rewrite_as_proto2};
use super::scan;
use crate::SchemaError;

/// Source locations give the linker's errors a line, but it searches all of them for each option and each error.
const MAX_LOCATIONS: usize = 2000;

/// The custom options in one descriptor. Two bytes can decode to a message of a kilobyte.
const MAX_OPTION_BYTES: usize = 128 << 10;

/// A file that is not linked yet.
pub(super) struct Source {
    pub(super) file: FileDescriptorProto,
    /// The descriptor, if the file came as one. Unlike `file`, it has the custom options.
    pub(super) encoded: Option<Vec<u8>>,
    /// With an edition, `file` is read as proto2.
    pub(super) edition: Option<Edition>,
}

impl Source {
    pub(super) fn read(definition: &str) -> Result<Self, SchemaError> {
        // Every statement of a .proto file has a semicolon or a brace.
        let trimmed = definition.trim();
        if !trimmed.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=\n".contains(&byte)) {
            return Self::from_text(definition);
        }
        let encoded =
            STANDARD_NO_PAD.decode(trimmed.replace('\n', "").trim_end_matches('=')).map_err(malformed)?;
        let mut file = FileDescriptorProto::decode(encoded.as_slice()).map_err(malformed)?;
        if encoded.len() > file.encoded_len() + MAX_OPTION_BYTES {
            return Err(SchemaError::limit(format!(
                "the descriptor has more than {MAX_OPTION_BYTES} bytes of custom options"
            )));
        }
        let edition = match file.syntax() {
            "" | "proto2" | "proto3" => None,
            "editions" => Some(Edition::from_descriptor(&encoded, &mut file)?),
            other => {
                return Err(SchemaError::invalid(format!(
                    "the syntax must be `proto2`, `proto3` or `editions`, not `{other}`"
                )));
            }
        };
        Ok(Self { file, encoded: Some(encoded), edition })
    }

    pub(super) fn from_text(text: &str) -> Result<Self, SchemaError> {
        let text = scan::prepare(text)?;
        let (rewritten, edition) = rewrite_as_proto2(&text)?.unzip();
        let parsed = protox::file::File::from_source("", &rewritten.unwrap_or(text)).map_err(|error| {
            // Only the debug form has the position, as `file:line:column: message`.
            let line = format!("{error:?}").split(':').nth(1).and_then(|line| line.parse().ok());
            at_line(line, &error)
        })?;
        let mut file = FileDescriptorProto::from(parsed);
        file.source_code_info.take_if(|info| info.location.len() > MAX_LOCATIONS);
        if edition.is_some() {
            copy_map_features(&mut file.message_type);
        }
        Ok(Self { file, encoded: None, edition })
    }

    /// The syntax and the imports, under the file name `name`.
    pub(super) fn header(&self, name: &str) -> FileDescriptorProto {
        FileDescriptorProto {
            name: Some(name.to_owned()),
            dependency: self.file.dependency.clone(),
            public_dependency: self.file.public_dependency.clone(),
            weak_dependency: self.file.weak_dependency.clone(),
            syntax: self.file.syntax.clone().filter(|syntax| syntax == "proto3"),
            ..FileDescriptorProto::default()
        }
    }
}

/// Joins `header` with the package, declarations and options of an encoded file.
pub(super) fn replace_header(encoded: &[u8], header: &FileDescriptorProto) -> Result<Vec<u8>, SchemaError> {
    // Every field is unknown to the empty message, so its bytes are kept as they are.
    let fields = DynamicMessage::decode(().descriptor(), encoded).map_err(malformed)?;
    let mut joined = header.encode_to_vec();
    for field in fields.unknown_fields().filter(|field| matches!(field.number(), 2 | 4..=8)) {
        field.encode(&mut joined);
    }
    Ok(joined)
}

/// A library's error, with its line if that is known.
pub(super) fn at_line(line: Option<usize>, error: &dyn std::error::Error) -> SchemaError {
    let line = line.map(|line| format!("line {line}: ")).unwrap_or_default();
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
    let message = error.to_string();
    // These two messages would mislead.
    let message = match message.as_str() {
        "invalid group name" => {
            "an import path must be relative, without `.` or `..` as a folder, and a group's name must be capitalized"
        }
        "a field with JSON name '' is already defined" => {
            "two fields have the same JSON name; set `json_name`"
        }
        other => other,
    };
    SchemaError::invalid(format!("{line}{message}{cause}"))
}

pub(super) fn malformed(error: impl std::fmt::Display) -> SchemaError {
    // A decoding error starts with a path, which can be long.
    let error = error.to_string();
    let parts = error.split(": ").filter(|part| !part.contains("Proto."));
    let error = parts.collect::<Vec<_>>().join(": ");
    SchemaError::invalid(format!(
        "the schema is neither .proto text nor a FileDescriptorProto in base64: {error}"
    ))
}
