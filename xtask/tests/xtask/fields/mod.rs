//! `cargo xtask fields`: the pages beside the golden files that list every field of what is stored and sent in postcard, out of the
//! declarations of the types.

mod page;
mod parse;
mod read;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Context;

use self::parse::Type;

/// One page.
struct Page {
    /// From the top of the checkout.
    path: &'static str,
    head: &'static str,
    /// Files and folders with declarations. Of two types with one name the first counts.
    sources: &'static [&'static str],
    /// What values begin with.
    roots: &'static [&'static str],
}

const PAGES: [Page; 2] = [
    Page {
        path: "crates/metadata/tests/all/fields.md",
        head: "# Metadata fields

`cargo xtask fields` generates this page from the Rust types. A test checks that it is current and sufficient to decode the golden bytes.

It lists every type in the quorum's commands, responses, events and snapshots. [Metadata encoding](../../../../docs/formats/metadata.md) describes the framing, and
[metadata commands](../../../../docs/protocol/metadata.md) gives the rules for applying them.
",
        sources: &["crates/types/src", "crates/metadata/src/state/mod.rs", "crates/metadata/src/state/session.rs"],
        roots: &[
            "Request",
            "Reply",
            "Rejection",
            "Query",
            "Answer",
            "Watched",
            "MetaView",
            "LanePosition",
            "Counters",
            "Member",
            "Session",
            "TopicRecord",
            "PartitionRecord",
            "LedgerRecord",
            "GroupRecord",
            "TopicControl",
            "OperatorEpoch",
            "BrokerListeners",
            "TierRecord",
            "Garbage",
            "RestoreRecord",
            "GroupOffsets",
            "RestoredRecord",
            "RecoveryPoint",
            "UserRecord",
            "ExchangeRecord",
            "BindingRecord",
            "Tenant",
            "MirrorRecord",
            "MirrorTopic",
        ],
    },
    Page {
        path: "crates/group/tests/all/fields.md",
        head: "# Offsets topic fields

`cargo xtask fields` generates this page from the Rust types. A test checks that it is current and sufficient to decode the golden bytes.

It lists every type in the [records of `__consumer_offsets`](../../../../docs/formats/offsets.md). A key is a version byte, 1, followed by a [`Key`](#key). A value is
a version byte, 1, followed by the [`Value`](#value) variant that belongs to its key.
",
        sources: &["crates/group/src/log/mod.rs", "crates/group/src/model.rs", "crates/group/src/notes.rs", "crates/group/src/history.rs", "crates/group/src/classic/model.rs", "crates/types/src"],
        roots: &["Key", "Value"],
    },
];

fn render(root: &Path, page: &Page) -> anyhow::Result<String> {
    page::page(page.head, &types(root, page)?, page.roots).with_context(|| page.path)
}

fn types(root: &Path, page: &Page) -> anyhow::Result<BTreeMap<String, Type>> {
    let mut types = BTreeMap::new();
    for source in page.sources {
        collect(&root.join(source), &mut types)?;
    }
    Ok(types)
}

fn collect(path: &Path, types: &mut BTreeMap<String, Type>) -> anyhow::Result<()> {
    let shown = || path.display().to_string();
    if path.is_dir() {
        let mut inner = Vec::new();
        for item in fs::read_dir(path).with_context(shown)? {
            inner.push(item?.path());
        }
        inner.sort();
        return inner.iter().try_for_each(|p| collect(p, types));
    }
    parse::parse(&fs::read_to_string(path).with_context(shown)?, types).with_context(shown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generated::{self, root};
    use parse::{Body, Of, of_type};

    fn unhex(s: &str) -> Vec<u8> {
        let s = s.replace(' ', "");
        (0..s.len() / 2).map(|i| u8::from_str_radix(&s[2 * i..2 * i + 2], 16).unwrap()).collect()
    }

    #[test]
    fn the_pages_are_what_the_declarations_say() {
        for page in &PAGES {
            generated::check(page.path, &render(&root(), page).unwrap(), "fields").unwrap();
        }
    }

    /// What a reader does who has the pages and not the source.
    #[test]
    fn the_golden_bytes_can_be_read_with_the_page_alone() {
        let types = types(&root(), &PAGES[0]).unwrap();
        let golden = fs::read_to_string(root().join("crates/metadata/tests/all/golden.txt")).unwrap();
        let mut read = 0;
        for line in golden.lines() {
            let (name, bytes) = line.rsplit_once(' ').unwrap();
            let bytes = unhex(bytes);
            let of = match name.split([' ', '/']).next().unwrap() {
                "snapshot" => {
                    read::snapshot(&types, &bytes).unwrap_or_else(|e| panic!("{name}: {e:#}"));
                    continue;
                }
                // Its version byte belongs to the object around it.
                "recovery-point" => {
                    let rest = read::value(&types, &of_type("RecoveryPoint").unwrap(), &bytes).unwrap();
                    assert!(rest.is_empty(), "{name}: {} bytes too many", rest.len());
                    continue;
                }
                "command" | "action" | "outcome" => "Request",
                "reply" | "rejection" | "control-reply" => "Result<Reply, Rejection>",
                "query" | "control-query" => "Query",
                "answer" | "control-answer" => "Answer",
                "change" => "Watched",
                other => panic!("of what type is {other}?"),
            };
            assert_eq!(bytes[0], 1, "{name}");
            let rest = read::value(&types, &of_type(of).unwrap(), &bytes[1..])
                .unwrap_or_else(|e| panic!("{name}: {e:#}"));
            assert!(rest.is_empty(), "{name}: {} bytes too many", rest.len());
            read += 1;
        }
        assert!(read > 100, "{read}");
    }

    #[test]
    fn so_can_those_of_the_offsets_topic() {
        let types = types(&root(), &PAGES[1]).unwrap();
        // Of crates/group/tests/all/golden.rs.
        for (of, bytes) in [
            ("Key", "01 07 62696c6c696e67 03 6d2d31"),
            ("Key", "02 07 62696c6c696e67 01 03"),
            ("Value", "00 ac02 01 0a 01 01 08"),
            ("Value", "0101016901630702010174 01 03612e2ac8df02e0d4030304050101000101000401010103 01"),
            ("Value", "02 d00f 06 01 6d 80a0abfef962"),
            ("Value", "04 d00f 06 01 6d 80a0abfef962 03 ac02"),
            ("Value", "03 01 0175 016f 01 0174 01 0172 06 6c6174657374 80a0abfef962"),
        ] {
            let bytes = unhex(bytes);
            assert!(read::value(&types, &of_type(of).unwrap(), &bytes).unwrap().is_empty(), "{of}");
            assert!(read::value(&types, &of_type(of).unwrap(), &bytes[..bytes.len() - 1]).is_err(), "{of}");
        }
    }

    #[test]
    fn declarations_that_are_not_understood_are_errors() {
        let mut types = BTreeMap::new();
        let ok = "/// A.\n#[derive(Serialize)]\npub struct A {\n    /// B.\n    pub b: Vec<(u8, B)>,\n}\nnumber!(\n    /// N.\n    N(u64)\n);\n";
        parse::parse(ok, &mut types).unwrap();
        let b = Of::List(Box::new(Of::Tuple(vec![Of::Name("u8".into()), Of::Name("B".into())])));
        assert!(matches!(&types["A"].body, Body::Fields(f) if f[0].of == b && f[0].doc == "B."));
        assert_eq!(types["N"].body, Body::Same(Of::Name("u64".into())));
        // `B` is nowhere.
        assert!(page::page("", &types, &["N"]).is_ok() && page::page("", &types, &["A"]).is_err());
        parse::parse("pub struct C {\n    pub n: u8,\n    #[serde(skip)]\n    pub m: u8,\n}\n", &mut types)
            .unwrap();
        assert!(matches!(&types["C"].body, Body::Fields(f) if f.len() == 1));
        assert!(page::page("", &types, &["C"]).is_err(), "its bytes are not derived");
        for bad in ["#[serde(skip)]\npub struct X;\n", "pub struct X {\n    a\n}\n", "pub enum X {\n    A,\n"]
        {
            assert!(parse::parse(bad, &mut types).is_err(), "{bad}");
        }
    }
}
