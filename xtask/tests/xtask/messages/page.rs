//! The page as text.

use std::fmt::Write;

use super::{
    parse::{File, Item, Kind},
    words::meaning,
};

const HEAD: &str = "# Message reference

`cargo xtask messages` generates this page from [`proto/`](../../proto), and a test checks that it is current. The [other protocol pages](README.md)
describe how the methods work together.

All services use standard gRPC over HTTP/2 with the protobuf encoding. Field numbers are never reused. A failed call has a gRPC status with a
`google.rpc.ErrorInfo` in `grpc-status-details-bin`; see [errors](../errors/README.md).
";

pub(crate) fn page(files: &[(File, String)]) -> String {
    let mut out = HEAD.to_owned();
    for (file, path) in files {
        let _ = write!(out, "\n## `{}`: [{path}](../../{path})\n", file.package);
        if !file.doc.is_empty() {
            let _ = write!(out, "\n{}\n", file.doc);
        }
        for item in &file.items {
            render(item, &mut out);
        }
    }
    out
}

fn render(item: &Item, out: &mut String) {
    let kind = match item.kind {
        Kind::Service => "service ",
        Kind::Message => "",
        Kind::Enum => "enum ",
    };
    let _ = write!(out, "\n### {kind}`{}`\n", item.name);
    let doc = if item.doc.is_empty() { meaning("", &item.name).unwrap_or("") } else { &item.doc };
    if !doc.is_empty() {
        let _ = write!(out, "\n{doc}\n");
    }
    if item.lines.is_empty() {
        out.push_str("\nNo fields.\n");
        return;
    }
    out.push_str(match item.kind {
        Kind::Service => "\n| method | request -> response | description |\n| --- | --- | --- |\n",
        Kind::Message => "\n| number | type | field | description |\n| ---: | --- | --- | --- |\n",
        Kind::Enum => "\n| value | name | description |\n| ---: | --- | --- |\n",
    });
    for line in &item.lines {
        let one = line.oneof.as_ref().map(|o| format!("one of `{o}`. ")).unwrap_or_default();
        let (name, of, number) = (&line.name, &line.of, line.number);
        let what = if line.doc.is_empty() { silent(item, name, number) } else { &line.doc };
        let what = format!("{one}{what}").replace('|', "\\|");
        let _ = match item.kind {
            Kind::Service => writeln!(out, "| `{name}` | `{of}` | {what} |"),
            Kind::Message => writeln!(out, "| {number} | `{of}` | `{name}` | {what} |"),
            Kind::Enum => writeln!(out, "| {number} | `{name}` | {what} |"),
        };
    }
}

/// What a line is whose file says nothing of it.
fn silent<'a>(item: &'a Item, name: &str, number: i32) -> &'a str {
    match item.kind {
        Kind::Enum if number == 0 && name.ends_with("_UNSPECIFIED") => "Not set.",
        Kind::Service => meaning(&item.name, name).unwrap_or("See its request and response."),
        Kind::Enum | Kind::Message => meaning(&item.name, name).unwrap_or(""),
    }
}
