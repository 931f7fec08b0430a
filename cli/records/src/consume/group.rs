//! `consume --group`: as a member, committing what was printed and nothing else.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use tidemill_cli_common::{
    connect::lookup_failed,
    error::{CliError, Exit},
    output,
    partitions::partitions,
};
use tidemill_client::{
    Client, ClientError, CommitMode, ErrorCode, Event, GroupConsumer, GroupConsumerConfig, GroupEvent,
    RecordFilter, TopicPartition,
};
use tokio_util::sync::CancellationToken;

use super::{
    args::ConsumeArgs,
    idle,
    printer::Printer,
    stop::{WAIT, interrupted},
};
use crate::ends::{Ends, current_ends, refuse_recreated};

/// What was printed is committed so often.
const COMMIT: Duration = Duration::from_secs(1);
/// Between two looks at what the others of the group have committed.
const LOOK: Duration = Duration::from_millis(200);

/// A member that prints.
struct Member<'a> {
    client: &'a Client,
    group: &'a str,
    consumer: GroupConsumer,
    /// Applied here and not by the consumer, because `ends` must see every record.
    filter: RecordFilter,
    /// Where reading began in each partition.
    starts: BTreeMap<TopicPartition, i64>,
    /// Behind what was given to the printer.
    printed: BTreeMap<TopicPartition, i64>,
    /// Behind what is on standard output and is not committed yet.
    written: BTreeMap<TopicPartition, i64>,
    /// With `--until-end`.
    ends: Option<Ends>,
    /// The same ends, for those that others read.
    all_ends: BTreeMap<TopicPartition, i64>,
    committed_at: Instant,
    reader: output::Reader,
}

pub(super) async fn read(
    args: &ConsumeArgs,
    group: &str,
    client: &Client,
    what: &str,
    printer: &mut Printer,
    stop: &CancellationToken,
) -> Result<(), CliError> {
    let mut m = join(args, group, client).await?;
    let done = m.run(args, what, printer, stop).await;
    let written = m.write(printer);
    // Nobody knows how much of a closed pipe was read. After any other end, what is on standard output is committed.
    let committed = if written.as_ref().is_err_and(|e| e.exit == Exit::Done) {
        output::note(&format!(
            "warning: standard output was closed, so nothing further was committed for group {group}; use --max N to take N records"
        ));
        Ok(())
    } else {
        m.commit().await.map_err(CliError::from)
    };
    // The others need not wait for the session.
    m.consumer.leave().await;
    match done.and(written) {
        // A signal is no failure, but a commit that failed is one.
        Err(e) if e.is_quiet() => committed.and(Err(e)),
        done => done.and(committed),
    }
}

async fn join<'a>(args: &ConsumeArgs, group: &'a str, client: &'a Client) -> Result<Member<'a>, CliError> {
    let filter = args.filter()?;
    let mut all_ends = BTreeMap::new();
    for topic in &args.topics {
        // A topic that is not there is told at once; a member of a group would wait for it.
        let parts = partitions(client, topic).await?;
        if args.until_end {
            all_ends.extend(current_ends(client, group, parts).await?);
        }
    }
    let config = GroupConsumerConfig {
        start: args.from,
        commit: CommitMode::Manual,
        client: format!("tidemill consume {}", std::process::id()),
        session_timeout: args.session_timeout,
        ..GroupConsumerConfig::new(group, args.topics.iter())
    };
    let consumer = client.group_consumer(config).await?;
    let ends = args.until_end.then(|| Ends::new(all_ends.iter().map(|(p, end)| (p.clone(), -1, *end))));
    let (starts, printed, written) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    Ok(Member {
        client,
        group,
        consumer,
        filter,
        starts,
        printed,
        written,
        ends,
        all_ends,
        committed_at: Instant::now(),
        reader: output::Reader::watch(),
    })
}

