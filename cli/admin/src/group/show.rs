//! `group list`, `group describe`.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tidemill_cli_common::{
    error::CliError,
    output,
    table::{self, Output, Row},
};
use tidemill_client::{Client, ClientError, v1};
use tidemill_types::text::escape;

use super::{dead_letters, failing, marks, retention};
use crate::{progress, queue};

/// Queues that `list` describes at once.
const CONCURRENCY: usize = 16;
/// The most rows that a broker returns in one page of statistics.
const PAGE_ROWS: u32 = 1_000;

pub(super) async fn list(client: &Client, form: Output) -> Result<(), CliError> {
    let mut all = client.groups().list().await?;
    let mut lags = BTreeMap::new();
    if form != Output::Name {
        match Box::pin(lags_of_streams(client)).await {
            Ok(of_streams) => lags = of_streams,
            Err(e) => output::note(&format!("warning: the lag is missing: {e}")),
        }
        lags.extend(use_states_of_queues(client, &mut all.groups).await);
    }
    if !all.missing.is_empty() {
        let n = all.missing.len();
        output::note(&format!("warning: {n} coordinators did not respond, so their groups are not listed"));
    }
    // Scripts cut tables, so the lag is the last column of both.
    let is_wide = form == Output::Wide;
    let mut heads = vec!["GROUP", "STATE", "MEMBERS", "OFFSETS", "ASSIGNOR"];
    heads.extend((!is_wide).then_some("LAG"));
    let row = |g: &v1::GroupSummary| {
        let lag = lags.get(&g.name).copied();
        let shown_lag = lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string());
        let mut columns = vec![
            g.name.clone(),
            g.state.clone(),
            g.members.to_string(),
            g.offsets.to_string(),
            g.assignor.clone(),
        ];
        columns.extend((!is_wide).then(|| shown_lag.clone()));
        let wide = vec![g.epoch.to_string(), g.coordinator.clone(), shown_lag];
        Row { name: g.name.clone(), columns, wide, json: json_of(g, lag) }
    };
    table::print(form, &heads, &["EPOCH", "COORDINATOR", "LAG"], all.groups.iter().map(row).collect())
}

/// The lag of each group that is not a queue, where it is known.
async fn lags_of_streams(client: &Client) -> Result<BTreeMap<String, u64>, ClientError> {
    let mut lags = BTreeMap::new();
    let mut query = v1::ListQuery { sort_by: "name".to_owned(), limit: PAGE_ROWS, ..Default::default() };
    loop {
        let request = v1::ListGroupStatisticsRequest { query: Some(query.clone()), topic: String::new() };
        let page = client.admin().group_statistics(request).await?;
        lags.extend(page.groups.into_iter().filter_map(|group| Some((group.name, group.lag?))));
        query.offset = query.offset.saturating_add(PAGE_ROWS);
        if page.summary.is_none_or(|summary| summary.total <= query.offset) {
            return Ok(lags);
        }
    }
}

/// A queue that a manifest declares is listed as a group, whose coordinator does not know its state. Returns the lags of those.
async fn use_states_of_queues(client: &Client, groups: &mut [v1::GroupSummary]) -> Vec<(String, u64)> {
    let queues: BTreeSet<String> = match client.queues().list().await {
        Ok(queues) => queues.into_iter().map(|queue| queue.name).collect(),
        Err(e) => {
            output::note(&format!("warning: the states of queues are missing: {e}"));
            return Vec::new();
        }
    };
    let of_queues = groups.iter_mut().filter(|group| queues.contains(&group.name));
    stream::iter(of_queues)
        .map(|group| async move {
            let (state, lag) = queue::state::of_group(client, &group.name).await;
            group.state = state;
            Some((group.name.clone(), lag?))
        })
        .buffer_unordered(CONCURRENCY)
        .filter_map(std::future::ready)
        .collect()
        .await
}

fn json_of(g: &v1::GroupSummary, lag: Option<u64>) -> Value {
    json!({
        "name": g.name, "state": g.state, "members": g.members, "offsets": g.offsets, "assignor": g.assignor,
        "epoch": g.epoch, "coordinator": g.coordinator, "lag": lag, "paused": g.paused,
    })
}

