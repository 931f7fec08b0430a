//! Reads a JSON record into a flat list of tokens.
//!
//! A `serde_json::Value` can take a hundred times the size of its text, rounds numbers and hides repeated keys. A token
//! takes 16 bytes and points into the text.

use std::fmt::Write;

use crate::DataError;
use crate::data::check_output;

/// How deeply arrays and objects may be nested. The readers are recursive.
const MAX_NESTING: usize = 256;

/// The values and keys in a document. Only a text of more than 2 MB can exceed this.
const MAX_TOKENS: usize = 1_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        ["null", "a boolean", "a number", "a string", "an array", "an object"][self as usize]
    }
}

struct Token {
    kind: Kind,
    /// Whether the range is in [`Tokens::unescaped`].
    is_escaped: bool,
    start: u32,
    /// The bytes of a scalar, or the items or members of a container.
    len: u32,
    /// The first token after this value.
    next: u32,
}

/// A document. The children of a container follow it, and each member is a key followed by a value.
pub(crate) struct Tokens<'a> {
    text: &'a str,
    position: usize,
    unescaped: String,
    tokens: Vec<Token>,
}

impl<'a> Tokens<'a> {
    pub(crate) fn read(text: &'a str) -> Result<Self, DataError> {
        if u32::try_from(text.len()).is_err() {
            return Err(DataError::new("the JSON text is larger than 4 GiB"));
        }
        let tokens = Vec::with_capacity((text.len() / 8).min(1024));
        let mut document = Self { text, position: 0, unescaped: String::new(), tokens };
        document.value(0)?;
        match document.peek() {
            None => Ok(document),
            Some(_) => Err(document.expected("the end of the text")),
        }
    }

    pub(crate) fn root(&self) -> Json<'_> {
        Json { document: self, index: 0 }
    }

    /// All values and keys.
    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = Json<'_>> {
        (0..narrow(self.tokens.len())).map(|index| Json { document: self, index })
    }

    /// The number of values. Keys do not count.
    pub(crate) fn value_count(&self) -> usize {
        1 + self.all().filter(|value| value.is_container()).map(Json::len).sum::<usize>()
    }

    fn expected(&self, what: &str) -> DataError {
        DataError::new(format!("invalid JSON at byte {}: expected {what}", self.position))
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.position).copied()
    }

    /// Skips white space.
    fn peek(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\r' | b'\n') = self.byte() {
            self.position += 1;
        }
        self.byte()
    }

    fn eat(&mut self, byte: u8) -> bool {
        let is_next = self.byte() == Some(byte);
        self.position += usize::from(is_next);
        is_next
    }

    fn punctuation(&mut self, byte: u8) -> bool {
        self.peek();
        self.eat(byte)
    }

    fn push(&mut self, kind: Kind, is_escaped: bool, start: usize, len: usize) {
        let next = narrow(self.tokens.len() + 1);
        self.tokens.push(Token { kind, is_escaped, start: narrow(start), len: narrow(len), next });
    }

    fn value(&mut self, depth: usize) -> Result<(), DataError> {
        if self.tokens.len() >= MAX_TOKENS {
            return Err(DataError::new(format!(
                "the record has more than {MAX_TOKENS} JSON values and keys"
            )));
        }
        let (kind, word) = match self.peek() {
            Some(b'"') => return self.string(),
            Some(b'-' | b'0'..=b'9') => return self.number(),
            Some(b'[') => return self.container(Kind::Array, b']', depth),
            Some(b'{') => return self.container(Kind::Object, b'}', depth),
            Some(b't') => (Kind::Boolean, "true"),
            Some(b'f') => (Kind::Boolean, "false"),
            _ => (Kind::Null, "null"),
        };
        if !self.text[self.position..].starts_with(word) {
            return Err(self.expected("a value"));
        }
        self.push(kind, false, self.position, word.len());
        self.position += word.len();
        Ok(())
    }

    fn container(&mut self, kind: Kind, close: u8, depth: usize) -> Result<(), DataError> {
        if depth == MAX_NESTING {
            return Err(self.expected(&format!("at most {MAX_NESTING} levels of arrays and objects")));
        }
        let index = self.tokens.len();
        self.push(kind, false, 0, 0);
        self.position += 1;
        while !self.punctuation(close) {
            if self.tokens[index].len > 0 && !self.eat(b',') {
                return Err(self.expected(&format!("`,` or `{}`", char::from(close))));
            }
            if kind == Kind::Object {
                self.string()?;
                if !self.punctuation(b':') {
                    return Err(self.expected("`:`"));
                }
            }
            self.value(depth + 1)?;
            self.tokens[index].len += 1;
        }
        self.tokens[index].next = narrow(self.tokens.len());
        Ok(())
    }

    fn string(&mut self) -> Result<(), DataError> {
        if !self.punctuation(b'"') {
            return Err(self.expected("a name in double quotes"));
        }
        let (bytes, start, mut is_escaped) = (self.text.as_bytes(), self.position, false);
        let mut end = start;
        while end < bytes.len() && bytes[end] != b'"' && bytes[end] >= b' ' {
            if bytes[end] == b'\\' {
                is_escaped = true;
                end += 1;
            }
            end += 1;
        }
        self.position = end.min(bytes.len());
        if !self.eat(b'"') {
            return Err(self.expected("a closing quote"));
        }
        if is_escaped {
            let text: String = serde_json::from_str(&self.text[start - 1..=end])
                .map_err(|_| self.expected("valid escapes in the preceding string"))?;
            self.push(Kind::String, true, self.unescaped.len(), text.len());
            self.unescaped.push_str(&text);
        } else {
            self.push(Kind::String, false, start, end - start);
        }
        Ok(())
    }

    fn number(&mut self) -> Result<(), DataError> {
        let start = self.position;
        self.eat(b'-');
        if !self.eat(b'0') {
            self.digits()?;
        }
        if self.eat(b'.') {
            self.digits()?;
        }
        if self.eat(b'e') || self.eat(b'E') {
            self.position += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            self.digits()?;
        }
        self.push(Kind::Number, false, start, self.position - start);
        Ok(())
    }

    fn digits(&mut self) -> Result<(), DataError> {
        let start = self.position;
        while let Some(b'0'..=b'9') = self.byte() {
            self.position += 1;
        }
        if self.position == start { Err(self.expected("a digit")) } else { Ok(()) }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "`Tokens::read` checks the size of the text")]
