//! Checks an ECMA-262 regular expression, and translates it into the syntax of the regex crate.
//!
//! A pattern is valid if ECMA-262 allows it with or without the `u` flag, and it matches code points. The extensions of
//! Java and Python count as unsupported instead of invalid, because other registries hold schemas that use them.

use super::tokens::append;

const DIGIT: &str = "0-9";
const WORD: &str = "0-9A-Za-z_";
const SPACE: &str = r"\t-\r \xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000\uFEFF";
const EVERYTHING: &str = r"\x00-\x{10FFFF}";

type Result<T> = std::result::Result<T, &'static str>;

pub(super) struct Translation<'a> {
    rest: &'a str,
    pub(super) regex: String,
    /// The number of terms after counted repetitions are written out.
    pub(super) terms: usize,
    /// A feature of the pattern that `regex` does not express.
    pub(super) unsupported: Option<&'static str>,
}

enum Atom {
    Character(u32),
    Class(String),
    Unsupported,
}

/// Returns why the pattern is invalid, if it is.
pub(super) fn translate(pattern: &str) -> Result<Translation<'_>> {
    let mut to = Translation { rest: pattern, regex: String::new(), terms: 0, unsupported: None };
    // The terms before each open group, and before what a quantifier would repeat.
    let (mut groups, mut repeatable) = (Vec::new(), None);
    loop {
        while let Some(copies) = to.quantifier()? {
            let before: usize = repeatable.take().ok_or("a quantifier has nothing to repeat")?;
            to.terms = (to.terms - before).saturating_mul(copies).saturating_add(before);
        }
        let Some(next) = to.next() else { break };
        repeatable = (!matches!(next, '(' | '|' | '^' | '$')).then_some(to.terms);
        to.terms = to.terms.saturating_add(1);
        match next {
            '(' => {
                groups.push(to.terms);
                to.group()?;
            }
            ')' => {
                repeatable = Some(groups.pop().ok_or("a `)` has no `(`")?);
                to.regex.push(')');
            }
            '|' | '^' | '$' => to.regex.push(next),
            '.' => to.regex.push_str(r"[^\n\r\u2028\u2029]"),
            '[' => to.class()?,
            '\\' if to.rest.starts_with(['b', 'B']) => {
                let boundary = if to.next() == Some('b') { r"(?-u:\b)" } else { r"(?-u:\B)" };
                to.regex.push_str(boundary);
                repeatable = None;
            }
            _ => {
                let atom = to.atom(next)?;
                to.write(&atom);
            }
        }
    }
    if groups.is_empty() { Ok(to) } else { Err("a `(` is not closed") }
}

impl<'a> Translation<'a> {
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

    /// Returns how many copies of the preceding term the automaton needs.
    fn quantifier(&mut self) -> Result<Option<usize>> {
        let (start, mut copies) = (self.rest, 1);
        if let Some(range) = self.enclosed("{", |c| c.is_ascii_digit() || c == ',', "}") {
            let (min, max) = range.split_once(',').unwrap_or((range, ""));
            if min.is_empty() || max.contains(',') {
                self.rest = start;
                return Ok(None);
            }
            let [min, max] = [min, if max.is_empty() { min } else { max }]
                .map(|count| count.parse().unwrap_or(usize::MAX));
            copies = max.max(1);
            if min > max {
                return Err("the numbers of a quantifier are out of order");
            }
        } else if !(self.eat("*") || self.eat("+") || self.eat("?")) {
            return Ok(None);
        }
        self.regex.push_str(&start[..start.len() - self.rest.len()]);
        // Laziness does not change whether there is a match.
        if !self.eat("?") && self.eat("+") {
            self.lacks("a possessive quantifier");
        }
        Ok(Some(copies))
    }

    fn group(&mut self) -> Result<()> {
        self.regex.push_str("(?:");
        let name = |c: char| c.is_alphanumeric() || !c.is_ascii() || "_$\\{}".contains(c);
        if !self.eat("?")
            || self.eat(":")
            || ["<", "P<"].iter().any(|open| self.enclosed(open, name, ">").is_some())
        {
            return Ok(());
        }
        if ["=", "!", "<=", "<!"].iter().any(|open| self.eat(open)) {
            self.lacks("look-around");
        } else if self.eat(">") {
            self.lacks("an atomic group");
        } else if self.enclosed("", |c| "imsuxU-".contains(c), "").is_some()
            && (self.eat(":") || self.rest.starts_with(')'))
        {
            self.lacks("a flag");
        } else {
            return Err("`(?` starts an unknown kind of group");
        }
        Ok(())
    }

