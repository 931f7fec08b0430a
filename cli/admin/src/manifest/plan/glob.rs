//! Matches paths against the patterns of `.sourceignore` files and of Argo CD.

/// Whether `text` matches a pattern in which `*` stands for any characters and `?` for one.
pub(super) fn matches(pattern: &str, text: &str) -> bool {
    let [pattern, text] = [pattern, text].map(|text| text.chars().collect::<Vec<char>>());
    let fits = |part: usize, item: usize| pattern[part] == '?' || pattern[part] == text[item];
    sequence(pattern.len(), text.len(), &|part| pattern[part] == '*', &fits)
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
    use super::ignores;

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
