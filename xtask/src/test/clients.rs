//! The steps that test a listener with third-party clients, and the step that installs those clients beforehand.

use std::process::Command;

use super::job::Job;
use super::{libraries, long};

pub(super) const KAFKA: &str = "broker/kafka/tests";
pub(super) const SQS: &str = "broker/sqs/tests";
pub(super) const AMQP: &str = "broker/amqp/tests";

/// Runs the pytest suite in `folder`.
pub(super) fn run(job: &Job<'_>, folder: &str) -> anyhow::Result<()> {
    job.exec(&suite(job, folder)?)
}

/// Downloads and compiles what later steps would, while they still wait for Kubernetes. They also work without this step.
pub(super) fn prepare(job: &Job<'_>) -> anyhow::Result<()> {
    libraries::build(job)?;
    // A suite's script installs its clients before it starts pytest.
    [KAFKA, SQS, AMQP]
        .into_iter()
        .try_for_each(|folder| job.exec(suite(job, folder)?.args(["--collect-only", "--quiet"])))
}

fn suite(job: &Job<'_>, folder: &str) -> anyhow::Result<Command> {
    let mut command = job.workspace.program(&format!("{folder}/run.sh"), &[], ".");
    command.args(long::pytest_args(job, folder)?);
    Ok(command)
}