pub(super) async fn describe(client: &Client, name: &str, form: Output) -> Result<(), CliError> {
    let d = client.groups().describe(name).await?;
    let mut s = d.summary.clone().unwrap_or_default();
    let config = client.groups().config(name).await?.map(|(config, _)| config);
    let is_queue = config.as_ref().is_some_and(retention::is_queue);
    let retention = retention::shown(config.as_ref(), &d);
    let known = |n: i64| if n < 0 { "-".to_owned() } else { n.to_string() };
    let mut lag =
        (!d.offsets.is_empty()).then(|| d.offsets.iter().map(|o| o.lag.max(0).unsigned_abs()).sum());
    if is_queue {
        (s.state, lag) = queue::state::of_group(client, name).await;
    }
    let total: u64 = lag.unwrap_or(0);
    let offsets: Vec<Vec<String>> = d
        .offsets
        .iter()
        .map(|o| {
            vec![
                o.topic.clone(),
                o.partition.to_string(),
                known(o.committed),
                known(o.log_end),
                known(o.lag),
                if o.member.is_empty() { "-".to_owned() } else { o.member.clone() },
            ]
        })
        .collect();
    let has_zones = d.members.iter().any(|m| !m.zone.is_empty());
    let members: Vec<Vec<String>> = d
        .members
        .iter()
        .map(|m| {
            let mut row = vec![
                m.id.clone(),
                if m.instance.is_empty() { "-".to_owned() } else { m.instance.clone() },
                m.epoch.to_string(),
                m.assigned.len().to_string(),
                m.revoking.len().to_string(),
            ];
            row.extend(has_zones.then(|| if m.zone.is_empty() { "-".to_owned() } else { m.zone.clone() }));
            row.push(m.client.clone());
            row
        })
        .collect();
    let lag = if lag.is_some() { total.to_string() } else { "unknown".to_owned() };
    let mut text = format!(
        "group: {}\nstate: {}\nassignor: {}\nepoch: {}\ncoordinator: {}\nlag: {lag}\n",
        s.name,
        s.state,
        s.assignor,
        s.epoch,
        escape(&s.coordinator)
    );
    if let Some((shown, _)) = &retention {
        text += &format!("offsets retention: {shown}\n");
    }
    if is_queue {
        text += &format!("mode: queue (`tidemill queue describe {}` counts its messages)\n", s.name);
    }
    if let Some(claim) = d.declaration.as_ref().and_then(|declaration| declaration.claim.as_ref()) {
        text += &format!("managed by: {}\n", escape(&claim.owner));
    }
    if !members.is_empty() {
        text.push('\n');
        let mut header = vec!["MEMBER", "INSTANCE", "EPOCH", "PARTITIONS", "REVOKING"];
        header.extend(has_zones.then_some("ZONE"));
        header.push("CLIENT");
        text += &table::columns(&header, members);
    }
    if !offsets.is_empty() {
        text.push('\n');
        text += &table::columns(&["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"], offsets);
    }
    text += &retention::losses(&d.offsets);
    text += &marks::describe(name, &d.offsets);
    text += &progress::of_group(&d);
    text += &failing::describe(name, &d);
    let (dead_text, dead_letters) = Box::pin(dead_letters::describe(client, name, &d.dead_letters)).await;
    text += &dead_text;
    let parts = |all: &[v1::AssignedPartition]| -> Vec<Value> {
        all.iter().map(|p| json!({"topic": p.topic, "partition": p.partition})).collect()
    };
    let or_null = |n: i64| (n >= 0).then_some(n);
    let value = json!({
        "name": s.name, "state": s.state, "assignor": s.assignor, "epoch": s.epoch, "paused": s.paused,
        "coordinator": s.coordinator, "lag": total, "offsetsRetentionMs": retention.and_then(|(_, ms)| ms),
        "deadLetters": dead_letters,
        "members": d.members.iter().map(|m| json!({
            "id": m.id, "instance": m.instance, "client": m.client, "epoch": m.epoch, "away": m.away,
            "zone": (!m.zone.is_empty()).then_some(&m.zone),
            "assigned": parts(&m.assigned), "revoking": parts(&m.revoking), "target": parts(&m.target),
            "failures": progress::failures_json(m.failures.as_ref()),
        })).collect::<Vec<_>>(),
        "offsets": d.offsets.iter().map(|o| json!({
            "topic": o.topic, "partition": o.partition, "committed": or_null(o.committed),
            "logStart": or_null(o.log_start), "logEnd": or_null(o.log_end), "lag": or_null(o.lag),
            "member": o.member, "commitTimeMs": o.commit_time_ms, "metadata": o.metadata,
            "stalledMs": o.stalled_ms, "paused": o.paused, "failures": progress::failures_json(o.failures.as_ref()),
            "failingRecord": failing::json_of(o.failing), "redrivenUntil": o.redriven_until,
            "expiringRecords": o.expiring_records, "lostRecords": o.lost_records, "unpassedMark": o.unpassed_mark,
        })).collect::<Vec<_>>(),
    });
    table::object(form, &s.name, &text, &value)
}
