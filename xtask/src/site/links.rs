//! Rewrites the links of a page, which are written for the repository, so that they work on the site.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, ensure};

/// The pages of the manual. All paths are relative to `docs`.
pub(super) struct Manual<'a> {
    root: &'a Path,
    source_url: Option<&'a str>,
    pages: BTreeSet<String>,
    /// The images that the rewritten pages show.
    images: BTreeSet<String>,
}

/// `[text](target)` or `![text](target)`.
struct Link<'a> {
    /// Its place in the page, without the `!` of an image.
    span: Range<usize>,
    text: &'a str,
    target: &'a str,
    is_image: bool,
}

impl<'a> Manual<'a> {
    /// Reads the list of pages from the text of `SUMMARY.md`.
    pub(super) fn new(root: &'a Path, summary: &str, source_url: Option<&'a str>) -> anyhow::Result<Self> {
        let mut pages = BTreeSet::new();
        for link in links(summary).iter().filter(|link| !link.target.is_empty()) {
            let page = resolve("SUMMARY.md", link.target);
            pages.insert(page.with_context(|| format!("SUMMARY.md lists {}, outside docs", link.target))?);
        }
        Ok(Self { root, source_url, pages, images: BTreeSet::new() })
    }

    pub(super) fn pages(&self) -> BTreeSet<String> {
        self.pages.clone()
    }

    pub(super) fn images(&self) -> &BTreeSet<String> {
        &self.images
    }

    /// Returns the `text` of `page` as the site needs it.
    pub(super) fn rewrite(&mut self, page: &str, text: &str) -> anyhow::Result<String> {
        let (mut result, mut copied) = (String::new(), 0);
        for link in links(text) {
            if let Some(replacement) = self.replacement(page, &link)? {
                result.extend([&text[copied..link.span.start], replacement.as_str()]);
                copied = link.span.end;
            }
        }
        result.push_str(&text[copied..]);
        Ok(result)
    }

    /// Returns `None` if the link stays as it is.
    fn replacement(&mut self, page: &str, link: &Link<'_>) -> anyhow::Result<Option<String>> {
        let Link { text, target, .. } = *link;
        let (file, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));
        if file.is_empty() || is_external(file) {
            return Ok(None);
        }
        let path = resolve(&format!("docs/{page}"), file).filter(|path| self.root.join(path).exists());
        let path = path.with_context(|| format!("the link to {target} is broken"))?;
        let in_docs = path.strip_prefix("docs/");
        if link.is_image {
            ensure!(in_docs.is_some(), "the image {target} must be in docs");
            self.images.extend(in_docs.map(str::to_owned));
            return Ok(None);
        }
        let is_page = |page: &str| self.pages.contains(page);
        Ok(Some(if in_docs.is_some_and(is_page) {
            format!("[{text}]({}{anchor})", site_path(file))
        } else if in_docs.is_some_and(|folder| is_page(&format!("{folder}/README.md"))) {
            format!("[{text}]({}/index.md{anchor})", file.trim_end_matches('/'))
        } else if path == "docs/SUMMARY.md" {
            // The site shows the table of contents beside every page.
            text.to_owned()
        } else if let Some(url) = self.source_url {
            format!("[{text}]({}/{path}{anchor})", url.trim_end_matches('/'))
        } else if text.trim_matches(['`', '/']) == path {
            format!("`{path}` in the source repository")
        } else {
            format!("{text} (`{path}` in the source repository)")
        }))
    }
}

/// The name of a page on the site, where a folder's `README.md` is its index.
pub(super) fn site_path(page: &str) -> String {
    match page.strip_suffix("README.md") {
        Some(folder) if folder.is_empty() || folder.ends_with('/') => format!("{folder}index.md"),
        _ => page.to_owned(),
    }
}

pub(super) fn is_external(target: &str) -> bool {
    target.contains("://") || target.starts_with("mailto:")
}

