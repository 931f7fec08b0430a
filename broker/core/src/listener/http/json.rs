//! Measures JSON before it is parsed, because a parsed value takes many times the memory of its text.

/// Upper bounds on the memory of a parsed object and of any other value, besides their text.
const OBJECT_BYTES: usize = 800;
const VALUE_BYTES: usize = 150;

/// What a JSON text contains. The text need not be valid.
#[derive(Clone, Copy, Debug, Default)]
pub struct JsonSize {
    objects: usize,
    /// Opening brackets and commas, each of which starts a value.
    items: usize,
    other_bytes: usize,
}

impl JsonSize {
    /// Measures `text`.
    #[must_use]
    pub fn of(mut text: &[u8]) -> Self {
        let mut size = Self::default();
        let mut is_in_string = false;
        let mut is_escaped = false;
        // The release profile would call an unoptimised iterator for each byte.
        while let &[byte, ref rest @ ..] = text {
            text = rest;
            is_in_string ^= byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            match byte {
                b'{' if !is_in_string => size.objects += 1,
                b'[' | b',' if !is_in_string => size.items += 1,
                _ => size.other_bytes += 1,
            }
        }
        size
    }

    /// An upper bound on the number of values inside the outermost one.
    #[must_use]
    pub fn values(self) -> usize {
        self.objects + self.items
    }

    /// An upper bound on the memory of the parsed document and one more copy of its text.
    #[must_use]
    pub fn parsed_bytes(self) -> usize {
        self.objects * OBJECT_BYTES + self.items * VALUE_BYTES + 2 * self.other_bytes
    }
}
