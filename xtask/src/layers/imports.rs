//! Finds the modules that a source file names through `crate::` and `super::` paths.
//!
//! It reads tokens instead of a syntax tree, so that it also sees the paths inside macro calls.

use std::collections::BTreeSet;

/// The first segments of all paths in `source` that start at the crate's root. `depth` is the number of modules from the root
/// to the file: 1 for `a.rs` and `a/mod.rs`, 2 for `a/b.rs`.
pub(super) fn from_root(source: &str, depth: usize) -> BTreeSet<&str> {
    let tokens = tokens(source);
    let mut found = BTreeSet::new();
    // For each open brace, whether it belongs to an inline module.
    let mut braces: Vec<bool> = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "{" => braces.push(at >= 2 && tokens[at - 2] == "mod"),
            "}" => braces.truncate(braces.len().saturating_sub(1)),
            "crate" => found.extend(next_segments(&tokens[at + 1..])),
            "super" if at == 0 || tokens[at - 1] != "::" => {
                let steps = tokens[at..].chunks(2).take_while(|pair| *pair == ["super", "::"]).count();
                if steps == depth + braces.iter().filter(|inline| **inline).count() {
                    found.extend(next_segments(&tokens[at + 2 * steps - 1..]));
                }
            }
            _ => {}
        }
    }
    found
}

/// The segment after a leading `::`, or the first segment of each path in the group that follows it.
fn next_segments<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let group = match tokens {
        ["::", "{", ..] => &tokens[1..],
        ["::", name, ..] => return vec![*name],
        _ => return Vec::new(),
    };
    let (mut segments, mut open) = (Vec::new(), 0);
    for pair in group.windows(2) {
        match pair[0] {
            "{" => open += 1,
            "}" => open -= 1,
            _ => {}
        }
        if open == 0 {
            break;
        }
        if open == 1 && matches!(pair[0], "{" | ",") && pair[1] != "}" {
            segments.push(pair[1]);
        }
    }
    segments
}

/// Words, `::` and single punctuation marks. Comments and the literals that can contain punctuation are left out.
pub(super) fn tokens(source: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let (mut tokens, mut rest) = (Vec::new(), source.trim_start());
    while let Some(first) = rest.chars().next() {
        let length = ignored(rest).unwrap_or_else(|| {
            let length = match first {
                ':' if rest.starts_with("::") => 2,
                _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
                _ => first.len_utf8(),
            };
            tokens.push(&rest[..length]);
            length
        });
        rest = rest[length..].trim_start();
    }
    tokens
}

/// The length of the comment, string or character literal at the start of `text`.
fn ignored(text: &str) -> Option<usize> {
    let through =
        |from: usize, end: &str| text[from..].find(end).map_or(text.len(), |at| from + at + end.len());
    if text.starts_with("//") {
        return Some(through(2, "\n"));
    }
    if text.starts_with("/*") {
        return Some(through(2, "*/"));
    }
    if let Some(raw) = text.strip_prefix('r').or_else(|| text.strip_prefix("br")) {
        let quoted = raw.trim_start_matches('#');
        let end = || format!("\"{}", &raw[..raw.len() - quoted.len()]);
        return quoted.starts_with('"').then(|| through(text.len() - quoted.len() + 1, &end()));
    }
    let mut chars = text.char_indices();
    match chars.next()?.1 {
        '"' => loop {
            match chars.next()? {
                (at, '"') => return Some(at + 1),
                (_, '\\') => chars.next()?,
                other => other,
            };
        },
        '\'' => match (chars.next()?.1, chars.next()?) {
            ('\\', (at, escaped)) => Some(through(at + escaped.len_utf8(), "'")),
            (_, (at, '\'')) => Some(at + 1),
            // A lifetime.
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(source: &str, depth: usize) -> Vec<&str> {
        from_root(source, depth).into_iter().collect()
    }

    #[test]
    fn a_group_names_the_first_segment_of_each_path() {
        let source = "use crate::{\n a::{x, y::{z}},\n b::W,\n c,\n};\nuse other::{d, e};";
        assert_eq!(found(source, 1), ["a", "b", "c"]);
    }

    #[test]
    fn paths_count_in_expressions_and_macros_but_not_as_visibility() {
        let source = "pub(crate) fn f() { crate::a::g(); select! { x = crate::b::h() => {} } }";
        assert_eq!(found(source, 1), ["a", "b"]);
    }

    #[test]
    fn super_counts_only_where_it_reaches_the_root() {
        assert_eq!(found("use super::a::X; pub(super) fn f() {}", 1), ["a"]);
        assert_eq!(found("use super::a::X; use super::super::{b, c::Y};", 2), ["b", "c"]);
        assert_eq!(found("mod tests { use super::*; use super::super::a; } use super::b;", 1), ["a", "b"]);
    }

    #[test]
    fn comments_and_literals_are_ignored() {
        let source = r##"
            /// [`X`](crate::a::X)
            fn f<'a>(x: &'a str) { /* crate::b */ g("\" crate::c", '"', '\'', r#"" crate::d"#, crate::e::Y) }
        "##;
        assert_eq!(found(source, 1), ["e"]);
    }
}
