//! Rewrites the text of an edition as proto2 text with the same descriptor, and on the same lines.

use std::collections::BTreeMap;

use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldOptions, MessageOptions, UninterpretedOption};

use super::{EDITIONS, EXPORT, Edition, LOCAL, child_path};
use crate::SchemaError;
use crate::protobuf::scan::is_word;

const QUOTES: [char; 2] = ['"', '\''];

/// Confluent's Go serializer prints an edition like this, with the labels and quotes of proto2. It loses the edition's
/// number, but both editions encode records alike.
const GO_START: &str = r#"syntax = "editions""#;

/// Takes the output of the scan. Returns nothing if it is not of an edition.
pub(crate) fn rewrite_as_proto2(text: &str) -> Result<Option<(String, Edition)>, SchemaError> {
    let start = text.trim_start();
    let is_from_go = start.starts_with(GO_START);
    if !is_from_go && start.strip_prefix("edition").is_none_or(|rest| rest.starts_with(is_word)) {
        return Ok(None);
    }
    let edition = Edition { may_set_features: text.contains("features"), ..Edition::default() };
    let mut rewriter = Rewriter { output: String::new(), edition, scopes: Vec::new() };
    let text = if is_from_go { text.replacen(GO_START, "edition = '2023'", 1) } else { text.to_owned() };
    let tokens = tokens(&text);
    let mut rest = tokens.as_slice();
    while !rest.is_empty() {
        let (statement, after) = rest.split_at(statement_length(rest));
        rewriter.statement(statement)?;
        rest = after;
    }
    rewriter.edition.deviation.take_if(|_| is_from_go);
    Ok(Some((rewriter.output, rewriter.edition)))
}

/// Gives the key and the value of each map the features of its field, as `protoc` does.
pub(crate) fn copy_map_features(messages: &mut [DescriptorProto]) {
    let is_feature = |option: &&UninterpretedOption| {
        option.name.first().is_some_and(|part| !part.is_extension && part.name_part == "features")
    };
    for message in messages {
        // Before names are resolved, only a map has this type.
        let maps = message.field.iter().filter(|field| field.r#type() == Type::Message);
        let mut by_entry: BTreeMap<_, _> =
            maps.filter_map(|field| Some((field.type_name(), field.options.as_ref()?))).collect();
        for entry in &mut message.nested_type {
            if entry.options.as_ref().is_some_and(MessageOptions::map_entry)
                && let Some(options) = by_entry.remove(entry.name())
            {
                let features: Vec<_> =
                    options.uninterpreted_option.iter().filter(is_feature).cloned().collect();
                let options = (!features.is_empty())
                    .then(|| FieldOptions { uninterpreted_option: features, ..FieldOptions::default() });
                for field in &mut entry.field {
                    field.options.clone_from(&options);
                }
            }
        }
        copy_map_features(&mut message.nested_type);
    }
}

/// A word, a string or a punctuation mark.
struct Token<'a> {
    space_before: &'a str,
    text: &'a str,
}

fn tokens(mut rest: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    loop {
        let (space_before, start) = rest.split_at(rest.len() - rest.trim_start().len());
        let Some(first) = start.chars().next() else { return tokens };
        let length = if QUOTES.contains(&first) {
            let mut is_escaped = false;
            let end = start.chars().skip(1).position(|character| {
                let is_end = character == first && !is_escaped;
                is_escaped = character == '\\' && !is_escaped;
                is_end
            });
            // The scan has left only ASCII.
            end.map(|end| end + 2)
        } else if is_word(first) {
            start.find(|character| !is_word(character))
        } else {
            Some(first.len_utf8())
        };
        let (text, after) = start.split_at(length.unwrap_or(start.len()));
        tokens.push(Token { space_before, text });
        rest = after;
    }
}

