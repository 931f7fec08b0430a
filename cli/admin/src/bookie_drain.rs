//! `tidemill bookie drain` and `describe`: emptying a bookie before it goes.

use std::time::Duration;

use serde_json::json;
use tidemill_cli_common::{
    connect,
    error::CliError,
    global::Global,
    output,
    table::{self, Output},
};
use tidemill_client::{Client, v1};
use tidemill_types::text::escape;

/// Between two looks at the progress.
const LOOK: Duration = Duration::from_secs(1);

/// Runs `drain`.
pub fn run(global: &Global, bookie: &str, undo: bool, wait: bool) -> Result<(), CliError> {
    let quiet = global.quiet;
    connect::run(global, |client| async move {
        // A caller may be allowed to drain without being allowed to describe. Other errors recur in the next request.
        if !undo && let Some(shortage) = lasting_shortage(&client, bookie).await {
            output::note(&format!(
                "warning: the drain {shortage}; it starts anyway, and pauses until there is room"
            ));
        }
        let now = client.admin().drain_bookie(bookie, undo).await?;
        if undo {
            return output::print(&format!("bookie {} is {} again\n", name(&now), state(&now)));
        }
        if wait {
            return until_empty(&client, now, quiet).await;
        }
        output::print(&line(&now))
    })
}

/// The quorum's estimate can be a second old, and so lack a bookie that was just started for this drain.
async fn lasting_shortage(client: &Client, bookie: &str) -> Option<String> {
    // The drain itself reports an error.
    let look =
        async || client.admin().describe_bookie(bookie).await.ok()?.drain.as_ref().and_then(shortage_text);
    look().await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    look().await
}

/// Runs `describe`.
pub fn describe(global: &Global, bookie: &str, form: Output) -> Result<(), CliError> {
    connect::run(global, |client| async move {
        let b = client.admin().describe_bookie(bookie).await?;
        table::object(form, &name(&b), &text(&b), &json_of(&b))
    })
}

async fn until_empty(client: &Client, mut now: v1::BookieNeeds, quiet: bool) -> Result<(), CliError> {
    let id = now.member.as_ref().map(|m| m.id.clone()).unwrap_or_default();
    let mut told = None;
    while now.named > 0 && state(&now) == "draining" {
        let progress = Some((now.named, now.drain.as_ref().is_some_and(|d| d.paused)));
        if !quiet && told != progress {
            output::note(line(&now).trim_end());
            told = progress;
        }
        tokio::time::sleep(LOOK).await;
        now = client.admin().describe_bookie(&id).await?;
    }
    match state(&now).as_str() {
        "draining" | "retired" => output::print(&format!(
            "bookie {} is empty; `tidemill admin bookie retire {id}` retires it permanently\n",
            name(&now)
        )),
        other => Err(CliError::new(
            format!("drain bookie {}", name(&now)),
            format!("its state was changed to {other} during the drain"),
            tidemill_types::ErrorCode::WrongState,
        )),
    }
}

fn name(b: &v1::BookieNeeds) -> String {
    b.member.as_ref().map(|m| escape(&m.name).into_owned()).unwrap_or_default()
}

fn state(b: &v1::BookieNeeds) -> String {
    b.member.as_ref().map(|m| m.state.clone()).unwrap_or_default()
}

fn line(b: &v1::BookieNeeds) -> String {
    let first = b.needs.first().map_or_else(String::new, |n| {
        format!("; first: ledger {} of {}/{}, {}", n.ledger, n.topic, n.partition, n.why)
    });
    let progress = b.drain.as_ref().map(|d| format!("; {}", full_text(d))).unwrap_or_default();
    format!(
        "bookie {} is {}: {} ledgers ({}) depend on it{first}{progress}\n",
        name(b),
        state(b),
        b.ledgers,
        bytesize::ByteSize(b.bytes)
    )
}

