//! Checks the built site: every link leads to a file and an anchor, and no page loads anything from the network.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Context;

use super::links::{is_external, resolve};

/// The paths of all files in `site`, relative to it.
pub(crate) fn files(site: &Path) -> anyhow::Result<BTreeSet<String>> {
    let (mut files, mut folders) = (BTreeSet::new(), vec![site.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else {
                files.insert(path.strip_prefix(site)?.to_string_lossy().into_owned());
            }
        }
    }
    Ok(files)
}

/// One line for each reference that does not work in a folder without a network. Only `<a>` may name another site.
pub(super) fn broken_links(site: &Path, files: &BTreeSet<String>) -> anyhow::Result<Vec<String>> {
    let mut pages = BTreeMap::new();
    for file in files.iter().filter(|file| Path::new(file).extension().is_some_and(|end| end == "html")) {
        pages.insert(file.as_str(), fs::read_to_string(site.join(file)).with_context(|| file.clone())?);
    }
    let mut broken = Vec::new();
    for (&page, html) in &pages {
        for (element, target) in references(html) {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let path = if file.is_empty() { Some(page.to_owned()) } else { resolve(page, file) };
            let has_anchor = |path: &str| {
                anchor.is_empty()
                    || pages.get(path).is_some_and(|to| to.contains(&format!(" id=\"{anchor}\"")))
            };
            let works = if is_external(target) {
                element == "a"
            } else {
                path.is_some_and(|path| files.contains(&path) && has_anchor(&path))
            };
            if !works {
                broken.push(format!("{page}: {target}"));
            }
        }
    }
    Ok(broken)
}

/// The values of all `href` and `src` attributes, each with the name of its element.
fn references(html: &str) -> impl Iterator<Item = (&str, &str)> {
    html.split('<').filter_map(|rest| {
        let (tag, _) = rest.split_once('>')?;
        let (_, value) = tag.split_once(" href=\"").or_else(|| tag.split_once(" src=\""))?;
        Some((tag.split_whitespace().next()?, value.split_once('"')?.0))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_files_missing_anchors_and_downloads_are_reported() {
        let site = tempfile::tempdir().unwrap();
        let page = r##"<h2 id="here"><a href="#here"></a><a href="../index.html#top"></a><a href="https://h.example/"></a>
            <a href="../index.html#absent"></a><img src="absent.png"><a href="/index.html"></a>
            <script src="https://h.example/x.js"></script><code>&lt;a href="text"&gt;</code>"##;
        crate::site::write(&site.path().join("index.html"), br#"<h1 id="top">"#).unwrap();
        crate::site::write(&site.path().join("ops/a.html"), page.as_bytes()).unwrap();
        assert_eq!(
            broken_links(site.path(), &files(site.path()).unwrap()).unwrap(),
            ["../index.html#absent", "absent.png", "/index.html", "https://h.example/x.js"]
                .map(|target| format!("ops/a.html: {target}"))
        );
    }
}
