//! Finds the options of extension ranges.

use std::collections::BTreeMap;

use protox::prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, MessageDescriptor, Value};

use crate::SchemaError;

/// The options of extension ranges, by message and index.
pub(super) type RangeOptions = BTreeMap<(String, usize), DynamicMessage>;

/// The library has no accessor for these options, so they are read from the encoded file.
pub(super) fn range_options(file: &FileDescriptor) -> Result<RangeOptions, SchemaError> {
    const FILE: &str = "google.protobuf.FileDescriptorProto";
    let pool = file.parent_pool();
    let mut found = RangeOptions::new();
    let has_options = |message: &MessageDescriptor| {
        message.parent_file() == *file
            && message.descriptor_proto().extension_range.iter().any(|range| range.options.is_some())
    };
    let messages: Vec<_> = pool.all_messages().filter(has_options).collect();
    // A schema may define a message of that name itself, but not together with the built-in file.
    let imported = pool.get_file_by_name("google/protobuf/descriptor.proto").is_some();
    let descriptor = if imported { pool.clone() } else { DescriptorPool::global() }.get_message_by_name(FILE);
    let Some(descriptor) = descriptor.filter(|_| !messages.is_empty()) else { return Ok(found) };
    let root = DynamicMessage::decode(descriptor, file.encode_to_vec().as_slice())
        .map_err(|error| SchemaError::invalid(format!("the options cannot be read: {error}")))?;
    for message in messages {
        for index in 0..message.descriptor_proto().extension_range.len() {
            if let Some(options) = options_of_range(&root, message.path(), index) {
                found.insert((message.full_name().to_owned(), index), options.clone());
            }
        }
    }
    Ok(found)
}

/// `path` leads from the file to a message, in pairs of a field number and an index.
fn options_of_range<'a>(
    mut node: &'a DynamicMessage,
    path: &[i32],
    index: usize,
) -> Option<&'a DynamicMessage> {
    const EXTENSION_RANGE: i32 = 5;
    const OPTIONS: i32 = 3;
    let get = |node: &'a DynamicMessage, number: i32| -> Option<&'a Value> {
        node.fields().find(|(field, _)| field.number().cast_signed() == number).map(|(_, value)| value)
    };
    for &[number, index] in path.as_chunks().0 {
        node = get(node, number)?.as_list()?.get(usize::try_from(index).ok()?)?.as_message()?;
    }
    get(get(node, EXTENSION_RANGE)?.as_list()?.get(index)?.as_message()?, OPTIONS)?.as_message()
}
