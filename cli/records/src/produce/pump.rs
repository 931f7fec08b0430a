//! From blocks of lines into the producer, and what becomes of each record.

use std::{collections::VecDeque, io, time::Duration};

use tidemill_cli_common::{error::CliError, output};
use tidemill_client::{Delivery, DeliveryError, HeaderRef, Producer, ProducerError, SendRecord, TopicHandle};
use tidemill_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    ProduceArgs, encoded,
    failure::Failure,
    lines::{self, Block, InputError, MAX_LINE_BYTES},
    parse::{Form, parse},
    parsed::Parsed,
    verdict::Stop,
};
use crate::{pace::Pace, schemas::Encoder};

/// Records that are sent and not looked at; bounds memory while one slow partition holds up the oldest of them.
const MAX_WAITING: usize = 1 << 20;
/// Records between two looks at the signals and at what was acknowledged.
const TURN: u64 = 256;
/// Output is written once there is so much of it.
const OUT_BYTES: usize = 64 << 10;
/// How often the topic is checked while no input arrives.
const IDLE_CHECK: Duration = Duration::from_millis(500);

/// Sends lines.
pub(super) struct Pump<'a> {
    producer: &'a Producer,
    topic: &'a TopicHandle,
    args: &'a ProduceArgs,
    form: Form,
    /// With `--encode`.
    pub(super) encoder: Option<&'a Encoder>,
    pub(super) headers: &'a [HeaderRef<'a>],
    /// The key of records without one.
    key: Option<&'a [u8]>,
    pub(super) pace: Option<Pace>,
    /// Whether partitions and offsets are printed.
    print: bool,
    /// Lines that were taken.
    pub(super) lines: u64,
    /// Bytes of the input that were taken.
    pub(super) bytes: u64,
    /// The first record that was not delivered.
    pub(super) first: Option<Failure>,
    warned_of_timestamp: bool,
    warned_of_recreation: bool,
    /// Each with its line number.
    waiting: VecDeque<(Delivery, u64)>,
    out: Vec<u8>,
}

impl<'a> Pump<'a> {
    pub(super) fn new(producer: &'a Producer, topic: &'a TopicHandle, args: &'a ProduceArgs) -> Self {
        Self {
            producer,
            topic,
            args,
            form: args.form(),
            encoder: None,
            warned_of_timestamp: false,
            warned_of_recreation: false,
            headers: &[],
            key: args.key.as_deref().map(str::as_bytes),
            pace: None,
            print: args.print_offsets,
            lines: 0,
            bytes: 0,
            first: None,
            waiting: VecDeque::new(),
            out: Vec::new(),
        }
    }

    /// Sends until the input ends, a line is refused, a record fails, or `stop`.
    pub(super) async fn run(
        &mut self,
        mut input: mpsc::Receiver<Block>,
        stop: &CancellationToken,
    ) -> Result<Stop, CliError> {
        let mut idle = tokio::time::interval(IDLE_CHECK);
        loop {
            warn_of_recreation(self.topic, &mut self.warned_of_recreation);
            self.look()?;
            self.write()?;
            if self.first.is_some() {
                return Ok(Stop::Failed);
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(Stop::Interrupted),
                block = input.recv() => match block {
                    None => return Ok(Stop::End),
                    Some(Ok(block)) => if let Some(why) = self.block(&block, stop).await? { return Ok(why) },
                    Some(Err(InputError::LongLine)) => return Ok(self.too_long(self.lines + 1)),
                    Some(Err(InputError::Read(e))) => return Ok(Stop::Input(e.to_string())),
                },
                done = oldest(&mut self.waiting) => self.done(done)?,
                _ = idle.tick() => {}
            }
        }
    }

