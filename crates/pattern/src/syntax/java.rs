//! Java's forms in the patterns of JSON Schema, which the users of other registries write.
//!
//! A form that ECMA-262 does not define has Java's meaning. One that both define keeps that of ECMA-262, and is reported.

use super::{Needs, Translator, atoms::Atom};
use crate::Dialect;

pub(super) const HORIZONTAL_SPACE: &str = r"\t \xA0\u1680\u180E\u2000-\u200A\u202F\u205F\u3000";
pub(super) const VERTICAL_SPACE: &str = r"\n-\r\x85\u2028\u2029";
pub(super) const VERTICAL_TAB: &str = r"`\v` is only the vertical tab, and in Java any line break";

const UNICODE_LETTERS: &str =
    r"`\p{Alpha}`, `\p{Lower}` and `\p{Upper}` match all of Unicode's letters, and in Java only ASCII";
const ASCII_CLASSES: &str = r"`\p{Punct}`, `\p{Digit}`, `\p{Space}` and `\p{Cntrl}` are Java's ASCII classes, and other validators may read them as Unicode's";
const INTERSECTION: &str = "`&&` in a class is the character `&`, and in Java an intersection";
const NESTED_CLASS: &str = "`[` in a class is that character, and in Java starts a nested class";
const EMPTY_CLASS: &str = "`]` at the start of a class ends it, and in Java is a member";

/// The members of a class that only Java has.
fn members(name: &str) -> Option<&'static str> {
    Some(match name {
        "Alnum" => "0-9A-Za-z",
        "Blank" => r"\t ",
        "Cntrl" => r"\x00-\x1F\x7F",
        "Digit" => "0-9",
        "Graph" => r"\x21-\x7E",
        "Print" => r"\x20-\x7E",
        "Punct" => r"\x21-\x2F\x3A-\x40\x5B-\x60\x7B-\x7E",
        "Space" => r"\t-\r ",
        "XDigit" => "0-9A-Fa-f",
        "IsAlnum" => r"\p{Alphabetic}\p{Nd}",
        "javaAlphabetic" => r"\p{Alphabetic}",
        "javaDigit" => r"\p{Nd}",
        "javaLetter" => r"\p{L}",
        "javaLetterOrDigit" | "LD" => r"\p{L}\p{Nd}",
        "javaLowerCase" => r"\p{Lowercase}",
        "javaUpperCase" => r"\p{Uppercase}",
        "javaSpaceChar" => r"\p{Z}",
        "javaWhitespace" => r"\t-\r\x1C-\x20\u1680\u2000-\u2006\u2008-\u200A\u2028\u2029\u205F\u3000",
        "InBasicLatin" => r"\x00-\x7F",
        "InCombiningDiacriticalMarks" => r"\u0300-\u036F",
        "InGreek" => r"\u0370-\u03FF",
        "InCyrillic" => r"\u0400-\u04FF",
        "InHebrew" => r"\u0590-\u05FF",
        "InArabic" => r"\u0600-\u06FF",
        "InHiragana" => r"\u3040-\u309F",
        "InKatakana" => r"\u30A0-\u30FF",
        "InCJKUnifiedIdeographs" => r"\u4E00-\u9FFF",
        _ => return None,
    })
}

impl Translator<'_> {
    /// Translates the rest of an escape if it is one of Java's that cannot occur in a class.
    pub(super) fn java_escape(&mut self) -> bool {
        if self.dialect != Dialect::Ecma {
            return false;
        }
        if self.eat("R") {
            self.push(&format!(r"(?:\r\n|[{VERTICAL_SPACE}])"));
            return true;
        }
        // Only one match is searched, so the previous one ends at the start.
        if self.eat("A") || self.eat("G") {
            self.push("^");
        } else if self.eat("z") {
            self.push("$");
        } else if self.eat("Z") {
            self.need(Needs::Backtracking);
            self.push(r"(?=$|\r\n$|[\n\r\x85\u2028\u2029]$)");
        } else {
            return false;
        }
        self.repeatable = None;
        true
    }

    /// The members of `\p{name}`, if it has Java's meaning.
    pub(super) fn java_property(&mut self, name: &str) -> Option<&'static str> {
        match name {
            "Alpha" | "Lower" | "Upper" => self.ambiguous(UNICODE_LETTERS),
            // ECMA-262 has these names in lower case.
            "Punct" | "Digit" | "Space" | "Cntrl" => self.ambiguous(ASCII_CLASSES),
            _ => {}
        }
        members(name).filter(|_| self.dialect == Dialect::Ecma)
    }

    /// Checks what comes next in a class, and translates it if it is quoted text.
    pub(super) fn java_class_members(&mut self) -> bool {
        if self.dialect != Dialect::Ecma {
            return false;
        }
        if self.rest.starts_with("&&") {
            self.ambiguous(INTERSECTION);
        } else if self.rest.starts_with('[') {
            self.ambiguous(NESTED_CLASS);
        } else if self.flags.ignores_space
            && self.rest.starts_with(|c: char| c == '#' || c.is_ascii_whitespace())
        {
            self.lacks("white space or a comment in a class");
        }
        if !self.eat(r"\Q") {
            return false;
        }
        let quoted = self.until(r"\E");
        if quoted.is_empty() || (self.rest.starts_with('-') && !self.rest.starts_with("-]")) {
            self.lacks("an empty quotation in a class, or one that starts a range,");
        }
        for character in quoted.chars() {
            self.write(&Atom::Character(character.into()));
        }
        true
    }

    /// Checks a class that starts with `]`. Java reads on to the next one.
    pub(super) fn check_empty_class(&mut self) {
        if self.rest.chars().skip(1).find(|c| matches!(c, '[' | ']')) == Some(']') {
            self.ambiguous(EMPTY_CLASS);
        }
    }

    pub(super) fn ambiguous(&mut self, why: &'static str) {
        if self.dialect == Dialect::Ecma {
            self.out.ambiguity.get_or_insert(why);
        }
    }
}
