//! The meaning of patterns in each dialect, and their limits.
#![allow(clippy::unwrap_used)]

use tidemill_pattern::{Dialect, OutOfSteps, Pattern, PatternError, Scratch};

fn compile(pattern: &str, dialect: Dialect) -> Result<Pattern, PatternError> {
    Pattern::new(pattern, dialect, &mut (8 << 20))
}

/// The result and the steps used, with the limit that a record of this size has.
fn search(pattern: &str, text: &str) -> (Result<bool, OutOfSteps>, usize) {
    let limit = 4096 + 64 * text.len();
    let mut steps = limit;
    let result = compile(pattern, Dialect::Ecma).unwrap().matches(text, &mut steps, &mut Scratch::default());
    (result, limit - steps)
}

#[test]
fn names_match_as_in_pcre() {
    for (pattern, matching, other) in [
        (r"^orders\.\d+$", "orders.12", "orders.x"),
        (r"^[a-z]+-[^.]{2,3}$", "ab-cd", "ab-c.d"),
        (r".*(?<!\.dlq)$", "jobs", "jobs.dlq"),
        (r"^(?!amq\.|tmp)b|c", "xc", "amq.b"),
        (r"(?i)^orders(?-i:X)", "ORDERSX", "ORDERSx"),
        (r"^(?:(?i)a|b)c(?!d)", "Bc", "BC"),
        (r"^(a|b)\.\1$", "b.b", "a.b"),
        (r"^(?<side>a|b)\k<side>0$", "aa0", "ab0"),
        (r"^a*+b|^(?>x+)x", "aab", "xx"),
        (r"^\Qa.b\E+$", "a.bb", "axb"),
        (r"^[]a&&[]+\<$", "]&[<", "b<"),
        (r"^[[:upper:][:digit:]_]+\z", "A_1", "a"),
        (r"(?x) ^ a \. b # comment", "a.b", "a . b"),
        (r"\bjobs\b", "my-jobs", "my_jobs"),
        (r"^.{2}$", "é", "ab.c"),
        (r"^\w\W$", "é", "ab"),
        (r"^a{,2}$", "a{,2}", "aa"),
    ] {
        let compiled = Pattern::for_names(pattern).unwrap();
        assert_eq!(compiled.matches_name(matching), Ok(true), "{pattern} on {matching}");
        assert_eq!(compiled.matches_name(other), Ok(false), "{pattern} on {other}");
    }
}

