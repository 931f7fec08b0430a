//! `tidemill queue work`.

use std::{
    ffi::{OsStr, OsString},
    io,
    os::unix::ffi::OsStrExt,
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use clap::Args;
use rustix::process::{Pid, Signal, kill_process_group};
use tidemill_cli_common::{
    connect::{self, Signals},
    error::CliError,
    global::Global,
    output,
    stored_name::VirtualHost,
};
use tidemill_client::{ClientError, Queues, Settlement, v1};
use tidemill_types::{text::escape, units::parse_duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, ChildStderr, Command},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::numbers::{millis, total};

/// One long poll.
const WAIT: Duration = Duration::from_secs(20);
/// One long poll with `--until-empty`.
const SHORT_WAIT: Duration = Duration::from_millis(250);
/// The end of a failed command's standard error that is reported, in bytes.
const ERROR_BYTES: usize = 900;
/// How long standard error is read after the command has exited. A process that it left behind may keep the pipe open.
const ERROR_WAIT: Duration = Duration::from_secs(1);
/// The longest key that is put into the environment, in bytes.
const MAX_KEY: usize = 32 << 10;

/// `tidemill queue work`.
#[derive(Debug, Args)]
pub struct WorkArgs {
    /// Queue name.
    name: String,
    /// Number of commands that run at once.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_024))]
    concurrency: u32,
    /// Exit when this many messages have been handled. [default: no limit]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max: Option<u64>,
    /// Exit when the queue has no messages left, not even delayed ones.
    #[arg(long)]
    until_empty: bool,
    /// Wait for the queue if it does not exist yet, instead of failing.
    #[arg(long)]
    wait_for_creation: bool,
    /// Duration of the leases. [default: the queue's lease duration]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    lease: Option<Duration>,
    /// The program and its arguments. No shell interprets them.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// A message and the duration of its lease.
type Leased = (v1::QueueMessage, Duration);

struct Worker {
    args: WorkArgs,
    queues: Queues,
    stop: CancellationToken,
    /// The second signal has arrived.
    kill: CancellationToken,
}

/// Runs `tidemill queue work`.
pub fn run(global: &Global, host: &VirtualHost, mut args: WorkArgs) -> Result<(), CliError> {
    connect::run_reporting(global, |client, Signals { stop, now }| async move {
        args.name = host.queue(&client, &args.name).await;
        if args.wait_for_creation {
            let Some(exists) = stop.run_until_cancelled(client.wait_for_queue(&args.name)).await else {
                return Ok(());
            };
            exists?;
        }
        let worker = Arc::new(Worker { args, queues: client.queues(), stop, kill: now });
        let mut jobs = JoinSet::new();
        let mut result = worker.dispatch(&mut jobs).await;
        if result.is_err() {
            // The running jobs must not take further messages.
            worker.stop.cancel();
        }
        while let Some(ended) = jobs.join_next().await {
            result = result.and(outcome(ended));
        }
        if worker.kill.is_cancelled() {
            return Err(connect::interrupted("finish the running commands", "a second signal killed them"));
        }
        result
    })
}

fn outcome(ended: Result<Result<(), CliError>, tokio::task::JoinError>) -> Result<(), CliError> {
    ended.map_err(|e| CliError::internal("run the command", e))?
}

fn warn(text: &str) {
    output::note(&format!("warning: {}", escape(text)));
}

fn take_message(received: &mut v1::ReceiveResponse) -> Option<Leased> {
    Some((received.messages.pop()?, Duration::from_millis(received.lease_ms.into())))
}

fn warn_unsettled(message: &v1::QueueMessage, error: &ClientError) {
    warn(&format!("message {} may be delivered again: {error}", message.id));
}

impl Worker {
    /// Leases one message for each free slot. Taking no more keeps the order of a FIFO group and counts no idle delivery.
    async fn dispatch(self: &Arc<Self>, jobs: &mut JoinSet<Result<(), CliError>>) -> Result<(), CliError> {
        let mut left = self.args.max.unwrap_or(u64::MAX);
        while left > 0 {
            if jobs.len() >= self.args.concurrency as usize {
                jobs.join_next().await.map_or(Ok(()), outcome)?;
            }
            while let Some(ended) = jobs.try_join_next() {
                outcome(ended)?;
            }
            match self.stop.run_until_cancelled(self.next()).await {
                None | Some(Ok(None)) => break,
                Some(Ok(Some(leased))) => {
                    left -= 1;
                    jobs.spawn(self.clone().work(leased));
                }
                Some(Err(e)) if e.retryable => warn(&format!("{e}; retrying")),
                Some(Err(e)) => return Err(e.into()),
            }
        }
        Ok(())
    }

    /// The next message, or `None` once the queue is empty with `--until-empty`.
    async fn next(&self) -> Result<Option<Leased>, ClientError> {
        let request = v1::ReceiveRequest {
            queue: self.args.name.clone(),
            wait_ms: millis(if self.args.until_empty { SHORT_WAIT } else { WAIT }),
            lease_ms: self.args.lease.map(millis),
            ..v1::ReceiveRequest::default()
        };
        let mut was_paused = false;
        loop {
            let mut received = self.queues.receive_with(request.clone()).await?;
            if let Some(leased) = take_message(&mut received) {
                return Ok(Some(leased));
            }
            if self.args.until_empty
                && total(&self.queues.describe(&self.args.name).await?.counts.unwrap_or_default()) == 0
            {
                return Ok(None);
            }
            if received.paused && !was_paused {
                warn(&format!("the queue is paused; waiting for `tidemill queue resume {}`", self.args.name));
            }
            was_paused = received.paused;
        }
    }

    /// Handles a message, and then those that the acknowledgements bring.
    async fn work(self: Arc<Self>, mut leased: Leased) -> Result<(), CliError> {
        while let Some(next) = self.handle(leased).await? {
            if self.stop.is_cancelled() {
                self.settle(&next.0, Settlement::Return).await;
                break;
            }
            leased = next;
        }
        Ok(())
    }

    /// Runs the command and settles the message. Returns the next message, if that has leased one.
    async fn handle(&self, (message, lease): Leased) -> Result<Option<Leased>, CliError> {
        let child = match self.spawn(&message) {
            Ok(child) => child,
            Err(e) => {
                self.stop.cancel();
                self.settle(&message, Settlement::Return).await;
                let program = self.args.command.first().map(|p| p.to_string_lossy()).unwrap_or_default();
                return Err(CliError::usage(format!("run {program}"), e.to_string()));
            }
        };
        let group = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        let result = tokio::select! {
            biased;
            result = finish(child, &message.body) => result,
            () = self.kill.cancelled() => {
                if let Some(Err(e)) = group.map(|group| kill_process_group(group, Signal::KILL)) {
                    warn(&format!("cannot kill the command of message {}: {e}", message.id));
                }
                Err("killed, because the worker was stopped".to_owned())
            }
            never = self.keep_lease(&message, lease) => match never {},
        };
        let settlement = match result {
            // Only `dispatch` counts the messages for `--max`.
            Ok(()) if self.args.max.is_none() && !self.stop.is_cancelled() => {
                return Ok(self.acknowledge_and_receive(&message).await);
            }
            Ok(()) => Settlement::Acknowledge,
            Err(error) => {
                let status = error.split(": ").take(2).collect::<Vec<_>>().join(": ");
                warn(&format!("message {} failed in delivery {} ({status})", message.id, message.deliveries));
                Settlement::Retry { deliveries: message.deliveries, error }
            }
        };
        self.settle(&message, settlement).await;
        Ok(None)
    }

    async fn acknowledge_and_receive(&self, message: &v1::QueueMessage) -> Option<Leased> {
        let receipts = vec![message.receipt.clone()];
        let response = self.queues.acknowledge_and_receive(&self.args.name, receipts, self.args.lease).await;
        let (refused, mut next) = response.inspect_err(|e| warn_unsettled(message, e)).ok()?;
        for (_, error) in &refused {
            warn_unsettled(message, error);
        }
        take_message(&mut next)
    }

    fn spawn(&self, message: &v1::QueueMessage) -> io::Result<Child> {
        let (program, arguments) = self.args.command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let key = message
            .key
            .as_deref()
            .filter(|key| key.len() <= MAX_KEY && !key.contains(&0))
            .unwrap_or_default();
        Command::new(program)
            .args(arguments)
            .env("TIDEMILL_QUEUE", &self.args.name)
            .env("TIDEMILL_MESSAGE_ID", message.id.replace('\0', ""))
            .env("TIDEMILL_MESSAGE_KEY", OsStr::from_bytes(key))
            .env("TIDEMILL_DELIVERIES", message.deliveries.to_string())
            // A terminal sends Ctrl-C to a whole process group, which would fail the job.
            .process_group(0)
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
    }

    async fn keep_lease(&self, message: &v1::QueueMessage, lease: Duration) -> std::convert::Infallible {
        if !lease.is_zero() {
            loop {
                sleep(lease / 3).await;
                let extended =
                    self.queues.settle(&self.args.name, &message.receipt, Settlement::Extend(Some(lease)));
                if let Err(e) = extended.await {
                    warn(&format!(
                        "message {} may be delivered again while its command runs: {e}",
                        message.id
                    ));
                    if !e.retryable {
                        break;
                    }
                }
            }
        }
        std::future::pending().await
    }

    /// A failure is only reported: the lease ends by itself, and the message is delivered again.
    async fn settle(&self, message: &v1::QueueMessage, settlement: Settlement) {
        if let Err(e) = self.queues.settle(&self.args.name, &message.receipt, settlement).await {
            warn_unsettled(message, &e);
        }
    }
}

/// Gives the body to the command and waits for it. The error is its exit status and the end of its standard error.
async fn finish(mut child: Child, body: &[u8]) -> Result<(), String> {
    let (stdin, stderr) = (child.stdin.take(), child.stderr.take());
    let mut tail = Vec::new();
    let status = {
        let feed = async {
            // A command need not read its input, so a closed pipe is no failure.
            if let Some(mut stdin) = stdin
                && let Err(error) = stdin.write_all(body).await
            {
                tracing::debug!(%error, "the command did not read the whole message");
            }
        };
        let mut pipes = std::pin::pin!(futures::future::join(feed, copy_errors(stderr, &mut tail)));
        tokio::select! {
            _ = &mut pipes => child.wait().await,
            status = child.wait() => {
                let _left_open = timeout(ERROR_WAIT, pipes).await;
                status
            }
        }
    };
    match (
        status.map_err(|e| format!("cannot wait for the command: {e}"))?,
        String::from_utf8_lossy(&tail).trim(),
    ) {
        (status, _) if status.success() => Ok(()),
        (status, "") => Err(status.to_string()),
        (status, text) => Err(format!("{status}: {text}")),
    }
}

/// Passes the command's standard error on, and keeps its end in `tail`.
async fn copy_errors(stderr: Option<ChildStderr>, tail: &mut Vec<u8>) {
    let Some(mut stderr) = stderr else { return };
    let (mut buffer, mut ours) = (vec![0; 8 << 10], Some(tokio::io::stderr()));
    while let Ok(n @ 1..) = stderr.read(&mut buffer).await {
        tail.extend_from_slice(&buffer[..n]);
        tail.drain(..tail.len().saturating_sub(ERROR_BYTES));
        if let Some(out) = &mut ours
            && (out.write_all(&buffer[..n]).await.is_err() || out.flush().await.is_err())
        {
            ours = None;
        }
    }
}
