//! Lists the messages of `.proto` text without parsing it, so it also reads files that cannot be linked.

use super::{MAX_NAME_BYTES, scan};

/// The full names of the messages, including nested ones.
pub(crate) fn message_names(text: &str) -> Vec<String> {
    let Ok(text) = scan::prepare(text) else { return Vec::new() };
    let (mut package, mut names) = ("", Vec::new());
    // The name of each open block that is a message.
    let mut scopes: Vec<Option<String>> = Vec::new();
    let (mut start, mut quote, mut is_escaped) = (0, None::<char>, false);
    for (at, character) in text.char_indices() {
        if quote.is_some() {
            quote.take_if(|quote| *quote == character && !is_escaped);
            is_escaped = character == '\\' && !is_escaped;
        } else if matches!(character, '"' | '\'') {
            quote = Some(character);
        } else if matches!(character, ';' | '{' | '}') {
            let mut words = text[start..at].split_whitespace().peekable();
            words.next_if(|word| matches!(*word, "export" | "local"));
            start = at + 1;
            match (character, words.next(), words.next(), words.next()) {
                (';', Some("package"), Some(name), None) if scopes.is_empty() => package = name,
                ('{', Some("message"), Some(name), None) => {
                    let name = match scopes.last() {
                        None => Some(name.to_owned()),
                        Some(outer) => outer.as_ref().map(|outer| format!("{outer}.{name}")),
                    };
                    let name = name.filter(|name| name.len() <= MAX_NAME_BYTES);
                    names.extend(name.clone());
                    scopes.push(name);
                }
                ('{', ..) => scopes.push(None),
                ('}', ..) => drop(scopes.pop()),
                _ => {}
            }
        }
    }
    if !package.is_empty() {
        for name in &mut names {
            *name = format!("{package}.{name}");
        }
    }
    names
}
