//! The tables of `tidemill stats`.

use std::time::Duration;

use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output,
    progress::{bytes, count, span, time},
    table::{self, Output, Row},
};
use tidemill_client::v1;
use tidemill_crd::group::current_queue_state;

use super::PageArgs;
use crate::declared_name::{self, DeclaredName};

const UNKNOWN: &str = "-";

fn known(value: Option<u64>, format: fn(u64) -> String) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), format)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate is positive, and the cast saturates"
)]
pub(crate) fn whole(rate: f64) -> u64 {
    rate.round() as u64
}

pub(crate) fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 10.0 { format!("{per_second:.1}") } else { count(whole(per_second)) }
}

fn elapsed(ms: u64) -> String {
    span(Duration::from_secs(ms / 1_000))
}

fn row(name: &str, columns: Vec<String>, json: Value) -> Row {
    Row { name: name.to_owned(), columns, wide: Vec::new(), json }
}

fn warn_about(missing: &[v1::MissingBroker]) {
    for broker in missing {
        let v1::MissingBroker { name, reason } = broker;
        output::note(&format!("warning: the figures of broker {name} are missing: {reason}"));
    }
}

fn print(
    page: &PageArgs,
    heads: &[&str],
    rows: Vec<Row>,
    summary: Option<&v1::ListSummary>,
) -> Result<(), CliError> {
    let next = u64::from(page.skip) + rows.len() as u64;
    table::print(page.output, heads, &[], rows)?;
    let Some(summary) = summary else { return Ok(()) };
    warn_about(&summary.missing);
    if summary.incomplete {
        output::note(
            "warning: the list may be incomplete, because a broker or a coordinator did not respond",
        );
    }
    if u64::from(summary.total) > next {
        output::note(&format!("and {} more; continue with --skip {next}", u64::from(summary.total) - next));
    }
    Ok(())
}

/// A size that lacks some partitions is marked as a lower bound.
fn topic_size(topic: &v1::TopicStatistics, size: u64) -> String {
    match topic.measured_partitions {
        0 => UNKNOWN.to_owned(),
        measured if measured < topic.partitions => format!(">= {}", bytes(size)),
        _ => bytes(size),
    }
}

pub(super) fn topics(page: &PageArgs, list: &v1::ListTopicStatisticsResponse) -> Result<(), CliError> {
    let rows = list.topics.iter().map(|t| {
        let columns = vec![
            t.name.clone(),
            t.partitions.to_string(),
            topic_size(t, t.stored_bytes),
            topic_size(t, t.local_bytes),
            rate(t.records_per_second),
            bytes(whole(t.bytes_per_second)),
            known(t.largest_lag, count),
        ];
        let value = json!({
            "name": t.name, "partitions": t.partitions, "measuredPartitions": t.measured_partitions,
            "storedBytes": t.stored_bytes, "localBytes": t.local_bytes,
            "recordsPerSecond": t.records_per_second, "bytesPerSecond": t.bytes_per_second, "largestLag": t.largest_lag,
        });
        row(&t.name, columns, value)
    });
    let heads = ["NAME", "PARTITIONS", "SIZE", "DISK", "RECORDS/S", "BYTES/S", "LAG"];
    let names = list.topics.iter().map(|t| t.declared.as_ref().map(DeclaredName::from));
    let (heads, rows) = declared_name::with_column(&heads, rows, names);
    print(page, &heads, rows, list.summary.as_ref())
}

pub(super) fn groups(page: &PageArgs, list: &v1::ListGroupStatisticsResponse) -> Result<(), CliError> {
    let rows = list.groups.iter().map(|g| {
        let columns =
            vec![g.name.clone(), g.members.to_string(), known(g.lag, count), rate(g.records_per_second)];
        let value = json!({
            "name": g.name, "members": g.members, "settled": g.settled, "lag": g.lag,
            "recordsPerSecond": g.records_per_second,
        });
        row(&g.name, columns, value)
    });
    print(page, &["NAME", "MEMBERS", "LAG", "COMMITTED/S"], rows.collect(), list.summary.as_ref())
}