    fn class(&mut self) -> Result<()> {
        let is_negated = self.eat("^");
        let is_empty = self.rest.starts_with(']');
        self.regex.push_str(if is_negated == is_empty { "[" } else { "[^" });
        if is_empty {
            self.regex.push_str(EVERYTHING);
        }
        while !self.eat("]") {
            let first = self.class_atom()?;
            self.write(&first);
            if !self.rest.starts_with("-]") && self.eat("-") {
                let last = self.class_atom()?;
                match (&first, &last) {
                    // Without the `u` flag, the range starts at the second half of a surrogate pair.
                    (Atom::Character(0x1_0000..), Atom::Character(0xDC00..=0xFFFF)) => {
                        self.lacks("half of a surrogate pair");
                    }
                    (Atom::Character(first), Atom::Character(last)) if first > last => {
                        return Err("a range of characters is out of order");
                    }
                    (Atom::Character(_), Atom::Character(_)) => self.regex.push('-'),
                    _ => self.regex.push_str(r"\-"),
                }
                self.write(&last);
            }
        }
        self.regex.push(']');
        Ok(())
    }

    fn class_atom(&mut self) -> Result<Atom> {
        let next = self.next().ok_or("a `[` is not closed")?;
        self.atom(next)
    }

    fn atom(&mut self, first: char) -> Result<Atom> {
        if first != '\\' {
            return Ok(Atom::Character(first.into()));
        }
        let letter = self.next().ok_or("it ends with a backslash")?;
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        let class = |members: &str| Ok(Atom::Class(format!("[{negation}{members}]")));
        let code = match letter {
            'd' | 'D' => return class(DIGIT),
            'w' | 'W' => return class(WORD),
            's' | 'S' => return class(SPACE),
            'p' | 'P' => match self.enclosed("{", |c| c.is_ascii_alphanumeric() || "_=".contains(c), "}") {
                Some(name) => return class(&format!(r"\p{{{name}}}")),
                None => None,
            },
            'b' => Some(8),
            't' => Some(9),
            'n' => Some(10),
            'v' => Some(11),
            'f' => Some(12),
            'r' => Some(13),
            '0' if !self.rest.starts_with(|c: char| c.is_ascii_digit()) => Some(0),
            'c' if self.rest.starts_with(|c: char| c.is_ascii_alphabetic()) => {
                self.next().map(|control| u32::from(control) % 32)
            }
            'x' => self.hex(2),
            'u' => self.unicode(),
            '1'..='9' | 'k' => {
                self.lacks("a back reference");
                None
            }
            _ => (!letter.is_ascii_alphanumeric()).then_some(letter.into()),
        };
        Ok(code.map_or(Atom::Unsupported, Atom::Character))
    }

    fn hex(&mut self, digits: usize) -> Option<u32> {
        let (text, rest) = self.rest.split_at_checked(digits)?;
        let code = text.chars().try_fold(0, |code, digit| Some(code * 16 + digit.to_digit(16)?))?;
        self.rest = rest;
        Some(code)
    }

    fn unicode(&mut self) -> Option<u32> {
        if let Some(digits) = self.enclosed("{", |c| c.is_ascii_hexdigit(), "}") {
            return u32::from_str_radix(digits, 16).ok().filter(|code| *code <= char::MAX.into());
        }
        let (high, rest) = (self.hex(4)?, self.rest);
        if (0xD800..0xDC00).contains(&high)
            && self.eat(r"\u")
            && let Some(low @ 0xDC00..0xE000) = self.hex(4)
        {
            return Some(0x1_0000 + ((high - 0xD800) << 10) + (low - 0xDC00));
        }
        self.rest = rest;
        Some(high)
    }

    fn write(&mut self, atom: &Atom) {
        match atom {
            Atom::Unsupported => self.lacks("an escape whose meaning depends on the dialect"),
            Atom::Class(class) => self.regex.push_str(class),
            Atom::Character(code) => match char::from_u32(*code) {
                Some(plain) if plain.is_ascii_alphanumeric() => self.regex.push(plain),
                Some(_) => append(&mut self.regex, format_args!(r"\x{{{code:X}}}")),
                None => self.lacks("half of a surrogate pair"),
            },
        }
    }
}
