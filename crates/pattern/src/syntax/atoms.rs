//! Characters, classes and escapes.

use super::{Checked, Needs, Translator, java};
use crate::Dialect;

const DIGIT: &str = "0-9";
const ECMA_WORD: &str = "0-9A-Za-z_";
const ECMA_SPACE: &str = r"\t-\r \xA0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000\uFEFF";
const PCRE_SPACE: &str = r"\t-\r ";
/// Erlang's PCRE counts these as letters too.
const LATIN_1_LETTERS: &str = r"\xAA\xB5\xBA\xC0-\xD6\xD8-\xF6\xF8-\xFF";
const EVERYTHING: &str = r"\x00-\x{10FFFF}";

pub(super) enum Atom {
    Character(u32),
    Class(String),
    Unsupported,
}

fn class_of(members: &str, is_negated: bool) -> Atom {
    Atom::Class(format!("[{}{members}]", if is_negated { "^" } else { "" }))
}

impl Translator<'_> {
    fn word(&self) -> String {
        [ECMA_WORD, if self.dialect == Dialect::Pcre { LATIN_1_LETTERS } else { "" }].concat()
    }

    /// Translates the rest of an escape if it matches a position.
    pub(super) fn assertion(&mut self) -> bool {
        if self.dialect == Dialect::Pcre && self.rest.starts_with(['A', 'z', 'Z']) {
            let anchor = if self.next() == Some('A') { "^" } else { "$" };
            self.push(anchor);
        } else if self.rest.starts_with(['b', 'B']) {
            let is_boundary = self.next() == Some('b');
            self.word_boundary(is_boundary);
        } else {
            return false;
        }
        self.repeatable = None;
        true
    }

    fn word_boundary(&mut self, is_boundary: bool) {
        if self.dialect == Dialect::Ecma && self.target == Needs::Automaton {
            self.push(if is_boundary { r"(?-u:\b)" } else { r"(?-u:\B)" });
            return;
        }
        self.need(Needs::Backtracking);
        let word = self.word();
        let [after_word, after_other] = if is_boundary { ['!', '='] } else { ['=', '!'] };
        self.push(&format!("(?:(?<=[{word}])(?{after_word}[{word}])|(?<![{word}])(?{after_other}[{word}]))"));
    }

    /// Translates the rest of a class in brackets.
    pub(super) fn class(&mut self) -> Checked<()> {
        let is_negated = self.eat("^");
        let is_empty = self.dialect == Dialect::Ecma && self.rest.starts_with(']');
        self.push(if is_negated == is_empty { "[" } else { "[^" });
        if is_empty {
            self.check_empty_class();
            self.push(EVERYTHING);
            self.note_large_class();
        }
        // In PCRE, a `]` at the start is a member.
        let mut is_first = !is_empty;
        while std::mem::take(&mut is_first) || !self.eat("]") {
            if self.java_class_members() {
                continue;
            }
            let first = self.class_atom()?;
            self.write(&first);
            if !self.rest.starts_with("-]") && self.eat("-") {
                self.range(&first)?;
            }
        }
        self.push("]");
        Ok(())
    }

    fn range(&mut self, first: &Atom) -> Checked<()> {
        let last = self.class_atom()?;
        match (first, &last) {
            // Without the `u` flag, the range starts at the second half of a surrogate pair.
            (Atom::Character(0x1_0000..), Atom::Character(0xDC00..=0xFFFF)) => {
                self.lacks("half of a surrogate pair");
            }
            (Atom::Character(first), Atom::Character(last)) if first > last => {
                return Err("a range of characters is out of order");
            }
            (Atom::Character(first), Atom::Character(last)) => {
                if last - first > 0x1000 {
                    self.note_large_class();
                }
                self.push("-");
            }
            _ => self.push(r"\-"),
        }
        self.write(&last);
        Ok(())
    }

    /// To ignore case, the compiler visits every character of a class.
    fn note_large_class(&mut self) {
        self.out.folded_classes += usize::from(self.flags.ignores_case);
    }

    fn class_atom(&mut self) -> Checked<Atom> {
        let atom = if let Some(posix) = self.posix_class() {
            posix
        } else {
            let next = self.next().ok_or("a `[` is not closed")?;
            self.atom(next)?
        };
        if matches!(&atom, Atom::Class(class) if class.starts_with("[^")) {
            self.note_large_class();
        }
        Ok(atom)
    }

    /// Consumes a class such as `[:digit:]`.
    fn posix_class(&mut self) -> Option<Atom> {
        if self.dialect != Dialect::Pcre {
            return None;
        }
        let text = self.enclosed("[:", |c| c.is_ascii_lowercase() || c == '^', ":]")?;
        let name = text.strip_prefix('^').unwrap_or(text);
        let beyond_ascii = match name {
            "alpha" | "alnum" | "word" => LATIN_1_LETTERS,
            "upper" => r"\xC0-\xD6\xD8-\xDE",
            "lower" => r"\xAA\xB5\xBA\xDF-\xF6\xF8-\xFF",
            "graph" | "print" => r"\xA1-\xFF",
            "ascii" | "blank" | "cntrl" | "digit" | "punct" | "space" | "xdigit" => "",
            _ => return Some(Atom::Unsupported),
        };
        Some(class_of(&format!("[:{name}:]{beyond_ascii}"), name != text))
    }

    pub(super) fn atom(&mut self, first: char) -> Checked<Atom> {
        if first != '\\' {
            return Ok(Atom::Character(first.into()));
        }
        let letter = self.next().ok_or("it ends with a backslash")?;
        if let Some(members) = self.escaped_class(letter) {
            return Ok(class_of(&members, letter.is_ascii_uppercase()));
        }
        let is_pcre = self.dialect == Dialect::Pcre;
        if letter == 'v' {
            self.ambiguous(java::VERTICAL_TAB);
        }
        let code = match letter {
            'a' => Some(7),
            'b' => Some(8),
            't' => Some(9),
            'n' => Some(10),
            'v' => Some(11),
            'f' => Some(12),
            'r' => Some(13),
            'e' => Some(27),
            '0' if !self.rest.starts_with(|c: char| c.is_ascii_digit()) => Some(0),
            'c' if self.rest.starts_with(|c: char| c.is_ascii_alphabetic()) => {
                self.next().map(|control| u32::from(control) % 32)
            }
            'x' if self.rest.starts_with('{') => self.unicode().filter(|code| !is_pcre || *code <= 0xFF),
            'x' => self.hex(2),
            'u' if !is_pcre => self.unicode(),
            _ => (!letter.is_ascii_alphanumeric()).then_some(letter.into()),
        };
        Ok(code.map_or(Atom::Unsupported, Atom::Character))
    }

    /// The members of a class such as `\d`, or of its opposite.
    fn escaped_class(&mut self, letter: char) -> Option<String> {
        let members = match (letter.to_ascii_lowercase(), self.dialect) {
            ('d', _) => DIGIT,
            ('w', _) => return Some(self.word()),
            ('s', Dialect::Ecma) => ECMA_SPACE,
            ('s', Dialect::Pcre) => PCRE_SPACE,
            ('h', Dialect::Pcre) => r"\t \xA0",
            ('v', Dialect::Pcre) => r"\n-\r\x85",
            ('h', Dialect::Ecma) => java::HORIZONTAL_SPACE,
            ('v', Dialect::Ecma) if letter == 'V' => java::VERTICAL_SPACE,
            ('p', Dialect::Ecma) if self.rest.starts_with(['C', 'L', 'M', 'N', 'P', 'S', 'Z']) => {
                self.note_large_class();
                return self.next().map(|category| format!(r"\p{{{category}}}"));
            }
            ('p', _) => {
                let name = self.enclosed("{", |c| c.is_ascii_alphanumeric() || "_=".contains(c), "}")?;
                self.note_large_class();
                return Some(
                    self.java_property(name).map_or_else(|| format!(r"\p{{{name}}}"), str::to_owned),
                );
            }
            _ => return None,
        };
        Some(members.to_owned())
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

    pub(super) fn write(&mut self, atom: &Atom) {
        match atom {
            Atom::Unsupported => self.lacks("an escape whose meaning depends on the dialect"),
            Atom::Class(class) => self.push(class),
            Atom::Character(code) => match char::from_u32(*code) {
                Some(plain) if plain.is_ascii_alphanumeric() => self.out.regex.push(plain),
                Some(_) => self.push(&format!(r"\x{{{code:X}}}")),
                None => self.lacks("half of a surrogate pair"),
            },
        }
    }
}
