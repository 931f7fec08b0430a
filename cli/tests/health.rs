//! Every reason of the health table reaches the command, the console and the metric alike.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test")]

#[path = "../../broker/tests/in_process/mod.rs"]
mod in_process;

use std::process::Command;

use axum::{body::Body, extract::ConnectInfo, http::Request};
use in_process::{ANY_PORT, Cluster, Node, series, within};
use serde_json::Value;
use tidemill_broker_core::{ConsoleMode, api::HealthReason};
use tidemill_console::Console;
use tidemill_runtime::net::ConnectionInfo;
use tower::ServiceExt;

/// The severity and the runbook of each finding that has this reason.
fn shown(reason: &str, problems: &Value, warnings: &Value) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    for (severity, findings) in [("problem", problems), ("warning", warnings)] {
        let injected = |finding: &&Value| finding["message"].as_str().unwrap().contains("injected");
        for finding in findings.as_array().unwrap().iter().filter(injected) {
            assert_eq!(finding["reason"], reason);
            found.push((severity, finding["runbook"].as_str().unwrap().to_owned()));
        }
    }
    found
}

async fn of_command(node: &Node) -> (Value, Option<i32>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidemill"));
    command.env_clear().args([
        "--server",
        &node.handle.addr().to_string(),
        "cluster",
        "health",
        "-o",
        "json",
    ]);
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    (serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}")), output.status.code())
}

async fn of_console(console: &Console) -> Value {
    let request = Request::builder().uri("/ui/api/cluster").header("host", "127.0.0.1");
    let request = request.extension(ConnectInfo(ConnectionInfo::default())).body(Body::empty()).unwrap();
    let response = console.routes(ANY_PORT.parse().unwrap()).oneshot(request).await.unwrap();
    let status = response.status();
    let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
    assert!(status.is_success(), "{status}: {body:?}");
    serde_json::from_slice::<Value>(&body).unwrap()["health"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_the_console_and_the_metric_agree_on_every_reason() {
    let (cluster, console) = (Cluster::start(1).await, Console::default());
    let front = console.front("broker".to_owned(), ConsoleMode::Actions);
    let node = Node::with_fronts(cluster.config("broker"), vec![front]).await;
    for &reason in HealthReason::ALL {
        let row = reason.row();
        let severity = row.severity.label();
        let labels = format!("reason=\"{}\",severity=\"{severity}\"", row.name);
        within(row.name, async {
            // A periodic check that began before the injection can overwrite the metric once.
            while series(&node.metrics, |line| line.contains(&labels)).as_deref() != Some("1") {
                node.core.diagnostics().inject(reason).await;
            }
        })
        .await;
        // On a loaded machine, the metric may have had this reason already.
        node.core.diagnostics().inject(reason).await;
        let ((printed, code), page) = (of_command(&node).await, of_console(&console).await);
        let expected = [(severity, row.runbook.to_owned())];
        assert_eq!(shown(row.name, &printed["details"], &printed["warnings"]), expected);
        assert_eq!(shown(row.name, &page["problems"], &page["warnings"]), expected);
        let has_problems = printed["details"] != Value::Array(Vec::new());
        assert_eq!(code, Some(i32::from(has_problems)), "{printed}");
    }
    node.handle.stop().await;
    cluster.stop().await;
}
