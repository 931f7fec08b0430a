//! One pass over `.proto` text, without recursion, that makes it safe for the parser.

use super::MAX_NAME_BYTES;
use crate::SchemaError;
use crate::limits::{MAX_DEPTH, MAX_SCHEMA_BYTES};

/// The punctuation marks in one file. Each can stand for a kilobyte in the parser or the linker.
const MAX_MARKS: usize = 60_000;

/// Checks the limits, and returns the same schema on the same lines, in ASCII and without comments.
///
/// The lexer can use a stack frame for each character outside ASCII, and it disagrees with `protoc` about where a
/// comment may stand.
pub(super) fn prepare(text: &str) -> Result<String, SchemaError> {
    let mut scanner = Scanner::default();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        rest = &rest[scanner.token(first, rest)?..];
    }
    match scanner.closers.last() {
        Some(closer) => {
            Err(scanner.invalid(&format!("expected '{closer}', but reached the end of the schema")))
        }
        None => Ok(scanner.output),
    }
}

#[derive(Default)]
struct Scanner {
    output: String,
    marks: usize,
    /// The closing brackets that are due.
    closers: Vec<char>,
    /// The first character of the previous token.
    previous: Option<char>,
    /// The size of the current dotted name. Each part of an option's name is a level of nesting.
    name_bytes: usize,
    name_dots: usize,
    /// The commas since the word `extensions`, until the statement's options or its end.
    ranges: Option<usize>,
    /// The parser copies an `extensions` statement's options for each range. This holds the depth outside each open
    /// list of such options, and the number of copies.
    copies: Vec<(usize, usize)>,
    copied_bytes: usize,
}

impl Scanner {
    /// Handles the token at the start of `rest`, and returns its length.
    fn token(&mut self, first: char, rest: &str) -> Result<usize, SchemaError> {
        let length = match first {
            ' ' | '\t'..='\r' => {
                self.output.push(first);
                return Ok(1);
            }
            '/' if rest.starts_with("//") => return Ok(rest.find('\n').unwrap_or(rest.len())),
            '/' if rest.starts_with("/*") => return self.block_comment(rest),
            '"' | '\'' => self.string(first, rest)?,
            _ if is_word(first) => self.word(rest)?,
            _ => self.punctuation(first)?,
        };
        self.previous = Some(first);
        self.copied_bytes += length * self.copies.iter().map(|(_, copies)| copies).sum::<usize>();
        if self.copied_bytes > MAX_SCHEMA_BYTES {
            return Err(self.limit("too many extension ranges share these options"));
        }
        Ok(length)
    }

    fn block_comment(&mut self, rest: &str) -> Result<usize, SchemaError> {
        let length = 4 + rest[2..].find("*/").ok_or_else(|| self.invalid("the comment is not closed"))?;
        self.output
            .extend(rest[..length].chars().map(|character| if character == '\n' { '\n' } else { ' ' }));
        Ok(length)
    }

    fn string(&mut self, quote: char, rest: &str) -> Result<usize, SchemaError> {
        self.output.push(quote);
        let mut escaped = false;
        for (at, byte) in rest.bytes().enumerate().skip(1).take_while(|(_, byte)| *byte != b'\n') {
            if byte.is_ascii() {
                self.output.push(byte.into());
            } else if escaped {
                return Err(self.invalid("invalid string escape"));
            } else {
                self.output.extend(byte.escape_ascii().map(char::from));
            }
            if char::from(byte) == quote && !escaped {
                return Ok(at + 1);
            }
            escaped = byte == b'\\' && !escaped;
        }
        Err(self.invalid("the string is not closed"))
    }

    fn word(&mut self, rest: &str) -> Result<usize, SchemaError> {
        let word = &rest[..rest.find(|character| !is_word(character)).unwrap_or(rest.len())];
        if word == "extensions" {
            self.ranges = Some(0);
        }
        if !matches!(self.previous, Some('.' | '(')) {
            (self.name_bytes, self.name_dots) = (0, 0);
        }
        self.name_bytes += word.len();
        if self.name_bytes > MAX_NAME_BYTES || self.name_dots > MAX_DEPTH {
            return Err(
                self.limit(&format!("a name may have at most {MAX_NAME_BYTES} bytes and {MAX_DEPTH} dots"))
            );
        }
        self.output.push_str(word);
        Ok(word.len())
    }

    fn punctuation(&mut self, mark: char) -> Result<usize, SchemaError> {
        self.marks += 1;
        if self.marks > MAX_MARKS {
            return Err(
                self.limit(&format!("the file has more than {MAX_MARKS} punctuation marks; split it"))
            );
        }
        match mark {
            '{' => self.closers.push('}'),
            '<' => self.closers.push('>'),
            '[' => {
                if let Some(copies) = self.ranges.take() {
                    self.copies.push((self.closers.len(), copies));
                    self.complete_range();
                }
                self.closers.push(']');
            }
            _ if self.closers.last() == Some(&mark) => {
                self.closers.pop();
                self.copies.retain(|(depth, _)| *depth < self.closers.len());
            }
            ',' => self.ranges = self.ranges.map(|ranges| ranges + 1),
            ';' | '=' | ':' => self.ranges = None,
            '.' => self.name_dots += 1,
            '(' | ')' | '-' | '+' | '/' => {}
            _ => return Err(self.invalid(&format!("unexpected '{}'", mark.escape_default()))),
        }
        if !matches!(mark, '.' | '(' | ')') {
            (self.name_bytes, self.name_dots) = (0, 0);
        }
        if self.closers.len() > MAX_DEPTH {
            return Err(self.limit(&format!("the schema is nested more than {MAX_DEPTH} levels deep")));
        }
        self.output.push(mark);
        Ok(1)
    }

    /// The parser accepts options after `5 to 5`, but not after `5`.
    fn complete_range(&mut self) {
        let mut words = self.output.rsplit(|character| !is_word(character)).filter(|word| !word.is_empty());
        if let Some(number) = words.next().filter(|word| word.parse::<u32>().is_ok())
            && words.next() != Some("to")
        {
            self.output.push_str(&format!(" to {number}"));
        }
    }

    fn line(&self) -> usize {
        self.output.matches('\n').count() + 1
    }

    fn invalid(&self, problem: &str) -> SchemaError {
        SchemaError::invalid(format!("line {}: {problem}", self.line()))
    }

    fn limit(&self, problem: &str) -> SchemaError {
        SchemaError::limit(format!("line {}: {problem}", self.line()))
    }
}

pub(super) fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}