/// A statement ends with a semicolon, or with the brace that opens or closes a block. Other braces enclose an option's value.
fn statement_length(tokens: &[Token<'_>]) -> usize {
    let (mut depth, mut has_value) = (0_usize, false);
    for (at, token) in tokens.iter().enumerate() {
        match token.text {
            ";" | "}" if depth == 0 => return at + 1,
            "{" if depth == 0 && !has_value => return at + 1,
            "{" | "[" => depth += 1,
            "}" | "]" => depth = depth.saturating_sub(1),
            "=" => has_value = true,
            _ => {}
        }
    }
    tokens.len()
}

#[derive(Clone, Copy)]
enum Block {
    File,
    Message,
    Enum,
    Extend,
    /// A oneof, a service or a method.
    Other,
}

struct Scope {
    block: Block,
    /// Its path in the descriptor, if it is a message or an enum.
    path: Vec<i32>,
    /// How many messages and enums it has declared so far.
    messages: i32,
    enums: i32,
}

struct Rewriter {
    output: String,
    edition: Edition,
    /// The open blocks. The file's is opened by the first statement.
    scopes: Vec<Scope>,
}

impl Rewriter {
    /// A malformed statement is left to the parser.
    fn statement(&mut self, tokens: &[Token<'_>]) -> Result<(), SchemaError> {
        let words: Vec<&str> = tokens.iter().map(|token| token.text).collect();
        let mut new: Vec<String> = words.iter().copied().map(str::to_owned).collect();
        self.output.push_str(tokens[0].space_before);
        match self.scopes.last().map(|scope| scope.block) {
            Some(block) => self.edit(block, &words, &mut new)?,
            None => self.start(&words, &mut new)?,
        }
        self.output.push_str(&new[0]);
        for (token, text) in tokens.iter().zip(&new).skip(1) {
            self.output.extend([token.space_before, text.as_str()]);
        }
        Ok(())
    }

    fn start(&mut self, words: &[&str], new: &mut [String]) -> Result<(), SchemaError> {
        let ["edition", "=", literal, ";"] = *words else {
            return Err(self.invalid(r#"expected `edition = "2023";` or `edition = "2024";`"#));
        };
        let known = EDITIONS.into_iter().find(|(name, _)| literal.get(1..literal.len() - 1) == Some(*name));
        let Some((name, number)) = known.filter(|_| literal.starts_with(QUOTES)) else {
            return Err(self.invalid(&format!(r#"the edition must be "2023" or "2024", not {literal}"#)));
        };
        (self.edition.name, self.edition.number) = (name, number);
        (new[0], new[2]) = ("syntax".to_owned(), "'proto2'".to_owned());
        self.open(Block::File, Vec::new());
        Ok(())
    }

    /// `new` starts as a copy of `words`.
    fn edit(&mut self, block: Block, words: &[&str], new: &mut [String]) -> Result<(), SchemaError> {
        use Block::{Enum, Extend, File, Message, Other};
        match (block, words) {
            (File | Message, &[keyword @ ("export" | "local"), kind @ ("message" | "enum"), _, "{"]) => {
                self.require_2024(keyword)?;
                new[0].clear();
                self.declare(kind == "enum", Some(if keyword == "local" { LOCAL } else { EXPORT }));
            }
            (File | Message, &[kind @ ("message" | "enum"), _, "{"]) => self.declare(kind == "enum", None),
            (File | Message, &["extend", .., "{"]) => self.open(Extend, Vec::new()),
            (_, &[.., "{"]) => self.open(Other, Vec::new()),
            (Message | Enum | Extend | Other, &["}"]) => drop(self.scopes.pop()),
            (File, &["import", "option", path, ..]) if path.starts_with(QUOTES) => {
                self.require_2024("import option")?;
                new[1].clear();
                self.edition.option_import_count += 1;
            }
            (File, &["import", ..]) if self.edition.option_import_count > 0 => {
                return Err(self.invalid("`import option` must follow the other imports"));
            }
            (Message | Enum, &["reserved", first, ..]) if first.starts_with(QUOTES) => {
                self.deviate("an edition writes reserved names without quotes");
            }
            (Message | Enum, &["reserved", first, ..]) if is_name(first) => {
                for name in new.iter_mut().skip(1).filter(|word| is_name(word)) {
                    *name = format!("'{name}'");
                }
            }
            (_, &["group", _, "=", ..] | &["optional" | "required" | "repeated", "group", _, "=", ..]) => {
                return Err(
                    self.invalid("an edition has no groups; use `features.message_encoding = DELIMITED`")
                );
            }
            (Message | Extend, &["required", ..]) => {
                return Err(self.invalid(
                    "an edition has no `required`; use `features.field_presence = LEGACY_REQUIRED`",
                ));
            }
            (Message | Extend, &["optional", ..]) => {
                self.deviate("an edition has no `optional`; use `features.field_presence`");
            }
            // A map declares the message of its entries.
            (Message, &["map", "<", ..]) => drop(self.next_path(false)),
            (Message, &["option" | "extensions" | "reserved", ..])
            | (File | Enum | Other, _)
            | (_, &["repeated", ..] | &[";"]) => {}
            (Message | Extend, _) => new[0].insert_str(0, "optional "),
        }
        Ok(())
    }

    fn open(&mut self, block: Block, path: Vec<i32>) {
        self.scopes.push(Scope { block, path, messages: 0, enums: 0 });
    }

    fn declare(&mut self, is_enum: bool, visibility: Option<i32>) {
        let path = self.next_path(is_enum);
        self.edition.visibility.extend(visibility.map(|visibility| (path.clone(), visibility)));
        self.open(if is_enum { Block::Enum } else { Block::Message }, path);
    }

    /// Counts a message or an enum of the current block, and returns its path.
    fn next_path(&mut self, is_enum: bool) -> Vec<i32> {
        let Some(scope) = self.scopes.last_mut() else { return Vec::new() };
        let count = if is_enum { &mut scope.enums } else { &mut scope.messages };
        *count += 1;
        child_path(&scope.path, is_enum, *count - 1)
    }

    fn require_2024(&self, keyword: &str) -> Result<(), SchemaError> {
        if self.edition.name == "2023" {
            return Err(self.invalid(&format!("`{keyword}` needs edition 2024")));
        }
        Ok(())
    }

    fn deviate(&mut self, problem: &str) {
        if self.edition.deviation.is_none() {
            self.edition.deviation = Some(self.invalid(problem));
        }
    }

    fn invalid(&self, problem: &str) -> SchemaError {
        SchemaError::invalid(format!("line {}: {problem}", self.output.matches('\n').count() + 1))
    }
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| is_word(first) && !first.is_ascii_digit())
}
