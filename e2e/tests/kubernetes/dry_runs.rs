//! A server-side dry run refuses each mistake of the table that the offline validation is tested with, and accepts its valid objects.

#[path = "../../../crates/crd/tests/crd/mistakes/table.rs"]
mod table;

use std::time::Duration;

use anyhow::{Result, ensure};
use tidemill_e2e::kube::{Operator, kubectl_with, seen};

#[test]
fn a_dry_run_refuses_each_mistake_with_its_reason() -> Result<()> {
    Operator::installed()?;
    let cases = table::cases();
    let manifests: Vec<&str> = cases.iter().map(|case| case.manifest.as_str()).collect();
    let args = ["create", "--dry-run=server", "-n", "default", "-o", "name", "-f", "-"];
    let done = kubectl_with(&args, manifests.join("---\n").as_bytes(), Duration::from_secs(300))?;

    // kubectl prints one error for each refused object, in their order.
    let mut errors = done.stderr.split("Error from server").skip(1);
    let mut wrong = Vec::new();
    for case in &cases {
        let is_accepted = done.stdout.lines().any(|line| line.ends_with(&format!("/{}", case.name)));
        let found = if is_accepted { None } else { Some(errors.next().unwrap_or(&done.stderr)) };
        let is_right = match (case.error, found) {
            // A rule that cannot be evaluated would also block the status writes of an existing object.
            (Some(expected), Some(found)) => found.contains(expected) && !found.contains("evaluating rule"),
            (expected, found) => expected == found,
        };
        if !is_right {
            wrong.push(format!("{}: expected {:?}, found {found:?}", case.name, case.error));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    let mistakes = cases.iter().filter(|case| case.error.is_some()).count();
    seen(format!(
        "a dry run refused {mistakes} mistakes, and accepted {} valid objects",
        cases.len() - mistakes
    ))
}