pub(super) fn queues(page: &PageArgs, list: &v1::ListQueueStatisticsResponse) -> Result<(), CliError> {
    let rows = list.queues.iter().map(|q| {
        let state = if q.state.is_empty() { current_queue_state(q.paused, None) } else { q.state.clone() };
        let columns = vec![
            q.name.clone(),
            known(q.available, count),
            known(q.in_flight, count),
            known(q.delayed, count),
            q.oldest_ms.map_or_else(|| UNKNOWN.to_owned(), time),
            known(q.dead_lettered, count),
            known(q.stored_bytes, bytes),
            rate(q.written_per_second),
            rate(q.acknowledged_per_second),
            (if q.paused { "yes" } else { "no" }).to_owned(),
            state.clone(),
        ];
        let value = json!({
            "name": q.name, "available": q.available, "inFlight": q.in_flight, "delayed": q.delayed,
            "oldestMs": q.oldest_ms, "deadLettered": q.dead_lettered, "storedBytes": q.stored_bytes,
            "writtenPerSecond": q.written_per_second, "acknowledgedPerSecond": q.acknowledged_per_second,
            "paused": q.paused, "state": state,
        });
        row(&q.name, columns, value)
    });
    let heads = [
        "NAME",
        "AVAILABLE",
        "IN-FLIGHT",
        "DELAYED",
        "OLDEST",
        "DEAD-LETTERED",
        "SIZE",
        "WRITTEN/S",
        "ACKNOWLEDGED/S",
        "PAUSED",
        "STATE",
    ];
    let names = list.queues.iter().map(|q| q.declared.as_ref().map(DeclaredName::from));
    let (heads, rows) = declared_name::with_column(&heads, rows, names);
    print(page, &heads, rows, list.summary.as_ref())
}

fn connection(c: &v1::ClientConnection) -> Row {
    let mut columns = vec![
        if c.user.is_empty() { UNKNOWN.to_owned() } else { c.user.clone() },
        c.protocol.clone(),
        c.address.clone(),
        (if c.tls { "yes" } else { "no" }).to_owned(),
        c.broker.clone(),
        elapsed(c.age_ms),
    ];
    columns.extend(c.idle_ms.map(elapsed));
    for text in [&c.name, &c.person, &c.credential] {
        columns.push(if text.is_empty() { UNKNOWN.to_owned() } else { text.clone() });
    }
    let value = json!({
        "user": c.user, "protocol": c.protocol, "address": c.address, "tls": c.tls, "broker": c.broker,
        "ageMs": c.age_ms, "idleMs": c.idle_ms, "name": c.name, "person": c.person, "credential": c.credential,
    });
    row(&c.address, columns, value)
}

pub(super) fn connections(page: &PageArgs, list: &v1::ListConnectionsResponse) -> Result<(), CliError> {
    let heads = ["USER", "PROTOCOL", "ADDRESS", "TLS", "BROKER", "AGE", "NAME", "PERSON", "CREDENTIAL"];
    print(page, &heads, list.connections.iter().map(connection).collect(), list.summary.as_ref())
}

pub(super) fn workers(page: &PageArgs, list: &v1::ListConnectionsResponse) -> Result<(), CliError> {
    let heads =
        ["USER", "PROTOCOL", "ADDRESS", "TLS", "BROKER", "AGE", "IDLE", "NAME", "PERSON", "CREDENTIAL"];
    print(page, &heads, list.connections.iter().map(connection).collect(), list.summary.as_ref())
}

pub(super) fn traffic(form: Output, history: &v1::DescribeTrafficResponse) -> Result<(), CliError> {
    let latency = |ms: Option<f64>| ms.map_or_else(|| UNKNOWN.to_owned(), |ms| format!("{ms} ms"));
    let rows = history.points.iter().map(|p| {
        let columns = vec![
            time(p.end_ms),
            rate(p.records_in_per_second),
            bytes(whole(p.bytes_in_per_second)),
            bytes(whole(p.bytes_out_per_second)),
            latency(p.write_p50_ms),
            latency(p.write_p99_ms),
            p.brokers.to_string(),
        ];
        let value = json!({
            "endMs": p.end_ms, "stepMs": history.step_ms, "brokers": p.brokers,
            "recordsInPerSecond": p.records_in_per_second, "bytesInPerSecond": p.bytes_in_per_second,
            "bytesOutPerSecond": p.bytes_out_per_second, "writeP50Ms": p.write_p50_ms, "writeP99Ms": p.write_p99_ms,
        });
        row(&time(p.end_ms), columns, value)
    });
    let heads = ["TIME", "RECORDS-IN/S", "BYTES-IN/S", "BYTES-OUT/S", "WRITE-P50", "WRITE-P99", "BROKERS"];
    table::print(form, &heads, &[], rows.collect())?;
    warn_about(&history.missing);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_without_all_partitions_is_a_lower_bound() {
        let size = |measured_partitions: u32| {
            topic_size(
                &v1::TopicStatistics { partitions: 2, measured_partitions, ..Default::default() },
                10 << 20,
            )
        };
        assert_eq!([0, 1, 2].map(size), ["-", ">= 10.0 MiB", "10.0 MiB"]);
    }
}
