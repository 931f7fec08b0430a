//! The dialects of path patterns in ignore files and in Argo CD.

/// Whether `text` matches a pattern with `*`, `?` and classes, none of which matches a slash.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    without_negation(&pattern.replace('{', r"\{"), text)
}

/// As [`matches`], but a slash is a character like any other, and `{a,b}` stands for either alternative.
pub(super) fn matches_with_braces(pattern: &str, text: &str) -> bool {
    without_negation(&pattern.replace('/', "\0"), &text.replace('/', "\0"))
}

fn without_negation(pattern: &str, text: &str) -> bool {
    let escape = if pattern.starts_with('!') { r"\" } else { "" };
    fast_glob::glob_match(format!("{escape}{pattern}"), text)
}

/// Whether the lines of an ignore file exclude a file, given by its path from that folder. `None` if no line matches.
pub(super) fn ignores(lines: &str, path: &str) -> Option<bool> {
    let mut rules = lines.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let last = rules.rfind(|line| {
        let rule = line.trim_start_matches('!');
        let start = if rule.trim_end_matches('/').contains('/') { "" } else { "**/" };
        let pattern = format!("{start}{}", rule.trim_matches('/'));
        // A folder stands for everything in it.
        let mut folders = path.match_indices('/').map(|(end, _)| &path[..end]);
        folders.any(|folder| matches(&pattern, folder)) || (!rule.ends_with('/') && matches(&pattern, path))
    });
    last.map(|line| !line.starts_with('!'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_patterns_of_argo_cd_have_alternatives_and_cross_folders() {
        for pattern in ["a/t.{yaml,yml}", "*.yaml", "{a.json,*/[r-u].*}"] {
            assert!(matches_with_braces(pattern, "a/t.yaml"), "{pattern}");
        }
        for pattern in ["*.yaml", "a/{t}.yaml", "!b"] {
            assert!(!matches(pattern, "a/t.yaml"), "{pattern}");
        }
    }

    #[test]
    fn the_last_matching_line_decides() {
        for (lines, expected) in [
            ("*.md\n# shop", None),
            ("shop", Some(true)),
            ("teams", Some(true)),
            ("/shop", None),
            ("teams/**/or?ers.*", Some(true)),
            ("orders.yaml/", None),
            ("/*\n!/teams/", Some(false)),
        ] {
            assert_eq!(ignores(lines, "teams/shop/orders.yaml"), expected, "{lines}");
        }
    }
}
