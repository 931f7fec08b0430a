//! Checks a pattern, and translates it into the libraries' syntax, so that it keeps the meaning of its dialect.
//!
//! An ECMA-262 pattern is valid if the standard allows it with or without the `u` flag. The extensions of Java and Python work
//! or count as unsupported, but never as invalid, because other registries hold schemas that use them.

mod atoms;
mod groups;
mod java;
mod quantifiers;

use self::groups::Flags;
use crate::{Dialect, PatternError};

/// Matches the empty text at the cost of one backtrack and one read. The library's limit counts only backtracks, and without
/// this, repetitions inside look-aheads could run for any time.
const STEP: &str = "(?!0(*FAIL))";
/// The longest pattern that needs backtracking.
const MAX_BACKTRACKING_LEN: usize = 4096;

/// An error says why the pattern is invalid.
type Checked<T> = Result<T, &'static str>;

/// What it takes to run a pattern.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Needs {
    #[default]
    Automaton,
    /// It has look-around.
    Backtracking,
    /// It has back references or atomic groups, so it matters whether a quantifier is greedy.
    OrderedBacktracking,
}

#[derive(Default)]
pub(crate) struct Translation {
    pub(crate) regex: String,
    pub(crate) needs: Needs,
    /// The first form that Java and ECMA-262 read differently.
    pub(crate) ambiguity: Option<&'static str>,
    /// The number of terms after counted repetitions are written out.
    terms: usize,
    /// The number of large classes whose case is ignored.
    folded_classes: usize,
}

impl Translation {
    /// An estimate of the compiler's memory. Its time counts too, such as that for repeated terms which add no state.
    pub(crate) fn tree_bytes(&self) -> usize {
        let count = |text: &str| self.regex.matches(text).count();
        let tree = 2048 + 64 * self.regex.len() + 8192 * count(r"\p") + (128 << 10) * self.folded_classes;
        let program =
            if self.needs == Needs::Automaton { self.terms.saturating_mul(16) } else { 4096 * count("[") };
        program.saturating_add(tree)
    }
}

pub(crate) fn translate(pattern: &str, dialect: Dialect) -> Result<Translation, PatternError> {
    let plain = Translator::run(pattern, dialect, Needs::Automaton)?;
    if plain.needs == Needs::Automaton {
        return Ok(plain);
    }
    if pattern.len() > MAX_BACKTRACKING_LEN {
        return Err(PatternError::Unsupported("backtracking in a pattern of more than 4096 bytes"));
    }
    Translator::run(pattern, dialect, plain.needs)
}

/// The state of the translation before something that a quantifier can repeat.
#[derive(Clone, Copy)]
struct Start {
    terms: usize,
    offset: usize,
}

struct Translator<'a> {
    rest: &'a str,
    dialect: Dialect,
    /// What the result is written for.
    target: Needs,
    out: Translation,
    flags: Flags,
    /// The start of each open group, and the flags outside it.
    open_groups: Vec<(Start, Flags)>,
    /// The name of each capturing group so far, which may be empty.
    captures: Vec<&'a str>,
    repeatable: Option<Start>,
    /// A feature of the pattern that the result does not express.
    unsupported: Option<&'static str>,
}

impl<'a> Translator<'a> {
    fn run(pattern: &'a str, dialect: Dialect, target: Needs) -> Result<Translation, PatternError> {
        let mut translator = Self {
            rest: pattern,
            dialect,
            target,
            out: Translation::default(),
            flags: Flags::default(),
            open_groups: Vec::new(),
            captures: Vec::new(),
            repeatable: None,
            unsupported: None,
        };
        translator.skip_leading_wildcard();
        while !translator.rest.is_empty() {
            translator.item().map_err(PatternError::Invalid)?;
        }
        if !translator.open_groups.is_empty() {
            return Err(PatternError::Invalid("a `(` is not closed"));
        }
        translator.unsupported.map_or(Ok(translator.out), |feature| Err(PatternError::Unsupported(feature)))
    }

    /// A search tries every start anyway, so a leading `.*` would only make backtracking quadratic.
    fn skip_leading_wildcard(&mut self) {
        let is_plain = |rest: &&str| !rest.starts_with(['*', '+', '?', '{']) && !self.flags.ignores_space;
        if let Some(rest) = self.rest.strip_prefix(".*").filter(is_plain) {
            self.rest = rest;
        }
    }

    fn item(&mut self) -> Checked<()> {
        if self.ignored_or_quoted() || self.quantifier()? {
            return Ok(());
        }
        let Some(next) = self.next() else { return Ok(()) };
        let start = self.begin_term();
        if matches!(next, '|' | '^' | '$') {
            self.repeatable = None;
        }
        match next {
            '(' => self.open_group(start)?,
            ')' => self.close_group()?,
            '|' => {
                self.push("|");
                if self.open_groups.is_empty() {
                    self.skip_leading_wildcard();
                }
            }
            '^' => self.push(if self.flags.is_multi_line { "(?m:^)" } else { "^" }),
            '$' => self.push(if self.flags.is_multi_line { "(?m:$)" } else { "$" }),
            '.' if self.flags.dot_matches_all => self.push("(?s:.)"),
            '.' if self.dialect == Dialect::Pcre => self.push(r"[^\n]"),
            '.' => self.push(r"[^\n\r\u2028\u2029]"),
            '[' => self.class()?,
            '\\' if self.java_escape() || self.assertion() || self.back_reference() => {}
            _ => {
                let atom = self.atom(next)?;
                self.write(&atom);
            }
        }
        Ok(())
    }

    fn begin_term(&mut self) -> Start {
        let start = Start { terms: self.out.terms, offset: self.out.regex.len() };
        self.repeatable = Some(start);
        self.out.terms = self.out.terms.saturating_add(1);
        start
    }

    /// Consumes a comment, ignored white space, or the text between `\Q` and `\E`.
    fn ignored_or_quoted(&mut self) -> bool {
        let is_pcre = self.dialect == Dialect::Pcre;
        if self.eat(r"\Q") {
            for character in self.until(r"\E").chars() {
                self.begin_term();
                self.write(&atoms::Atom::Character(character.into()));
            }
        } else if is_pcre && self.rest.starts_with("(?#") && self.rest.contains(')') {
            self.until(")");
        } else if self.flags.ignores_space && self.eat("#") {
            self.until("\n");
        } else if self.flags.ignores_space && self.rest.starts_with(|c: char| c.is_ascii_whitespace()) {
            self.next();
        } else {
            return is_pcre && self.eat(r"\E");
        }
        true
    }

    /// Consumes everything up to and including `end`, and returns what precedes that.
    fn until(&mut self, end: &str) -> &'a str {
        let (text, rest) = self.rest.split_once(end).unwrap_or((self.rest, ""));
        self.rest = rest;
        text
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes `open`, one or more allowed characters and `close`, or else nothing.
    fn enclosed(&mut self, open: &str, allowed: fn(char) -> bool, close: &str) -> Option<&'a str> {
        let rest = self.rest.strip_prefix(open)?;
        let (inside, rest) = rest.split_at(rest.find(|c| !allowed(c)).filter(|len| *len > 0)?);
        self.rest = rest.strip_prefix(close)?;
        Some(inside)
    }

    fn lacks(&mut self, feature: &'static str) {
        self.unsupported.get_or_insert(feature);
    }

    fn need(&mut self, needs: Needs) {
        self.out.needs = self.out.needs.max(needs);
    }

    fn push(&mut self, text: &str) {
        self.out.regex.push_str(text);
    }
}
