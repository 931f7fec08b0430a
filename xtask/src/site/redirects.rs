//! Turns `docs/redirects.txt` into mdBook's table of redirects. Released programs and alerts link to the old addresses.

use anyhow::Context;

use super::links::site_path;

/// Returns the table for `book.toml`. Each line of `list` has an old and a new address, which are pages in `docs` with an
/// optional anchor.
pub(super) fn table(list: &str) -> anyhow::Result<String> {
    let mut rows = vec!["\n[output.html.redirect]\n".to_owned()];
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (old, new) = line.split_once(' ').with_context(|| format!("{line:?} lacks the new address"))?;
        // The target is relative, because the site also works from a folder.
        let up = "../".repeat(old.matches('/').count());
        rows.push(format!("\"/{}\" = \"{up}{}\"\n", address(old)?, address(new)?));
    }
    Ok(rows.concat())
}

/// The address on the site of `PAGE.md` or `PAGE.md#ANCHOR`.
fn address(link: &str) -> anyhow::Result<String> {
    let (page, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
    let page = site_path(page);
    let stem = page.strip_suffix(".md").with_context(|| format!("{link} is not a page"))?;
    Ok(format!("{stem}.html{anchor}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_addresses_lead_to_relative_ones() {
        let list = "# Comment\nops/README.md ops/b.md#c\n\nops/k/a.md#d README.md\ne.md#f e.md#g\n";
        assert_eq!(
            Vec::from_iter(table(list).unwrap().lines().skip(2)),
            [
                r#""/ops/index.html" = "../ops/b.html#c""#,
                r#""/ops/k/a.html#d" = "../../index.html""#,
                r#""/e.html#f" = "e.html#g""#
            ]
        );
    }

    #[test]
    fn a_line_without_two_pages_is_an_error() {
        for list in ["a.md", "a.md b.html", "a b.md"] {
            assert!(table(list).is_err(), "{list}");
        }
    }
}
