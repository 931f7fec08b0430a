//! Matches paths against the patterns of `.sourceignore` files and of Argo CD.

use std::{iter::Peekable, str::Chars};

/// Braces within braces. Deeper ones are plain characters.
const MAX_DEPTH: usize = 8;

/// Whether `text` matches a pattern in which `*` stands for any characters, `?` for one, and `[a-c]` or `[!a-c]` for one of a class.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    Matcher::run(pattern, text, 0)
}

/// As [`matches`], and `{a,b}` stands for either alternative.
pub(super) fn matches_with_braces(pattern: &str, text: &str) -> bool {
    Matcher::run(pattern, text, MAX_DEPTH)
}

/// Reads the pattern once, and tracks all prefixes of the text that it matches so far. So no pattern takes exponential time.
struct Matcher<'a> {
    pattern: Peekable<Chars<'a>>,
    text: Vec<char>,
    max_depth: usize,
}

impl Matcher<'_> {
    fn run(pattern: &str, text: &str, max_depth: usize) -> bool {
        let mut matcher =
            Matcher { pattern: pattern.chars().peekable(), text: text.chars().collect(), max_depth };
        let start = (0..=matcher.text.len()).map(|length| length == 0).collect();
        matcher.advance(start, 0).last() == Some(&true)
    }

    /// Reads to the end of the pattern or of one alternative. `matched` has an item for each length of a prefix.
    fn advance(&mut self, mut matched: Vec<bool>, depth: usize) -> Vec<bool> {
        while let Some(next) = self.pattern.next_if(|c| depth == 0 || !matches!(c, ',' | '}')) {
            matched = match next {
                '*' => {
                    let shortest = matched.iter().position(|is| *is).unwrap_or(usize::MAX);
                    (0..matched.len()).map(|length| length >= shortest).collect()
                }
                '?' => self.one(&matched, &|_| true),
                '[' => {
                    let (is_negated, ranges) = self.class();
                    self.one(&matched, &|c| {
                        ranges.iter().any(|(from, to)| (*from..=*to).contains(&c)) != is_negated
                    })
                }
                '{' if depth < self.max_depth => self.alternatives(&matched, depth + 1),
                _ => {
                    let wanted = if next == '\\' { self.pattern.next().unwrap_or(next) } else { next };
                    self.one(&matched, &|c| c == wanted)
                }
            };
        }
        matched
    }

    fn one(&self, matched: &[bool], fits: &dyn Fn(char) -> bool) -> Vec<bool> {
        [false].into_iter().chain(self.text.iter().zip(matched).map(|(c, is)| *is && fits(*c))).collect()
    }

    fn alternatives(&mut self, before: &[bool], depth: usize) -> Vec<bool> {
        let mut any = vec![false; before.len()];
        loop {
            let matched = self.advance(before.to_vec(), depth);
            any.iter_mut().zip(matched).for_each(|(any, is)| *any |= is);
            if self.pattern.next() != Some(',') {
                return any;
            }
        }
    }

    fn class(&mut self) -> (bool, Vec<(char, char)>) {
        let (is_negated, mut ranges) =
            (self.pattern.next_if(|c| matches!(c, '!' | '^')).is_some(), Vec::new());
        while let Some(from) = self.pattern.next().filter(|c| *c != ']') {
            let is_range = self.pattern.next_if_eq(&'-').is_some();
            match self.pattern.next_if(|c| is_range && *c != ']') {
                Some(to) => ranges.push((from, to)),
                None => ranges.extend([(from, from)].into_iter().chain(is_range.then_some(('-', '-')))),
            }
        }
        (is_negated, ranges)
    }
}

/// Matches `items` against `parts`, of which a star stands for any number of items.
fn sequence(
    parts: usize,
    items: usize,
    is_star: &dyn Fn(usize) -> bool,
    fits: &dyn Fn(usize, usize) -> bool,
) -> bool {
    let (mut part, mut item, mut retry) = (0, 0, None);
    while item < items {
        if part < parts && is_star(part) {
            part += 1;
            retry = Some((part, item));
        } else if part < parts && fits(part, item) {
            (part, item) = (part + 1, item + 1);
        } else if let Some((after_star, start)) = retry {
            (part, item) = (after_star, start + 1);
            retry = Some((part, item));
        } else {
            return false;
        }
    }
    (part..parts).all(is_star)
}

/// Whether the lines of an ignore file exclude a file, given by its path from that folder. `None` if no line matches.
pub(super) fn ignores(lines: &str, path: &str) -> Option<bool> {
    let names: Vec<&str> = path.split('/').collect();
    let mut rules = lines.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let last = rules.rfind(|line| {
        let pattern = line.trim_start_matches('!');
        let is_anchored = pattern.trim_end_matches('/').contains('/');
        let mut parts = if is_anchored { Vec::new() } else { vec!["**"] };
        parts.extend(pattern.trim_matches('/').split('/'));
        // A folder stands for everything in it.
        parts.extend(pattern.ends_with('/').then_some("*"));
        parts.push("**");
        let fits = |part: usize, name: usize| matches(parts[part], names[name]);
        sequence(parts.len(), names.len(), &|part| parts[part] == "**", &fits)
    });
    last.map(|line| !line.starts_with('!'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_have_classes_and_alternatives() {
        for pattern in
            ["t.{yaml,yml}", "{s,{t,z}}.y*", "[st].yaml", "[r-u].*", "[!a-]?yaml", "{a.json,*.yaml}"]
        {
            assert!(matches_with_braces(pattern, "t.yaml"), "{pattern}");
        }
        for pattern in ["t.{json,yml}", "[!t].yaml", "[a-s].yaml", "t", r"\*.yaml", "[t.yaml"] {
            assert!(!matches_with_braces(pattern, "t.yaml"), "{pattern}");
        }
        assert!(!matches("{t}.yaml", "t.yaml"));
        assert!(!matches_with_braces(&"{*,*}".repeat(200).replace("}{", "}x{"), "t.yaml"));
    }

    #[test]
    fn the_last_matching_line_decides() {
        for (lines, expected) in [
            ("*.md\n# shop", None),
            ("shop", Some(true)),
            ("/shop", None),
            ("teams/**/or?ers.*", Some(true)),
            ("orders.yaml/", None),
            ("/*\n!/teams/", Some(false)),
        ] {
            assert_eq!(ignores(lines, "teams/shop/orders.yaml"), expected, "{lines}");
        }
    }
}
