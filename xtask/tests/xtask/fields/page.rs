//! The page as text.

use std::collections::BTreeMap;
use std::fmt::Write;

use anyhow::{Context, bail};

use super::parse::{Body, Field, Of, Type, Variant};

/// How things are written down, the same on all pages.
const NOTATION: &str = "
## Encoding

A value is the concatenation of its parts. There is no padding, and there are no lengths other than those listed here.

| type | bytes |
| --- | --- |
| `bool` | one, 0 or 1 |
| `u8` | one |
| `u16`, `u32`, `u64` | varint: 7 bits per byte, least significant first, with the top bit set on all bytes but the last |
| `i16`, `i32`, `i64` | zigzag, then varint: 0, -1, 1, -2 are written as 0, 1, 2, 3 |
| `String` | length in bytes as varint, then UTF-8 |
| `Uuid` | `10` (the length as varint), then its 16 bytes |
| N bytes | exactly N, without a length |
| optional X | `00`; or `01`, then X |
| list of X | the count as varint, then each element |
| map of K to V | the count as varint, then each key and value in ascending key order |
| X else Y | `00`, then X; or `01`, then Y |
| (X, Y) | X, then Y |
| nothing | none |
| a type with fields | its fields, in the order of the table |
| a type with variants | the number of the variant as varint, then its fields |

`None` means an absent optional value. References such as R16, M22 and 1.6 are [numbered rules](../../../../docs/protocol/rules.md).
";

/// Types without an end of their own.
const PLAIN: [&str; 9] = ["bool", "u8", "u16", "u32", "u64", "i16", "i32", "i64", "String"];

/// Types whose bytes are written by hand, and what is different.
const BY_HAND: [(&str, &str); 4] = [
    ("TopicControl", "If there are `growths`, the byte 2 precedes `tombstone`. Otherwise they are omitted."),
    (
        "Member",
        "In the byte of `restarting`, bit 0x40 is set if `node` is present, and bit 0x20 holds `stalled`. An empty node is omitted.",
    ),
    (
        "TopicConfig",
        "In the first byte, that of `copies`, bit 0x80 is set if `cleanup` is present, and bit 0x40 if `settings` is. An all-zero \
         `Cleanup` and empty settings are omitted.",
    ),
    (
        "GroupConfig",
        "In the first byte, that of `mode`, bit 0x40 is set if `settings` is present. Empty settings are omitted.",
    ),
];

/// Writes all types that the `roots` lead to, in the order in which they are met.
pub(crate) fn page(head: &str, types: &BTreeMap<String, Type>, roots: &[&str]) -> anyhow::Result<String> {
    let mut met = Vec::new();
    for root in roots {
        walk(&Of::Name((*root).to_owned()), types, &mut met)?;
    }
    let mut out = format!(
        "{head}{NOTATION}\n## Ids and names\n\n| type | encoded as | description |\n| --- | --- | --- |\n"
    );
    let mut same: Vec<_> = met.iter().filter(|(_, t)| matches!(t.body, Body::Same(_))).collect();
    same.sort_by_key(|(name, _)| *name);
    for (name, t) in same {
        if let Body::Same(of) = &t.body {
            let _ = writeln!(out, "| `{name}` | {} | {} |", shown(of, types), cell(&t.doc));
        }
    }
    out.push_str("\n## Types\n");
    for (name, t) in &met {
        let by_hand = BY_HAND.iter().find(|(n, _)| n == name && !t.derived).map_or("", |(_, what)| *what);
        match &t.body {
            Body::Same(_) => continue,
            Body::Fields(fields) => {
                let _ = write!(out, "\n### `{name}`\n\n{}\n", [&*t.doc, by_hand].join(" ").trim());
                out.push_str("\n| field | type | description |\n| --- | --- | --- |\n");
                for f in fields {
                    out.push_str(&line(f, types));
                }
            }
            Body::Variants(variants) => {
                let _ = write!(out, "\n### `{name}`\n\n{}\n", t.doc);
                out.push_str(
                    "\n| number | variant or field | type | description |\n| ---: | --- | --- | --- |\n",
                );
                for (n, v) in variants.iter().enumerate() {
                    out.push_str(&variant(n, v, types));
                }
            }
        }
    }
    Ok(out)
}

fn variant(n: usize, v: &Variant, types: &BTreeMap<String, Type>) -> String {
    let (named, unnamed): (Vec<_>, Vec<_>) = v.fields.iter().partition(|f| !f.name.is_empty());
    let of: Vec<_> = unnamed.iter().map(|f| shown(&f.of, types)).collect();
    let mut out = format!("| {n} | **`{}`** | {} | {} |\n", v.name, of.join(", "), cell(&v.doc));
    for f in named {
        let _ = write!(out, "| {}", line(f, types));
    }
    out
}

fn line(f: &Field, types: &BTreeMap<String, Type>) -> String {
    format!("| `{}` | {} | {} |\n", f.name, shown(&f.of, types), cell(&f.doc))
}

fn cell(doc: &str) -> String {
    doc.replace('|', "\\|")
}

/// A type in a cell, with a link to its table.
fn shown(of: &Of, types: &BTreeMap<String, Type>) -> String {
    let inner = |of: &Of| shown(of, types);
    match of {
        Of::Nothing => "nothing".to_owned(),
        Of::Bytes(count) => format!("{count} bytes"),
        Of::Name(name) => match types.get(name).map(|t| &t.body) {
            None | Some(Body::Same(_)) => format!("`{name}`"),
            Some(_) => format!("[`{name}`](#{})", name.to_lowercase()),
        },
        Of::Optional(of) => format!("optional {}", inner(of)),
        Of::List(of) => format!("list of {}", inner(of)),
        Of::Map(key, value) => format!("map of {} to {}", inner(key), inner(value)),
        Of::Either(one, other) => format!("{} else {}", inner(one), inner(other)),
        Of::Tuple(parts) => format!("({})", parts.iter().map(inner).collect::<Vec<_>>().join(", ")),
    }
}

/// Collects the types that `of` needs, itself first.
fn walk<'a>(
    of: &Of,
    types: &'a BTreeMap<String, Type>,
    met: &mut Vec<(&'a str, &'a Type)>,
) -> anyhow::Result<()> {
    match of {
        Of::Nothing | Of::Bytes(_) => Ok(()),
        Of::Optional(of) | Of::List(of) => walk(of, types, met),
        Of::Map(a, b) | Of::Either(a, b) => {
            walk(a, types, met)?;
            walk(b, types, met)
        }
        Of::Tuple(parts) => parts.iter().try_for_each(|p| walk(p, types, met)),
        Of::Name(name) if PLAIN.contains(&&**name) || name == "Uuid" => Ok(()),
        Of::Name(name) => {
            let (name, t) = types.get_key_value(name).with_context(|| format!("no type {name} was found"))?;
            if met.iter().any(|(n, _)| n == name) {
                return Ok(());
            }
            if !t.derived && !BY_HAND.iter().any(|(n, _)| n == name) {
                bail!("the bytes of {name} are not derived: say in page.rs what they are");
            }
            met.push((name, t));
            match &t.body {
                Body::Same(of) => walk(of, types, met),
                Body::Fields(fields) => fields.iter().try_for_each(|f| walk(&f.of, types, met)),
                Body::Variants(all) => {
                    all.iter().flat_map(|v| &v.fields).try_for_each(|f| walk(&f.of, types, met))
                }
            }
        }
    }
}
