//! `tidemill bookie inspect`: the files of a stopped bookie.

use std::{io::ErrorKind, path::PathBuf, sync::Arc};

use serde_json::json;
use tidemill_cli_common::{
    error::{CliError, Exit},
    table::{self, Output},
};
use tidemill_runtime::io::RealDisk;
use tidemill_storage::{BootReport, Inspection, OpenError, inspect};
use tidemill_types::ErrorCode;

/// Reads and prints. Damage is an error too, for scripts; entries are read only for a check.
pub fn run(lanes: &[PathBuf], check: bool, form: Output) -> Result<(), CliError> {
    let look = if check { tidemill_storage::check } else { inspect };
    let found = look(Arc::new(RealDisk), lanes).map_err(|e| refused(&e))?;
    table::object(form, &found.boot.bookie.to_string(), &text(&found), &json_of(&found))?;
    match damage(&found).len() {
        places if places > 0 => {
            let why = format!("damage in {places} place{}, listed above", if places == 1 { "" } else { "s" });
            Err(CliError::new(format!("inspect bookie {}", found.boot.bookie), why, ErrorCode::Corrupt)
                .help("start the bookie; it restores damaged entries from the other replicas once a read or its scrub finds them"))
        }
        _ => Ok(()),
    }
}

fn refused(e: &OpenError) -> CliError {
    let error = CliError::new("bookie inspect", e.to_string(), e.code());
    match e {
        OpenError::Io { source, .. } if source.kind() == ErrorKind::NotFound => error.exit(Exit::NotFound),
        _ => error,
    }
}

/// What it is, and what it becomes once it boots with these files (R15).
fn limbo(report: &BootReport) -> &'static str {
    match (report.limbo, report.found_loss()) {
        (true, _) => "true",
        (false, true) => "from its next start on",
        (false, false) => "false",
    }
}

/// Everything that is damaged, a place a line.
fn damage(i: &Inspection) -> Vec<String> {
    let mut out: Vec<String> = i.boot.losses.iter().map(ToString::to_string).collect();
    for s in &i.segments {
        let path = s.path.display();
        out.extend(s.damage.iter().map(|part| format!("{path}: its {part} is damaged")));
        // One flipped bit damages all entries of a packed block.
        for neighbours in s.damaged.chunk_by(|a, b| (a.0, a.1.next()) == *b) {
            out.push(match neighbours {
                [(l, e)] => format!("{path}: entry {e} of ledger {l} fails its checksum"),
                [(l, first), .., (_, last)] => {
                    format!("{path}: entries {first} to {last} of ledger {l} fail their checksums")
                }
                [] => continue,
            });
        }
    }
    out
}

fn text(i: &Inspection) -> String {
    let b = &i.boot;
    let or_none = |s: Option<String>| s.unwrap_or_else(|| "none".to_owned());
    let mut out = format!(
        "bookie: {}\ncluster: {}\nincarnation: {}\nlimbo: {}\ntorn groups dropped: {}\n",
        b.bookie,
        or_none(b.cluster.map(|c| c.to_string())),
        or_none(b.incarnation.map(|c| format!("{c}"))),
        limbo(b),
        b.torn_groups,
    );
    let damage = damage(i);
    if damage.is_empty() {
        out.push_str("damage: none\n");
    }
    for place in damage {
        out.push_str(&format!("damage: {place}\n"));
    }
    let segments = i
        .segments
        .iter()
        .map(|s| {
            vec![
                s.path.display().to_string(),
                if s.sealed { "sealed" } else { "open" }.to_owned(),
                format!("{}-{}", s.groups.0, s.groups.1),
                s.entries.to_string(),
                s.bytes.to_string(),
                s.live_bytes.to_string(),
            ]
        })
        .collect();
    let ledgers = i
        .ledgers
        .iter()
        .map(|l| {
            vec![
                l.ledger.to_string(),
                l.last_entry.to_string(),
                l.lac.to_string(),
                if l.fenced { "fenced" } else { "" }.to_owned(),
                l.bytes.to_string(),
            ]
        })
        .collect();
    out.push('\n');
    out.push_str(&table::columns(&["SEGMENT", "STATE", "GROUPS", "ENTRIES", "BYTES", "LIVE"], segments));
    out.push('\n');
    out.push_str(&table::columns(&["LEDGER", "LAST ENTRY", "LAC", "STATE", "BYTES"], ledgers));
    out
}

fn json_of(i: &Inspection) -> serde_json::Value {
    let b = &i.boot;
    json!({
        "bookie": b.bookie.to_string(),
        "cluster": b.cluster.map(|c| c.to_string()),
        "incarnation": b.incarnation.map(|c| c.0),
        "limbo": b.limbo,
        "limboAtNextStart": b.limbo || b.found_loss(),
        "tornGroups": b.torn_groups,
        "damage": b.losses.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "segments": i.segments.iter().map(|s| json!({
            "path": s.path, "number": s.number, "sealed": s.sealed, "rewritten": s.rewritten, "bytes": s.bytes,
            "liveBytes": s.live_bytes, "firstGroup": s.groups.0, "lastGroup": s.groups.1, "entries": s.entries, "damage": s.damage,
            "damagedEntries": s.damaged.iter()
                .map(|(ledger, entry)| json!({"ledger": ledger.0, "entry": entry.0})).collect::<Vec<_>>(),
        })).collect::<Vec<_>>(),
        "ledgers": i.ledgers.iter().map(|l| json!({
            "ledger": l.ledger.0, "lastEntry": l.last_entry.0, "lac": l.lac.0, "fenced": l.fenced, "bytes": l.bytes,
        })).collect::<Vec<_>>(),
    })
}