/// The progress of a drain, or the estimate for one.
pub(super) fn drain_text(d: &v1::DrainStatus) -> String {
    let time = humantime::format_duration(Duration::from_secs(d.remaining_ms.div_ceil(1_000)));
    let basis = if d.measured { "" } else { " (not measured yet)" };
    let estimate = format!("about {time} at {}/s{basis}", bytesize::ByteSize(d.bytes_per_second));
    let left = d.remaining_bytes.saturating_add(d.offloaded_bytes);
    let percent = d.moved_bytes.saturating_mul(100) / d.moved_bytes.saturating_add(left).max(1);
    match (d.draining, d.stalled) {
        (false, _) => format!("would take {estimate}"),
        (true, _) if d.ledgers == 0 => "100% done".to_owned(),
        (true, _) if d.paused => format!("{percent}% done, paused until a receiving bookie has room"),
        (true, true) => format!("{percent}% done, stalled"),
        (true, false) => format!("{percent}% done, time left: {estimate}"),
    }
}

/// [`drain_text`], and whether the drain fits.
pub(super) fn full_text(d: &v1::DrainStatus) -> String {
    shortage_text(d).map_or_else(|| drain_text(d), |shortage| format!("{}; it {shortage}", drain_text(d)))
}

fn shortage_text(d: &v1::DrainStatus) -> Option<String> {
    let (stored, missing) = (bytesize::ByteSize(d.stored_bytes), bytesize::ByteSize(d.missing_bytes));
    (d.missing_bytes > 0)
        .then(|| format!("does not fit: the other bookies lack room for {missing} of {stored}"))
}

pub(super) fn drain_json(d: &v1::DrainStatus) -> serde_json::Value {
    json!({
        "bookie": d.bookie, "name": d.name, "draining": d.draining, "ledgers": d.ledgers,
        "remainingBytes": d.remaining_bytes, "offloadedBytes": d.offloaded_bytes, "movedBytes": d.moved_bytes,
        "remainingMs": d.remaining_ms, "bytesPerSecond": d.bytes_per_second, "measured": d.measured, "stalled": d.stalled,
        "storedBytes": d.stored_bytes, "missingBytes": d.missing_bytes, "paused": d.paused,
    })
}

/// For people: state, counts and what is in the way.
pub(super) fn text(b: &v1::BookieNeeds) -> String {
    let m = b.member.clone().unwrap_or_default();
    let rows = b
        .needs
        .iter()
        .map(|n| vec![n.ledger.to_string(), format!("{}/{}", n.topic, n.partition), n.why.clone()])
        .collect();
    let drain = b.drain.as_ref().map(|d| format!("drain: {}\n", full_text(d))).unwrap_or_default();
    format!(
        "name: {}\nid: {}\nstate: {}\nlive: {}\nnamed: {}\nledgers: {} ({} at most)\n{drain}\n{}",
        escape(&m.name),
        m.id,
        m.state,
        crate::cluster::liveness(&m),
        b.named,
        b.ledgers,
        bytesize::ByteSize(b.bytes),
        table::columns(&["LEDGER", "PARTITION", "WHY"], rows)
    )
}

fn json_of(b: &v1::BookieNeeds) -> serde_json::Value {
    let m = b.member.clone().unwrap_or_default();
    json!({
        "name": m.name, "id": m.id, "state": m.state, "live": m.live, "address": m.address, "zone": m.zone,
        "node": m.node, "stalled": m.stalled,
        "named": b.named, "ledgers": b.ledgers, "bytes": b.bytes,
        "drain": b.drain.as_ref().map(drain_json),
        "needs": b.needs.iter().map(|n| json!({
            "ledger": n.ledger, "topic": n.topic, "partition": n.partition, "why": n.why,
        })).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_shows_its_estimate_and_then_its_progress() {
        let mut drain = v1::DrainStatus {
            ledgers: 3,
            remaining_bytes: 300,
            remaining_ms: 89_500,
            bytes_per_second: 4,
            ..Default::default()
        };
        assert_eq!(drain_text(&drain), "would take about 1m 30s at 4 B/s (not measured yet)");
        (drain.draining, drain.measured, drain.moved_bytes) = (true, true, 100);
        assert_eq!(drain_text(&drain), "25% done, time left: about 1m 30s at 4 B/s");
        drain.stalled = true;
        assert_eq!(drain_text(&drain), "25% done, stalled");
        (drain.paused, drain.stored_bytes, drain.missing_bytes) = (true, 200, 50);
        assert_eq!(
            full_text(&drain),
            "25% done, paused until a receiving bookie has room; it does not fit: the other bookies lack room for 50 B of 200 B"
        );
    }
}