fn narrow(offset: usize) -> u32 {
    offset as u32
}

/// A value or key in a document.
#[derive(Clone, Copy)]
pub(crate) struct Json<'a> {
    document: &'a Tokens<'a>,
    pub(crate) index: u32,
}

impl<'a> Json<'a> {
    fn token(self) -> &'a Token {
        &self.document.tokens[self.index as usize]
    }

    pub(crate) fn kind(self) -> Kind {
        self.token().kind
    }

    /// The bytes of a scalar, or the items or members of a container.
    pub(crate) fn len(self) -> usize {
        self.token().len as usize
    }

    pub(crate) fn is_container(self) -> bool {
        matches!(self.kind(), Kind::Array | Kind::Object)
    }

    /// The contents of a string, or the spelling of another scalar. It is empty for a container.
    pub(crate) fn text(self) -> &'a str {
        let token = self.token();
        let source = if token.is_escaped { &self.document.unescaped } else { self.document.text };
        if self.is_container() { "" } else { &source[token.start as usize..][..self.len()] }
    }

    /// The contents of a string.
    pub(crate) fn as_str(self) -> Option<&'a str> {
        (self.kind() == Kind::String).then(|| self.text())
    }

    /// The error for finding this value instead of `expected`.
    pub(crate) fn instead_of(self, expected: &str) -> DataError {
        let found = match self.kind() {
            Kind::Null | Kind::Boolean | Kind::Number => self.text().to_owned(),
            Kind::String if self.len() <= 64 => format!("{:?}", self.text()),
            Kind::String => format!("a string of {} bytes", self.len()),
            kind @ (Kind::Array | Kind::Object) => kind.name().to_owned(),
        };
        DataError::new(format!("expected {expected}, found {found}"))
    }

    /// The items of an array, or the values of an object.
    pub(crate) fn children(self) -> impl Iterator<Item = Self> {
        let (mut next, end) = (self.index + 1, self.token().next);
        let key = u32::from(self.kind() == Kind::Object);
        std::iter::from_fn(move || {
            let child = (next < end).then_some(Self { index: next + key, ..self })?;
            next = child.token().next;
            Some(child)
        })
    }

    /// The key of a value in an object.
    pub(crate) fn key(self) -> Self {
        Self { index: self.index - 1, ..self }
    }

    /// The path from the root, such as `lines[2].price`.
    pub(crate) fn path(self) -> String {
        let (mut path, mut at) = (String::new(), self.document.root());
        while at.index < self.index
            && let Some((position, child)) =
                at.children().enumerate().find(|(_, child)| child.token().next > self.index)
        {
            match at.kind() {
                Kind::Array => append(&mut path, format_args!("[{position}]")),
                _ => push_name(&mut path, child.key().text()),
            }
            at = child;
        }
        path
    }
}

/// Adds a field to a path.
pub(crate) fn push_name(path: &mut String, name: &str) {
    if !path.is_empty() {
        path.push('.');
    }
    path.extend(name.chars().take(200));
}

pub(crate) fn append(text: &mut String, more: std::fmt::Arguments<'_>) {
    // Writing to a string cannot fail.
    let _ = text.write_fmt(more);
}

/// Appends a JSON string, spelled as `serde_json` spells it.
pub(crate) fn quote(out: &mut String, text: &str) {
    if text.bytes().any(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
        append(out, format_args!("{}", serde_json::Value::from(text)));
    } else {
        out.extend(["\"", text, "\""]);
    }
}

/// Escapes the control characters that compact JSON may contain, because terminals interpret them.
pub(crate) fn escape_controls(json: String) -> Result<String, DataError> {
    check_output(json.len())?;
    if !json.contains(char::is_control) {
        return Ok(json);
    }
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        if character.is_control() {
            append(&mut escaped, format_args!("\\u{:04x}", u32::from(character)));
        } else {
            escaped.push(character);
        }
        check_output(escaped.len())?;
    }
    Ok(escaped)
}
