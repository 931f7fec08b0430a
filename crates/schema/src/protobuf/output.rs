//! Indented text of limited size. A descriptor can be much smaller than its text.

use crate::SchemaError;

pub(super) type Written = Result<(), SchemaError>;

pub(super) struct Output {
    text: String,
    depth: usize,
    max_bytes: usize,
}

impl Output {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { text: String::new(), depth: 0, max_bytes }
    }

    /// Appends `text`, indented if it starts a line.
    pub(super) fn put(&mut self, text: &str) -> Written {
        if self.text.ends_with('\n') {
            self.text.extend(std::iter::repeat_n("  ", self.depth));
        }
        self.text.push_str(text);
        if self.text.len() > self.max_bytes {
            return Err(SchemaError::limit(format!(
                "the schema has more than {} bytes as text with qualified names",
                self.max_bytes
            )));
        }
        Ok(())
    }

    /// Starts a block, after an empty line if it is at the top level.
    pub(super) fn open(&mut self, heading: &str) -> Written {
        let gap = if self.depth == 0 { "\n" } else { "" };
        self.put(&format!("{gap}{heading} {{\n"))?;
        self.depth += 1;
        Ok(())
    }

    pub(super) fn close(&mut self) -> Written {
        self.depth -= 1;
        self.put("}\n")
    }

    pub(super) fn finish(self) -> String {
        self.text
    }
}

/// A string literal. Control characters and invalid UTF-8 are written as octal escapes.
pub(super) fn quote(bytes: impl AsRef<[u8]>) -> String {
    let octal = |byte: &u8| format!("\\{byte:03o}");
    let mut text = String::from('"');
    for chunk in bytes.as_ref().utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' => text.extend(['\\', character]),
                '\n' => text.push_str("\\n"),
                _ if character.is_control() => {
                    text.extend(character.to_string().as_bytes().iter().map(octal));
                }
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().map(octal));
    }
    text.push('"');
    text
}