/// The path that `target` names on `page`, or `None` if it leaves the folder to which `page` is relative.
pub(super) fn resolve(page: &str, target: &str) -> Option<String> {
    if target.starts_with('/') {
        return None;
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// The inline links of a page, without those in code. A link's text may span lines.
fn links(text: &str) -> Vec<Link<'_>> {
    let (mut found, mut brackets) = (Vec::new(), Vec::new());
    let (mut line_start, mut is_fenced, mut is_code) = (0, false, false);
    for line in text.split_inclusive('\n') {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        if is_fence || is_fenced || line.trim().is_empty() {
            brackets.clear();
            is_code = false;
        } else {
            for (at, character) in line.char_indices().map(|(at, character)| (line_start + at, character)) {
                match character {
                    '`' => is_code = !is_code,
                    '[' if !is_code => brackets.push(at),
                    ']' if !is_code => found.extend(brackets.pop().and_then(|open| link_at(text, open, at))),
                    _ => {}
                }
            }
        }
        line_start += line.len();
    }
    found
}

/// The link whose text is between the brackets at `open` and `close`, if a target follows them.
fn link_at(text: &str, open: usize, close: usize) -> Option<Link<'_>> {
    let (target, _) = text[close..].strip_prefix("](")?.split_once(')')?;
    Some(Link {
        span: open..close + "]()".len() + target.len(),
        text: &text[open + 1..close],
        target,
        is_image: text[..open].ends_with('!'),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUMMARY: &str = "[Home](README.md)\n- [Part]()\n  - [Run](ops/README.md)\n  - [A](ops/a.md)\n";

    /// Rewrites `text` as the page `docs/ops/a.md`, and returns it with its images.
    fn rewrite(text: &str, source_url: Option<&str>) -> anyhow::Result<(String, Vec<String>)> {
        let root = tempfile::tempdir()?;
        for file in ["docs/README.md", "docs/ops/README.md", "docs/adr/1.md", "docs/i.png", "examples/x.py"] {
            crate::site::write(&root.path().join(file), b"")?;
        }
        let mut manual = Manual::new(root.path(), SUMMARY, source_url)?;
        Ok((manual.rewrite("ops/a.md", text)?, manual.images().iter().cloned().collect()))
    }

    #[test]
    fn links_to_a_readme_lead_to_the_index() {
        let (text, _) = rewrite("[a](README.md#x), [b\nc](../README.md) and [d](../ops/)", None).unwrap();
        assert_eq!(text, "[a](index.md#x), [b\nc](../index.md) and [d](../ops/index.md)");
    }

    #[test]
    fn a_link_that_leaves_the_manual_shows_the_path_or_leads_to_the_repository() {
        let page = "[why](../adr/1.md#cost), [`examples/x.py`](../../examples/x.py)";
        assert_eq!(
            rewrite(page, None).unwrap().0,
            "why (`docs/adr/1.md` in the source repository), `examples/x.py` in the source repository"
        );
        assert_eq!(
            rewrite(page, Some("https://h.example/r/")).unwrap().0,
            "[why](https://h.example/r/docs/adr/1.md#cost), [`examples/x.py`](https://h.example/r/examples/x.py)"
        );
    }

    #[test]
    fn code_images_anchors_and_other_sites_stay() {
        let page = "`a[0](b)` ![i](../i.png) [c](#d) [e](https://h.example/README.md)\n```\n[f](g.md)\n```\n";
        assert_eq!(rewrite(page, None).unwrap(), (page.to_owned(), vec!["i.png".to_owned()]));
    }

    #[test]
    fn missing_files_and_pages_outside_docs_are_errors() {
        for page in ["[a](absent.md)", "[a](../../../x.md)", "![a](../../examples/x.py)"] {
            assert!(rewrite(page, None).is_err(), "{page}");
        }
        assert!(Manual::new(Path::new("."), "[a](../README.md)", None).is_err());
    }
}
