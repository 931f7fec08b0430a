//! Compiles the regular expressions of a schema.

use std::collections::HashMap;

use tidemill_pattern::{Dialect, Pattern, PatternError};

/// The memory for compiling all patterns of a schema.
const MAX_TOTAL_BYTES: usize = 8 << 20;
/// The most ambiguous patterns that are reported for a schema.
const MAX_AMBIGUOUS: usize = 16;

pub(super) struct Patterns {
    /// Each pattern, or why it cannot be checked.
    pub(super) compiled: Vec<Result<Pattern, String>>,
    /// Describes the patterns that Java and ECMA-262 read differently.
    pub(super) ambiguous: Vec<String>,
    indexes: HashMap<String, usize>,
    bytes_left: usize,
}

impl Default for Patterns {
    fn default() -> Self {
        Self {
            compiled: Vec::new(),
            ambiguous: Vec::new(),
            indexes: HashMap::new(),
            bytes_left: MAX_TOTAL_BYTES,
        }
    }
}

impl Patterns {
    /// Returns the index of the pattern, or why it is invalid.
    pub(super) fn add(&mut self, pattern: &str) -> Result<usize, String> {
        if let Some(index) = self.indexes.get(pattern) {
            return Ok(*index);
        }
        let compiled = match Pattern::new(pattern, Dialect::Ecma, &mut self.bytes_left) {
            Err(PatternError::Invalid(why)) => {
                return Err(format!("invalid regular expression `{pattern:.200}`: {why}"));
            }
            Err(PatternError::OutOfMemory) => {
                Err(format!("the schema's patterns need more than {MAX_TOTAL_BYTES} bytes"))
            }
            other => other.map_err(|why| why.to_string()),
        };
        if let Some(why) = compiled.as_ref().ok().and_then(Pattern::ambiguity)
            && self.ambiguous.len() < MAX_AMBIGUOUS
        {
            self.ambiguous.push(format!("Java and ECMA-262 differ on the pattern `{pattern:.200}`: {why}"));
        }
        self.compiled.push(compiled.map_err(|why| format!("the pattern `{pattern:.200}`, because {why}")));
        self.indexes.insert(pattern.to_owned(), self.compiled.len() - 1);
        Ok(self.compiled.len() - 1)
    }
}
