//! Reads and writes the fields of a descriptor that the libraries do not know.

use prost::Message;
use prost_types::FileDescriptorProto;
use protox::prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage};

use super::{EDITIONS, EXPORT, Edition, LOCAL, child_path};
use crate::SchemaError;
use crate::limits::MAX_DEPTH;
use crate::protobuf::source::{malformed, replace_header};
use crate::protobuf::validate::require;

#[derive(Message)]
struct FileAdditions {
    #[prost(message, repeated, tag = "4")]
    messages: Vec<MessageAdditions>,
    #[prost(message, repeated, tag = "5")]
    enums: Vec<EnumAdditions>,
    #[prost(int32, tag = "14")]
    edition: i32,
    #[prost(string, repeated, tag = "15")]
    option_imports: Vec<String>,
}

#[derive(Message)]
struct MessageAdditions {
    #[prost(message, repeated, tag = "3")]
    messages: Vec<MessageAdditions>,
    #[prost(message, repeated, tag = "4")]
    enums: Vec<EnumAdditions>,
    #[prost(int32, tag = "11")]
    visibility: i32,
}

#[derive(Message)]
struct EnumAdditions {
    #[prost(int32, tag = "6")]
    visibility: i32,
}

impl Edition {
    /// Reads the descriptor `encoded`, and appends its option imports to the imports of `file`, which was decoded from it.
    pub(crate) fn from_descriptor(
        encoded: &[u8],
        file: &mut FileDescriptorProto,
    ) -> Result<Self, SchemaError> {
        let additions = FileAdditions::decode(encoded).map_err(malformed)?;
        let Some((name, number)) = EDITIONS.into_iter().find(|(_, number)| *number == additions.edition)
        else {
            return Err(SchemaError::invalid(format!(
                "the descriptor's edition must be 2023 (1000) or 2024 (1001), not {}",
                additions.edition
            )));
        };
        let mut marked = file.public_dependency.iter().chain(&file.weak_dependency);
        require(
            marked.all(|index| usize::try_from(*index).is_ok_and(|index| index < file.dependency.len())),
            "dependency",
            "the index of a public or weak import is out of range",
        )?;
        let mut edition = Self {
            name,
            number,
            option_import_count: additions.option_imports.len(),
            may_set_features: true,
            ..Self::default()
        };
        edition.read_scope(&[], &additions.messages, &additions.enums)?;
        file.dependency.extend(additions.option_imports);
        Ok(edition)
    }

    fn read_scope(
        &mut self,
        parent: &[i32],
        messages: &[MessageAdditions],
        enums: &[EnumAdditions],
    ) -> Result<(), SchemaError> {
        // The validator refuses such a file.
        if parent.len() > 2 * MAX_DEPTH {
            return Ok(());
        }
        for (index, message) in (0..).zip(messages) {
            let path = child_path(parent, false, index);
            self.read_scope(&path, &message.messages, &message.enums)?;
            self.read_visibility(path, message.visibility)?;
        }
        for (index, item) in (0..).zip(enums) {
            self.read_visibility(child_path(parent, true, index), item.visibility)?;
        }
        Ok(())
    }

    fn read_visibility(&mut self, path: Vec<i32>, visibility: i32) -> Result<(), SchemaError> {
        if visibility != 0 {
            self.visibility.insert(path, visibility);
        }
        require(matches!(visibility, 0 | LOCAL | EXPORT), "visibility", "it must be unset, local or export")
    }

    /// The descriptor that `protoc` writes for a linked file. `header` has its imports as they were declared.
    pub(crate) fn serialize(
        &self,
        file: &FileDescriptor,
        header: &FileDescriptorProto,
    ) -> Result<Vec<u8>, SchemaError> {
        let option_imports = self.option_imports(header).to_vec();
        let mut header = FileDescriptorProto { syntax: Some("editions".to_owned()), ..header.clone() };
        header.dependency.truncate(header.dependency.len() - option_imports.len());
        let mut encoded = replace_header(&self.with_visibility(file.encode_to_vec())?, &header)?;
        let additions = FileAdditions { edition: self.number, option_imports, ..FileAdditions::default() };
        encoded.extend(additions.encode_to_vec());
        Ok(encoded)
    }

    fn with_visibility(&self, encoded: Vec<u8>) -> Result<Vec<u8>, SchemaError> {
        if self.visibility.is_empty() {
            return Ok(encoded);
        }
        // A dynamic message keeps unknown fields.
        let mut root =
            DynamicMessage::decode(FileDescriptorProto::default().descriptor(), encoded.as_slice())
                .map_err(malformed)?;
        for (path, &visibility) in &self.visibility {
            let node = declaration(&mut root, path)
                .ok_or_else(|| SchemaError::invalid("`export` or `local` belongs to no message or enum"))?;
            let addition = if node.descriptor().name() == "EnumDescriptorProto" {
                EnumAdditions { visibility }.encode_to_vec()
            } else {
                MessageAdditions { visibility, ..MessageAdditions::default() }.encode_to_vec()
            };
            node.merge(addition.as_slice()).map_err(malformed)?;
        }
        Ok(root.encode_to_vec())
    }
}

/// `path` leads from the file to a declaration, in pairs of a field number and an index.
fn declaration<'a>(mut node: &'a mut DynamicMessage, path: &[i32]) -> Option<&'a mut DynamicMessage> {
    for &[number, index] in path.as_chunks().0 {
        let list = node.get_field_by_number_mut(number.cast_unsigned())?.as_list_mut()?;
        node = list.get_mut(usize::try_from(index).ok()?)?.as_message_mut()?;
    }
    Some(node)
}