impl Member<'_> {
    async fn run(
        &mut self,
        args: &ConsumeArgs,
        what: &str,
        printer: &mut Printer,
        stop: &CancellationToken,
    ) -> Result<(), CliError> {
        let mut last = Instant::now();
        loop {
            let step = if self.ends.is_some() { LOOK } else { WAIT };
            let wait = args.idle.timeout.map_or(step, |t| t.saturating_sub(last.elapsed()).min(step));
            let events = tokio::select! {
                events = self.consumer.poll(wait) => events?,
                () = stop.cancelled() => return Err(interrupted()),
            };
            if events.iter().any(|event| !matches!(event, GroupEvent::Read(read) if !idle::is_progress(read)))
            {
                last = Instant::now();
            }
            printer.polled();
            let nothing = events.is_empty();
            for event in events {
                if self.event(event, printer).await? {
                    return Ok(());
                }
            }
            self.pass_markers();
            // On standard output first, committed then.
            self.write(printer)?;
            if self.committed_at.elapsed() >= COMMIT {
                self.try_commit().await?;
            }
            if nothing && self.at_the_end().await? {
                return Ok(());
            }
            if let Some(timeout) = args.idle.timeout
                && last.elapsed() >= timeout
            {
                let help = "--timeout sets how long to wait; `tidemill group describe` shows members and lag";
                return Err(idle::timed_out(what, timeout, self.consumer.last_error(), help));
            }
        }
    }

    /// Prints it; true when it was the last record wanted.
    async fn event(&mut self, event: GroupEvent, printer: &mut Printer) -> Result<bool, CliError> {
        match event {
            GroupEvent::Assigned(parts) => {
                for p in parts {
                    let start = self.consumer.position(&p.topic, p.partition).unwrap_or(0);
                    self.starts.insert(p, start);
                }
                Ok(false)
            }
            GroupEvent::Revoking(parts) => {
                self.write(printer)?;
                self.try_commit().await?;
                for p in parts {
                    self.printed.remove(&p);
                    self.written.remove(&p);
                }
                Ok(false)
            }
            GroupEvent::Lost(parts) => {
                for p in &parts {
                    self.printed.remove(p);
                    self.written.remove(p);
                }
                let n = parts.len();
                output::note(&format!(
                    "warning: {n} partitions were reassigned before their offsets were committed; some records may be delivered again"
                ));
                Ok(false)
            }
            GroupEvent::Read(event) => self.print(event, printer).await,
        }
    }

    async fn print(&mut self, event: Event, printer: &mut Printer) -> Result<bool, CliError> {
        let (event, ended) = match &mut self.ends {
            Some(ends) => {
                refuse_recreated(&event)?;
                ends.cut(event)
            }
            None => (Some(event), None),
        };
        if let Some(p) = &ended {
            self.consumer.pause(&p.topic, p.partition)?;
        }
        let Some(mut event) = event else { return Ok(false) };
        if let Event::Batch(batch) = &mut event {
            batch.records.keep_matching(&self.filter);
        }
        let before = printer.left;
        let next = match &event {
            Event::Batch(b) => {
                let n = before.map_or(b.records.len(), |left| {
                    b.records.len().min(usize::try_from(left).unwrap_or(usize::MAX))
                });
                let last = n.checked_sub(1).and_then(|i| b.records.get(i));
                last.map(|r| (b.source.clone(), r.offset + 1))
            }
            Event::Gap(gap) => Some((gap.source.clone(), gap.to)),
            _ => None,
        };
        let done = printer.print(event).await?;
        self.printed.extend(next);
        Ok(done)
    }

    /// Everything polled is printed, so the markers, aborted and filtered records that follow it count as read too. Otherwise the
    /// group's lag would never reach zero.
    fn pass_markers(&mut self) {
        for p in self.consumer.assignment() {
            let Some(position) = self.consumer.position(&p.topic, p.partition) else { continue };
            // Records after the end were dropped, not printed.
            let next = match (&self.ends, self.all_ends.get(&p)) {
                (None, _) => position,
                (Some(_), Some(end)) => position.min(*end),
                (Some(_), None) => continue,
            };
            if self.starts.get(&p).is_some_and(|start| next > *start) {
                self.printed.insert(p, next);
            }
        }
    }

    fn write(&mut self, printer: &mut Printer) -> Result<(), CliError> {
        printer.write()?;
        // A reader may go once it has all that `--max` asked for.
        if printer.left != Some(0) {
            self.reader.check()?;
        }
        self.written.append(&mut self.printed);
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), ClientError> {
        self.committed_at = Instant::now();
        let written = std::mem::take(&mut self.written);
        match self.consumer.commit_offsets(written.clone()).await {
            Ok(()) => Ok(()),
            // Somebody else reads them again: printed twice, never lost.
            Err(e) if matches!(e.code, Some(ErrorCode::FencedMember | ErrorCode::UnknownMember)) => {
                output::note(&format!("warning: {e}"));
                Ok(())
            }
            Err(e) => {
                if e.retryable {
                    self.written = written;
                }
                Err(e)
            }
        }
    }

    /// Leaves the offsets for the next commit after a temporary failure, such as a token whose file is not replaced yet.
    async fn try_commit(&mut self) -> Result<(), ClientError> {
        match self.commit().await {
            Err(e) if e.retryable => {
                output::note(&format!("warning: {e}; retrying"));
                Ok(())
            }
            result => result,
        }
    }

    /// Whether the group is through: this member with what it has, the others with theirs by what they committed.
    async fn at_the_end(&mut self) -> Result<bool, CliError> {
        if self.ends.is_none() {
            return Ok(false);
        }
        let held = self.consumer.assignment();
        let here =
            |p: &TopicPartition| held.contains(p).then(|| self.consumer.position(&p.topic, p.partition));
        // One whose start is not found yet, or that is not through.
        if held.iter().any(|p| {
            let end = self.all_ends.get(p).copied().unwrap_or(-1);
            here(p).flatten().is_none_or(|at| at < end)
        }) {
            return Ok(false);
        }
        let open: Vec<TopicPartition> = self.all_ends.keys().filter(|p| !held.contains(p)).cloned().collect();
        self.commit().await?;
        if open.is_empty() {
            return Ok(true);
        }
        let found = self
            .client
            .groups()
            .committed(self.group, &open)
            .await
            .map_err(|e| lookup_failed(&e, "read:group"))?;
        Ok(found.iter().all(|c| c.offset >= self.all_ends.get(&c.source).copied()))
    }
}