#[test]
fn backtracking_keeps_the_meaning_of_ecma() {
    for (pattern, matching, other) in [
        (r"^(?!\s*$).+", "x", " \u{feff}"),
        (r"^(?=.*\d)(?=.*[a-z]).{4,}$", "é1a😀", "abc١"),
        (r"^(?!x)\w+$", "a_", "a\n"),
        (r"(?<![a-z])a\b", "éaé", "ab"),
        (r"(?<=\d{2}|x)-", "12-", "1-"),
        (r#"^(["'])?a\1$"#, "a", "'a"),
        (r"^(?=)[^]$", "\n", ""),
    ] {
        assert_eq!(search(pattern, matching).0, Ok(true), "{pattern} on {matching}");
        assert_eq!(search(pattern, other).0, Ok(false), "{pattern} on {other}");
    }
}

#[test]
fn forms_that_only_java_defines_have_its_meaning() {
    for (pattern, matching, other) in [
        (r"\A\p{Alnum}+\z", "a1", "é1"),
        (r"(?m)\Aa\z", "a", "a\na"),
        (r"a\Z", "a\r\n", "a\n\n"),
        (r"^\Qa.b\E+$", "a.bb", "axb"),
        (r"^[\Q^]\E\p{XDigit}]+$", "]^fF", "g"),
        (r"^\p{Punct}\P{Graph}$", "$é", "¿é"),
        (r"^\h\R\V$", "\u{a0}\r\na", " \n\n"),
        (r"^\pL\p{IsLatin}\p{InGreek}\p{javaLowerCase}$", "яéλß", "яλλß"),
        (r"^\x{1F600}\e\a$", "😀\u{1b}\u{7}", "😀ea"),
        (r"(?xiu) ^ é \. b # comment", "É.b", "é . b"),
    ] {
        for pattern in [pattern.to_owned(), format!("(?=){pattern}")] {
            assert_eq!(search(&pattern, matching).0, Ok(true), "{pattern} on {matching}");
            assert_eq!(search(&pattern, other).0, Ok(false), "{pattern} on {other}");
        }
    }
}

#[test]
fn forms_that_java_reads_differently_keep_their_meaning_and_are_reported() {
    for (pattern, matching, form) in [
        (r"^\p{Alpha}$", "é", r"\p{Alpha}"),
        (r"^[a-z&&b]$", "&", "`&&`"),
        (r"^[a[0-9]]$", "[]", "nested class"),
        (r"^[^]a]$", "xa]", "start of a class"),
        (r"^\v$", "\u{b}", "vertical tab"),
    ] {
        assert_eq!(search(pattern, matching).0, Ok(true), "{pattern}");
        assert!(compile(pattern, Dialect::Ecma).unwrap().ambiguity().unwrap().contains(form), "{pattern}");
    }
    for pattern in [r"\A\p{Alnum}\Q[&&\E", r"^[a&\[]&&\p{L}[^]$"] {
        assert_eq!(compile(pattern, Dialect::Ecma).unwrap().ambiguity(), None, "{pattern}");
    }
}

/// An empty look-ahead changes no result, but selects backtracking.
#[test]
fn backtracking_agrees_with_the_automaton() {
    let parts =
        ["", "a", "b*", "(a|ab)+", "^", "$", "[^a]?", "|", "(?:a*){2}", r"\b", "(?i)A", ".*", "(|a)*"];
    let texts = ["", "a", "b", "ab", "ba", "aab", "a b", "abab", "éA"];
    for (index, first) in parts.iter().enumerate() {
        for (second, third) in parts.iter().zip(parts.iter().cycle().skip(index)) {
            let pattern = format!("{first}{second}{third}");
            let plain = compile(&pattern, Dialect::Ecma).unwrap();
            let backtracking = compile(&format!("{pattern}(?=)"), Dialect::Ecma).unwrap();
            for text in texts {
                assert_eq!(backtracking.matches_name(text), plain.matches_name(text), "{pattern} on {text}");
            }
        }
    }
}

#[test]
fn ordinary_patterns_work_on_long_texts() {
    let text = "word ".repeat(8_000);
    for pattern in [r"^(?!\s*$).+$", r"^((?!secret).)*$", r".*(?<!\.dlq)$"] {
        assert_eq!(search(pattern, &text).0, Ok(true), "{pattern}");
    }
    let name = format!("{}.dlq", "a".repeat(251));
    assert_eq!(Pattern::for_names(r".*(?<!\.dlq)$").unwrap().matches_name(&name), Ok(false));
}

#[test]
fn every_kind_of_work_counts_as_steps() {
    let text = "a".repeat(2000);
    for pattern in [
        "a{1000}b",
        "^(a|aa)*(?=b)",
        "(?=.*b)",
        // The library alone would count no backtrack for these look-aheads.
        "^(?:(?=(?:(?=(?:(?=.*$).)*$).)*$).)*$",
        &format!("{}(?!)", "(|)".repeat(40)),
        r"^(a*)*\1b",
    ] {
        assert_eq!(search(pattern, &text), (Err(OutOfSteps), 4096 + 64 * text.len()), "{pattern}");
    }
    let (_, steps) = search("^(?!b).*$", &text);
    assert!(steps > text.len(), "{steps}");
}

#[test]
fn errors_tell_invalid_patterns_from_unsupported_ones() {
    for pattern in ["(", "[a", "[]", "*", "a{1}{2}", "(?#", "\\"] {
        assert!(matches!(Pattern::for_names(pattern), Err(PatternError::Invalid(_))), "{pattern}");
    }
    let deep = format!("(?=){}a{}", "(".repeat(200), ")".repeat(200));
    for pattern in ["(?<=a+)b", r"\1(a)", r"\y", "[[:nothing:]]", r"\p{Nothing}", &deep] {
        assert!(matches!(Pattern::for_names(pattern), Err(PatternError::Unsupported(_))), "{pattern}");
    }
    for pattern in ["(a{1000}){1000}", &format!("(?i){}", r"[a\S]".repeat(20))] {
        assert!(matches!(Pattern::for_names(pattern), Err(PatternError::TooLarge(_))), "{pattern}");
    }
    assert_eq!(Pattern::new("a", Dialect::Ecma, &mut 100).unwrap_err(), PatternError::OutOfMemory);
}

#[test]
fn the_deepest_pattern_fits_a_small_stack() {
    let test = || {
        let nested = |depth| format!("(?=){}a{}", "(".repeat(depth), ")+".repeat(depth));
        assert!((10..70).map(|depth| Pattern::for_names(&nested(depth))).any(|result| result.is_err()));
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}
