//! Reads bytes as a page describes them, to show that it says enough.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};

use super::parse::{Body, Of, Type, of_type};

type Types = BTreeMap<String, Type>;

fn take(bytes: &[u8], n: usize) -> anyhow::Result<(&[u8], &[u8])> {
    bytes.split_at_checked(n).with_context(|| format!("{n} bytes of {}", bytes.len()))
}

fn varint(bytes: &[u8]) -> anyhow::Result<(u64, &[u8])> {
    let mut v = 0;
    for (i, b) in bytes.iter().enumerate().take(10) {
        v |= u64::from(b & 0x7f) << (7 * i);
        if b & 0x80 == 0 {
            return Ok((v, &bytes[i + 1..]));
        }
    }
    bail!("a varint without an end")
}

fn many<'a>(
    bytes: &'a [u8],
    each: impl Fn(&'a [u8]) -> anyhow::Result<&'a [u8]>,
) -> anyhow::Result<&'a [u8]> {
    let (n, mut rest) = varint(bytes)?;
    for _ in 0..n {
        rest = each(rest)?;
    }
    Ok(rest)
}

/// Reads one value and returns what is behind it.
pub(super) fn value<'a>(types: &Types, of: &Of, bytes: &'a [u8]) -> anyhow::Result<&'a [u8]> {
    match of {
        Of::Nothing => Ok(bytes),
        Of::Bytes(count) => Ok(take(bytes, *count)?.1),
        Of::Name(name) => named(types, name, bytes).with_context(|| name.clone()),
        Of::List(of) => many(bytes, |b| value(types, of, b)),
        Of::Map(k, v) => many(bytes, |b| value(types, v, value(types, k, b)?)),
        Of::Tuple(parts) => parts.iter().try_fold(bytes, |b, of| value(types, of, b)),
        Of::Optional(of) => match take(bytes, 1)? {
            ([0], rest) => Ok(rest),
            ([1], rest) => value(types, of, rest),
            (other, _) => bail!("{other:?} in front of an optional value"),
        },
        Of::Either(one, other) => match take(bytes, 1)? {
            ([0], rest) => value(types, one, rest),
            ([1], rest) => value(types, other, rest),
            (other, _) => bail!("{other:?} in front of one of two"),
        },
    }
}

fn named<'a>(types: &Types, name: &str, bytes: &'a [u8]) -> anyhow::Result<&'a [u8]> {
    match name {
        "bool" => {
            let (b, rest) = take(bytes, 1)?;
            ensure!(b[0] < 2, "{b:?} is no bool");
            return Ok(rest);
        }
        "u8" => return Ok(take(bytes, 1)?.1),
        "u16" | "u32" | "u64" | "i16" | "i32" | "i64" => return Ok(varint(bytes)?.1),
        "String" | "Uuid" => {
            let (n, rest) = varint(bytes)?;
            let (text, rest) = take(rest, usize::try_from(n)?)?;
            ensure!(if name == "Uuid" { n == 16 } else { std::str::from_utf8(text).is_ok() }, "{text:?}");
            return Ok(rest);
        }
        _ => {}
    }
    match &types.get(name).context("no such type")?.body {
        Body::Same(of) => value(types, of, bytes),
        Body::Fields(fields) if name == "Member" && fields.iter().any(|f| f.name == "node") => {
            let [plain @ .., _restarting, node, _stalled] = &fields[..] else {
                anyhow::bail!("too few fields")
            };
            let (flags, rest) = take(plain.iter().try_fold(bytes, |b, f| value(types, &f.of, b))?, 1)?;
            if flags[0] & 0x40 == 0 { Ok(rest) } else { value(types, &node.of, rest) }
        }
        Body::Fields(fields) if name == "TopicControl" => {
            let [plain @ .., tombstone, growths] = &fields[..] else { anyhow::bail!("too few fields") };
            match plain.iter().try_fold(bytes, |b, f| value(types, &f.of, b))? {
                [2, rest @ ..] => value(types, &growths.of, value(types, &tombstone.of, rest)?),
                rest => value(types, &tombstone.of, rest),
            }
        }
        Body::Fields(fields) => {
            let flags = bytes.first().copied().filter(|_| name == "TopicConfig" || name == "GroupConfig");
            let absent =
                |field: &str, bit: u8, f: &str| f == field && flags.is_some_and(|flags| flags & bit == 0);
            let mut fields = fields
                .iter()
                .filter(|f| !absent("cleanup", 0x80, &f.name) && !absent("settings", 0x40, &f.name));
            // The mode is a variant number only without the flag.
            let bytes =
                if name == "GroupConfig" && fields.next().is_some() { take(bytes, 1)?.1 } else { bytes };
            fields.try_fold(bytes, |b, f| value(types, &f.of, b).with_context(|| f.name.clone()))
        }
        Body::Variants(variants) => {
            let (n, rest) = varint(bytes)?;
            let v = variants.get(usize::try_from(n)?).with_context(|| format!("no variant {n}"))?;
            v.fields.iter().try_fold(rest, |b, f| value(types, &f.of, b)).with_context(|| v.name.clone())
        }
    }
}

