//! Estimates the memory of a linked file and its imports. A test compares the estimate with the allocator's count.

use prost::Message;
use protox::prost_reflect::DescriptorPool;

/// The descriptors, indexes and tables of one declaration, without its names.
const DECLARATION_BYTES: usize = 1100;

/// The copies of a declaration's full name.
const NAME_COPIES: usize = 4;

/// The memory for each byte of a descriptor, which has the short names, the defaults and the options.
const DESCRIPTOR_FACTOR: usize = 8;

/// The memory for each byte of custom options, which are kept as dynamic messages.
const OPTION_FACTOR: usize = 60;

/// The two copies of a source location.
const LOCATION_BYTES: usize = 400;

pub(super) fn estimate(pool: &DescriptorPool) -> usize {
    let declarations = |scope: &str, count: usize| count * (DECLARATION_BYTES + NAME_COPIES * scope.len());
    let mut bytes = 0;
    for file in pool.files() {
        let descriptor = file.file_descriptor_proto();
        let locations = descriptor.source_code_info.as_ref().map_or(0, |info| info.location.len());
        bytes += declarations(file.name(), 8) + LOCATION_BYTES * locations;
        // Only the encoded file has the custom options.
        let plain = descriptor.encoded_len();
        bytes += DESCRIPTOR_FACTOR * plain + OPTION_FACTOR * file.encode_to_vec().len().saturating_sub(plain);
    }
    for message in pool.all_messages() {
        let members = message.fields().len() + message.oneofs().len() + message.extension_ranges().len();
        bytes += declarations(message.full_name(), 3 + members);
    }
    bytes += pool.all_enums().map(|one| declarations(one.full_name(), 2 + one.values().len())).sum::<usize>();
    bytes += pool.all_extensions().map(|one| declarations(one.full_name(), 2)).sum::<usize>();
    bytes + pool.services().map(|one| declarations(one.full_name(), 1 + one.methods().len())).sum::<usize>()
}