    async fn block(&mut self, block: &[u8], stop: &CancellationToken) -> Result<Option<Stop>, CliError> {
        let (whole, parts) =
            if self.args.has_lines() { (None, Some(lines::split(block))) } else { (Some(block), None) };
        for line in whole.into_iter().chain(parts.into_iter().flatten()) {
            if self.lines.is_multiple_of(TURN) {
                self.look()?;
                if self.first.is_some() {
                    return Ok(Some(Stop::Failed));
                }
                if stop.is_cancelled() {
                    return Ok(Some(Stop::Interrupted));
                }
            }
            while self.waiting.len() >= MAX_WAITING {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => return Ok(Some(Stop::Interrupted)),
                    done = oldest(&mut self.waiting) => self.done(done)?,
                }
            }
            if let Some(pace) = self.pace
                && let Some(why) = self.paced(pace, stop).await?
            {
                return Ok(Some(why));
            }
            if let Some(why) = self.line(line, stop).await? {
                return Ok(Some(why));
            }
            self.lines += 1;
            self.bytes += line.len() as u64 + 1;
        }
        Ok(None)
    }

    /// Waits until the next line is due, and meanwhile looks at what was acknowledged.
    async fn paced(&mut self, pace: Pace, stop: &CancellationToken) -> Result<Option<Stop>, CliError> {
        let due = pace.wait(self.lines);
        tokio::pin!(due);
        loop {
            self.look()?;
            self.write()?;
            if self.first.is_some() {
                return Ok(Some(Stop::Failed));
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(Some(Stop::Interrupted)),
                _ = &mut due => return Ok(None),
                done = oldest(&mut self.waiting) => self.done(done)?,
            }
        }
    }

    async fn line(&mut self, line: &[u8], stop: &CancellationToken) -> Result<Option<Stop>, CliError> {
        let number = self.lines + 1;
        if line.len() > MAX_LINE_BYTES {
            return Ok(Some(self.too_long(number)));
        }
        let line = if self.args.raw { line } else { super::encoding::trim(line) };
        if self.form.skips(line) {
            return Ok(None);
        }
        let parsed = match self.encoder {
            Some(_) if line.trim_ascii().is_empty() => return Ok(None),
            Some(encoder) => encoded::parse(encoder, &self.form, line, self.key),
            None => parse(&self.form, line),
        };
        let parsed = match parsed {
            Ok(parsed) => parsed,
            Err(why) => {
                return Ok(Some(Stop::Line { line: number, why, code: ErrorCode::InvalidArgument }));
            }
        };
        if !self.warned_of_timestamp
            && let Some(ms @ 0..) = parsed.timestamp
            && let Err(why) = tidemill_types::units::check_unix_millis(ms)
        {
            self.warned_of_timestamp = true;
            output::note(&format!(
                "warning: line {number}: the timestamp is stored as given, although {why}"
            ));
        }
        let sent = if parsed.headers.is_empty() {
            self.send(&parsed, self.headers, stop).await
        } else {
            let own = parsed.headers.iter().map(|(key, value)| HeaderRef { key, value: value.as_deref() });
            let headers: Vec<_> = self.headers.iter().copied().chain(own).collect();
            self.send(&parsed, &headers, stop).await
        };
        match sent? {
            Err(why) => Ok(Some(why)),
            Ok(Ok(delivery)) => {
                self.waiting.push_back((delivery, number));
                Ok(None)
            }
            Ok(Err(e)) => Ok(Some(Stop::Line { line: number, why: refused(&e), code: e.code() })),
        }
    }

    /// A [`Stop`]: a signal or the failure of an earlier record came while there was no room; this one was not taken.
    async fn send(
        &mut self,
        parsed: &Parsed<'_>,
        headers: &[HeaderRef<'_>],
        stop: &CancellationToken,
    ) -> Result<Result<Result<Delivery, ProducerError>, Stop>, CliError> {
        let record = SendRecord {
            partition: self.args.partition.or(parsed.partition.filter(|_| !self.args.ignore_partition)),
            key: parsed.key.as_deref().or(self.key),
            value: parsed.value.as_deref(),
            headers,
            timestamp: parsed.timestamp,
        };
        match self.producer.try_send(self.topic, &record) {
            Err(ProducerError::Full { .. } | ProducerError::UnknownPartition { .. }) => {}
            done => return Ok(Ok(done)),
        }
        let sending = self.producer.send(self.topic, record);
        tokio::pin!(sending);
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(Err(Stop::Interrupted)),
                // First: the room that a failed record leaves is not for another one, which would begin its time-out anew.
                done = oldest(&mut self.waiting) => {
                    self.done(done)?;
                    if self.first.is_some() {
                        return Ok(Err(Stop::Failed));
                    }
                }
                sent = &mut sending => return Ok(Ok(sent)),
            }
        }
    }

    fn too_long(&self, line: u64) -> Stop {
        let why = format!("the line is longer than {MAX_LINE_BYTES} bytes");
        Stop::Line { line, why, code: ErrorCode::MessageTooLarge }
    }

    /// Takes note of all that was decided, oldest first.
    fn look(&mut self) -> Result<(), CliError> {
        while let Some(done) = self.waiting.front().and_then(|(delivery, _)| delivery.try_get()) {
            self.done(done)?;
        }
        Ok(())
    }

    /// The oldest record was decided.
    fn done(&mut self, done: Result<tidemill_client::RecordMeta, DeliveryError>) -> Result<(), CliError> {
        let Some((delivery, line)) = self.waiting.pop_front() else { return Ok(()) };
        warn_of_recreation(self.topic, &mut self.warned_of_recreation);
        match done {
            Ok(meta) if self.print => {
                let line = match meta.offset {
                    Some(offset) => format!("{} {offset}\n", meta.partition),
                    // Written, and the broker no longer knows where.
                    None => format!("{} -\n", meta.partition),
                };
                self.out.extend_from_slice(line.as_bytes());
                if self.out.len() >= OUT_BYTES {
                    self.write()?;
                }
            }
            Ok(_) => {}
            Err(e) => {
                let partition = delivery.partition();
                self.first.get_or_insert_with(|| Failure::new(e, partition)).add(partition, line);
            }
        }
        Ok(())
    }

    /// Takes note of everything; the producer has decided all of it.
    pub(super) async fn settle(&mut self) -> Result<(), CliError> {
        while !self.waiting.is_empty() {
            let done = oldest(&mut self.waiting).await;
            self.done(done)?;
        }
        self.write()
    }

    fn write(&mut self) -> Result<(), CliError> {
        if self.out.is_empty() {
            return Ok(());
        }
        let done = output::try_write(&self.out);
        self.out.clear();
        match done {
            Ok(()) => Ok(()),
            // Nobody reads the offsets any more; the records are to be written all the same.
            Err(e) if matches!(e.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::Interrupted) => {
                self.print = false;
                Ok(())
            }
            Err(e) => Err(CliError::internal("standard output", e)),
        }
    }
}

/// Warns once if the topic was deleted and created again while it was being written.
pub(crate) fn warn_of_recreation(topic: &TopicHandle, warned: &mut bool) {
    if topic.was_recreated() && !std::mem::replace(warned, true) {
        let name = topic.name();
        output::note(&format!(
            "warning: topic {name} was deleted and re-created; its earlier records are gone"
        ));
    }
}

/// The outcome of the oldest record; never when there is none.
async fn oldest(
    waiting: &mut VecDeque<(Delivery, u64)>,
) -> Result<tidemill_client::RecordMeta, DeliveryError> {
    match waiting.front_mut() {
        Some((delivery, _)) => delivery.await,
        None => std::future::pending().await,
    }
}

/// Why a record was not taken, without its code, which stands at the end of the whole.
fn refused(e: &ProducerError) -> String {
    let text = e.to_string();
    text.strip_suffix(&format!(" ({})", e.code())).map_or(text.clone(), str::to_owned)
}
