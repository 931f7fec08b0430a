//! Files of the editions 2023 and 2024, which the parser and the linker do not know.
//!
//! The descriptor of such a file looks like a proto2 file's, with its features among the options. It is therefore linked as
//! proto2. [`Edition`] keeps what the libraries would drop, and [`Features`] says how each field really is encoded.

mod descriptor;
mod features;
mod text;

use std::collections::BTreeMap;

use prost_types::FileDescriptorProto;

pub(crate) use self::features::{Features, FieldFeatures, remove_source_features};
pub(crate) use self::text::{copy_map_features, rewrite_as_proto2};
use crate::SchemaError;

/// Each supported edition, with its number in a descriptor.
const EDITIONS: [(&str, i32); 2] = [("2023", 1000), ("2024", 1001)];

/// The visibilities in a descriptor.
const LOCAL: i32 = 1;
const EXPORT: i32 = 2;

/// The numbers under which a file's descriptor lists its messages and enums, and under which a message's does.
const TOP_LEVEL_LISTS: (i32, i32) = (4, 5);
const NESTED_LISTS: (i32, i32) = (3, 4);

/// What a file of an edition has beyond a proto2 file.
#[derive(Clone, Default)]
pub(crate) struct Edition {
    pub(super) name: &'static str,
    number: i32,
    /// How many of the file's last imports are written as `import option`.
    option_import_count: usize,
    /// The visibility of the messages and enums that declare one, by their path in the descriptor.
    visibility: BTreeMap<Vec<i32>, i32>,
    /// Whether an option can set a feature. Only then is their large definition needed.
    pub(super) may_set_features: bool,
    /// The first spelling of proto2 in the text. `protoc` refuses it, but its meaning is clear.
    pub(super) deviation: Option<SchemaError>,
}

impl Edition {
    /// The imports of `file` that only define options.
    pub(super) fn option_imports<'a>(&self, file: &'a FileDescriptorProto) -> &'a [String] {
        &file.dependency[file.dependency.len().saturating_sub(self.option_import_count)..]
    }

    /// The keyword before the message or enum at `path`, with a space after it.
    pub(super) fn visibility_keyword(&self, path: &[i32]) -> &'static str {
        match self.visibility.get(path) {
            Some(&LOCAL) => "local ",
            Some(&EXPORT) => "export ",
            _ => "",
        }
    }
}

/// The path of the message or enum at `index` in the message at `parent`, or in the file if that is empty.
fn child_path(parent: &[i32], is_enum: bool, index: i32) -> Vec<i32> {
    let (messages, enums) = if parent.is_empty() { TOP_LEVEL_LISTS } else { NESTED_LISTS };
    parent.iter().copied().chain([if is_enum { enums } else { messages }, index]).collect()
}
