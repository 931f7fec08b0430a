//! A plan as Markdown. The manifests may come from anybody, so their text must not become markup, links or mentions.

use tidemill_types::text::escape;

use super::{
    finding::{Finding, Findings},
    prune::EXCLUSION_ADVICE,
    repeats,
    report::{heading, lines_below, subject, totals, verdict},
};

/// A comment on GitHub has at most 65,536 characters.
const MAX_BYTES: usize = 60_000;
/// The words after which a finding quotes a program's message.
const PROGRAMS: [&str; 3] = ["helm:", "kubectl:", "kustomize:"];

pub(super) fn document(findings: &Findings) -> String {
    let mut text = format!("### Tidemill plan\n\n**{}** {}\n", verdict(findings), totals(findings));
    text.extend(findings.notes.iter().map(|note| format!("\nNote: {}\n", inline(note))));
    let mut section = None;
    let all = repeats::left_out(&findings.all);
    for (index, finding) in all.iter().enumerate() {
        let item = item(finding, findings);
        if text.len() + item.len() > MAX_BYTES {
            let more = all.len() - index;
            return text
                + &format!(
                    "\n{more} more findings do not fit here. `tidemill plan` without `-o` lists all.\n"
                );
        }
        if section.replace(heading(finding)) != Some(heading(finding)) {
            text += &format!("\n#### {}\n\n", heading(finding));
        }
        text += &item;
    }
    text
}

fn item(finding: &Finding, findings: &Findings) -> String {
    let mut item =
        format!("- {}: {}\n", code(&escape(&subject(finding, findings))), inline(&finding.message));
    item.extend(lines_below(finding, findings).iter().map(|line| format!("  - {}\n", inline(line))));
    item
}

/// Puts every word that could have a meaning in Markdown into a code span. A backslash would not stop mentions and links.
fn inline(text: &str) -> String {
    let text = escape(text);
    let mut parts: Vec<String> = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        if let Some((command, after)) = quoted(rest) {
            parts.push(code(command));
            rest = after.trim_start();
        } else {
            let (first, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
            parts.push(word(first, parts.is_empty()));
            rest = after.trim_start();
            if PROGRAMS.contains(&first) && !rest.is_empty() {
                let (span, advice) = program_message(rest);
                parts.push(span);
                rest = advice;
            }
        }
    }
    parts.join(" ")
}

/// Returns the program's message with which `text` begins as one code span, and the plan's advice after it.
fn program_message(text: &str) -> (String, &str) {
    let end = text.find(EXCLUSION_ADVICE).and_then(|at| Some((text[..at].strip_suffix("; ")?, &text[at..])));
    match end {
        Some((message, advice)) if !message.is_empty() => (code(message) + ";", advice),
        _ => (code(text), ""),
    }
}

/// If `text` begins with whole words between backticks, returns them and the rest.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let (inner, after) = text.strip_prefix('`')?.split_once('`')?;
    let ends_word = after.is_empty() || after.starts_with(char::is_whitespace);
    (ends_word && !inner.trim().is_empty()).then_some((inner, after))
}

fn word(word: &str, is_first: bool) -> String {
    let stem = word.trim_end_matches([',', ';', ':', '.']);
    // A number at the start of a line can begin a list.
    let starts_list = is_first && word.starts_with(|c: char| c.is_ascii_digit());
    if is_plain(stem) && !starts_list {
        word.to_owned()
    } else if stem.is_empty() {
        code(word)
    } else {
        code(stem) + &word[stem.len()..]
    }
}

fn is_plain(word: &str) -> bool {
    let starts_well = word.starts_with(|c: char| c.is_alphanumeric() || "(\"'".contains(c));
    word == "->" || starts_well && word.chars().all(|c| c.is_alphanumeric() || "()\"'%-".contains(c))
}

fn code(text: &str) -> String {
    let longest_run = text.split(|c: char| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest_run + 1);
    let padding = if longest_run > 0 { " " } else { "" };
    format!("{fence}{padding}{text}{padding}{fence}")
}

#[cfg(test)]
mod tests {
    use super::inline;

    #[test]
    fn only_harmless_words_stay_outside_code_spans() {
        for (text, expected) in [
            (
                "topic shop-orders (old) grows by 50%, then stops.",
                "topic shop-orders (old) grows by 50%, then stops.",
            ),
            ("spec.retention.time: 7d -> 1d", "`spec.retention.time`: 7d -> 1d"),
            ("@team #1 :tada: www.example.com", "`@team` `#1` `:tada`: `www.example.com`"),
            (
                "[a](http://b) <img src=x> **c** a|b &lt;",
                "`[a](http://b)` `<img` `src=x>` `**c**` `a|b` `&lt`;",
            ),
            ("a` ``b", "`` a` `` ``` ``b ```"),
            ("a\n# b\u{1b}[2J", "`a\\n#` `b\\u{1b}[2J`"),
            ("see `tidemill meta --help` first", "see `tidemill meta --help` first"),
            ("`a`@team `` @all", "`` `a`@team `` ``` `` ``` `@all`"),
            ("helm: Error: a/b.yaml: {} @all", "helm: `Error: a/b.yaml: {} @all`"),
            ("kubectl: a` @all `b", "kubectl: `` a` @all `b ``"),
            (
                "helm: no a.b; if it has no Tidemill objects, add `/a` @all",
                "helm: `no a.b`; if it has no Tidemill objects, add `/a` `@all`",
            ),
            ("1. --- ...", "`1`. `---` `...`"),
        ] {
            assert_eq!(inline(text), expected);
        }
    }
}
