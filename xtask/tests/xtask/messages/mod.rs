//! `cargo xtask messages`: docs/protocol/messages.md, every message of every service field by field, out of `proto/`.

mod page;
mod parse;
mod words;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

/// The page, from the top of the checkout.
const PAGE: &str = "docs/protocol/messages.md";

fn render(root: &Path) -> anyhow::Result<String> {
    let mut paths = Vec::new();
    collect(&root.join("proto/tidemill"), &mut paths)?;
    paths.sort();
    let mut files = Vec::new();
    for path in paths {
        let shown = path.strip_prefix(root).unwrap_or(&path).display().to_string();
        let text = fs::read_to_string(&path).with_context(|| format!("cannot read {shown}"))?;
        files.push((parse::parse(&text).with_context(|| shown.clone())?, shown));
    }
    Ok(page::page(&files))
}

fn collect(dir: &Path, out: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    for item in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        let path = item?.path();
        if path.is_dir() {
            collect(&path, out)?;
        } else if path.extension().is_some_and(|e| e == "proto") {
            out.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::{self, root};

    #[test]
    fn the_page_is_what_the_proto_files_say() {
        let page = render(&root()).unwrap();
        generated::check(PAGE, &page, "messages").unwrap();
        assert!(page.matches("\n### ").count() > 150, "few messages were found");
    }

    #[test]
    fn what_cannot_be_read_is_an_error() {
        let ok = "syntax = \"proto3\";\npackage a.b;\n// M.\nmessage M {\n  // F.\n  repeated string f = 3; // G.\n  oneof o {\n    int64 n = 4;\n  }\n  message In {}\n}\n";
        let file = parse::parse(ok).unwrap();
        assert_eq!(file.items.len(), 2);
        assert_eq!(file.items[1].name, "M.In");
        let line = &file.items[0].lines[0];
        assert_eq!((&*line.name, line.number, &*line.of, &*line.doc), ("f", 3, "repeated string", "F. G."));
        assert_eq!(file.items[0].lines[1].oneof.as_deref(), Some("o"));
        for bad in
            ["message M {", "string f = 1;", "message M {\n  string f = x;\n}", "message M {\n  string\n}"]
        {
            assert!(parse::parse(bad).is_err(), "{bad}");
        }
    }
}
