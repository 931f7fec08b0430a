//! What every benchmark runs with: its name, a client and the signal to stop.

use std::time::{Duration, Instant};

use tidemill_cli_common::{connect::interrupted, error::CliError};
use tidemill_client::{Client, ClientError, ErrorCode};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::{args::LoadArgs, load, tally::Latency};

/// Time between two checks of a condition.
const LOOK: Duration = Duration::from_millis(50);

/// One run of a benchmark.
#[derive(Clone, Copy)]
pub(super) struct Bench<'a> {
    /// The command, for errors.
    pub(super) name: &'static str,
    pub(super) client: &'a Client,
    pub(super) stop: &'a CancellationToken,
}

impl Bench<'_> {
    /// Writes a load to its end, or until `stop`.
    pub(super) async fn write(
        &self,
        args: &LoadArgs,
        stop: &CancellationToken,
    ) -> Result<Option<Latency>, CliError> {
        let producers = load::producers(self.client, args).await?;
        let rate = args.rate.unwrap_or(0);
        let done = load::run(args, rate, producers, Instant::now(), None, stop).await?;
        match done.acks.first_failure {
            Some(why) => Err(self.error(why, ErrorCode::NotWritten)),
            None => Ok(done.acks.latency()),
        }
    }

    /// Asks until there is an answer.
    pub(super) async fn until<T>(
        &self,
        (limit, what): (Duration, &str),
        ask: impl AsyncFn() -> Result<Option<T>, ClientError>,
    ) -> Result<T, CliError> {
        let begin = Instant::now();
        loop {
            if let Some(done) = ask().await? {
                return Ok(done);
            }
            if self.stop.is_cancelled() {
                return Err(self.interrupted());
            }
            if begin.elapsed() > limit {
                return Err(self.error(what, ErrorCode::DeadlineExceeded));
            }
            sleep(LOOK).await;
        }
    }

    /// Runs `work`, and fails if a signal arrives first.
    pub(super) async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, CliError> {
        self.stop.run_until_cancelled(work).await.ok_or_else(|| self.interrupted())
    }

    pub(super) fn error(&self, why: impl Into<String>, code: ErrorCode) -> CliError {
        CliError::new(self.name, why, code)
    }

    pub(super) fn interrupted(&self) -> CliError {
        interrupted(self.name, "interrupted by a signal")
    }
}