fn number<const N: usize>(bytes: &[u8]) -> anyhow::Result<(usize, &[u8])> {
    let (b, rest) = take(bytes, N)?;
    Ok((b.iter().rev().fold(0, |n, b| n << 8 | usize::from(*b)), rest))
}

/// Reads a whole snapshot, along the tables of docs/formats/metadata.md.
pub(super) fn snapshot(types: &Types, bytes: &[u8]) -> anyhow::Result<()> {
    let (_, mut rest) = take(bytes, 20)?;
    let mut all = Vec::new();
    loop {
        let (len, behind) = number::<4>(rest)?;
        let (_, behind) = take(behind, 4)?;
        if len == 0 {
            ensure!(behind.is_empty(), "bytes behind the end");
            break;
        }
        let (payload, behind) = take(behind, len)?;
        all.extend_from_slice(payload);
        rest = behind;
    }
    let mut rest = &*all;
    while !rest.is_empty() {
        let (tag, behind) = number::<1>(rest)?;
        let (count, behind) = number::<8>(behind)?;
        rest = behind;
        let of = match tag {
            1 => "Counters",
            2 => "Member",
            3 => "(SessionId, Session)",
            4 => "TopicRecord",
            5 => "PartitionRecord",
            6 => "LedgerRecord",
            7 => "GroupRecord",
            8 => "TopicControl",
            9 => "OperatorEpoch",
            10 => "BrokerListeners",
            11 => "TierRecord",
            12 => "Garbage",
            15 => "String",
            20 => "RestoreRecord",
            21 => "(u32, Vec<u8>)",
            22 => "GroupOffsets",
            23 => "(GroupName, u32, RestoredRecord)",
            24 => "LedgerId",
            25 => "Vec<u64>",
            26 => "RebuildRecord",
            27 => "MemberId",
            28 => "Orphan",
            30 => "u64",
            31 => "UserRecord",
            37 => "OutsideAccess",
            39 => "(u32, Returned)",
            40 => "ExchangeRecord",
            41 => "BindingRecord",
            50 => "Tenant",
            51 => "(PartitionId, u64)",
            52 => "(SessionId, Vec<(String, u64)>)",
            60 => "Version",
            61 => "MirrorRecord",
            62 => "MirrorTopic",
            66 => "(PartitionId, RevertCursor)",
            70 => "VirtualHostRecord",
            80 => "(SchemaPosition, SchemaId)",
            81 => "(Version, SchemaRow)",
            other => bail!("section {other}"),
        };
        for _ in 0..count {
            let (len, behind) = number::<4>(rest)?;
            let (record, behind) = take(behind, len)?;
            let left = value(types, &of_type(of)?, record).with_context(|| format!("section {tag}"))?;
            ensure!(left.is_empty(), "{} bytes too many in a record of section {tag}", left.len());
            rest = behind;
        }
    }
    Ok(())
}
