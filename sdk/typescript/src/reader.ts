import { Backlog } from "./backlog.js";
import type { Connection } from "./connection.js";
import { checkOffset, toStartAt } from "./consume-options.js";
import { ConsumeStream } from "./consume-stream.js";
import { integer, invalid, nonEmpty, streamEnded, TidemillError, unsupported } from "./errors.js";
import { ConsumeRequest } from "./gen/tidemill/v1/messages.js";
import type { ConsumeStreamResponse, PartitionAssignment, PartitionOffset } from "./gen/tidemill/v1/messages.js";
import { Notices, type NoticeOptions } from "./notices.js";
import { checkOptions, type OptionNames } from "./options.js";
import { Progress } from "./progress.js";
import { describePlace, type DeliveredRecord } from "./records.js";
import { Reopener } from "./reopener.js";
import { Condition, isAborted, onAbort, Pacer } from "./waiting.js";

/** How long a read with an end waits for its next delivery. It outlasts a transaction with the default timeout. */
const STALL_MS = 90_000;

/** The options of {@link Client.read}. If a callback throws, the iteration fails with that error. */
export interface ReadOptions extends NoticeOptions {
  /** Where to start in each partition. Default: `earliest`. */
  start?: "earliest" | "latest" | Date;
  /** Reads only this partition. Default: all. */
  partition?: number;
  /** With `partition`: the first offset to read. It takes precedence over `start`. */
  offset?: bigint;
  /**
   * Finishes where the partitions ended at the start, and waits for the transactions that are open before that end. The
   * read is complete or it fails, with `DEADLINE_EXCEEDED` after 90 seconds without progress. Default: false.
   */
  untilEnd?: boolean;
  /** Like `untilEnd`, but each partition also ends before its first record from this time on. */
  untilTime?: Date;
  /**
   * Called once, after the loop has had the records that `untilEnd` would read, and with the same time limit. Reading
   * then continues. It excludes `untilEnd` and `untilTime`.
   */
  onCaughtUp?: () => unknown;
  /** Ends the iteration. A read with an end then fails with `CANCELLED`, unless it is complete. */
  signal?: AbortSignal;
}

const READ_OPTIONS: OptionNames<ReadOptions> = {
  start: true,
  partition: true,
  offset: true,
  untilEnd: true,
  untilTime: true,
  onCaughtUp: true,
  signal: true,
  onGap: true,
  onUnreadable: true,
};

/** One partition of one stream. */
interface Source {
  assignment: PartitionAssignment;
  backlog: Backlog;
  progress: Progress;
}

/** Returns the records of a topic until it is left, or one of the signals is aborted. */
export function read(
  connection: Connection,
  topic: string,
  options: ReadOptions,
  closing: AbortSignal,
): AsyncGenerator<DeliveredRecord, void> {
  checkOptions("read", options, READ_OPTIONS);
  const reader = new Reader(connection, topic, options);
  const records = reader.records(closing);
  // A generator would queue these calls after a `next` that waits for a record.
  const [leave, fail] = [records.return.bind(records), records.throw.bind(records)];
  records.return = (value) => (reader.leave(), leave(value));
  records.throw = (error) => (reader.leave(), fail(error));
  return records;
}

/** Reads a topic without a group, on one stream after another. */
class Reader {
  private readonly request: ConsumeRequest;
  private readonly notices: Notices;
  private readonly streams: Reopener;
  /** By partition: where the next stream continues, and where it ends. */
  private readonly offsets = new Map<number, bigint>();
  private readonly ends = new Map<number, bigint>();
  private readonly sources = new Map<bigint, Source>();
  /** The sources with deliveries, in the order of their turns. */
  private readonly ready = new Set<Source>();
  private readonly changed = new Condition();
  private readonly stopper = new AbortController();
  private readonly stop = this.stopper.signal;
  private isLeft = false;
  private readonly untilMs: bigint | undefined;
  private readonly hasEnd: boolean;
  /** Until it has been called. */
  private onCaughtUp: ReadOptions["onCaughtUp"];
  /** The responses after the one with `caughtUp`, which wait for that callback. */
  private afterCaughtUp: ConsumeStreamResponse[] | undefined;
  private stallTimer: NodeJS.Timeout | undefined;
  private isStalled = false;
  /** Since the last delivery. */
  private lastCause: TidemillError | undefined;

  constructor(
    private readonly connection: Connection,
    topic: string,
    private readonly options: ReadOptions,
  ) {
    const { start = "earliest", offset, untilEnd, untilTime, onCaughtUp } = options;
    const partition = integer("partition", options.partition, 0, 2 ** 32 - 1);
    if (offset !== undefined) {
      checkOffset(offset);
      if (partition === undefined) throw invalid("invalid option offset: use it only with partition");
      this.offsets.set(partition, offset);
    }
    if (untilTime !== undefined) {
      if (!(untilTime instanceof Date)) throw invalid("invalid untilTime: use a Date");
      this.untilMs = BigInt(integer("untilTime", untilTime.getTime(), 0, 8.64e15));
    }
    this.hasEnd = Boolean(untilEnd) || untilTime !== undefined;
    if (onCaughtUp && this.hasEnd)
      throw invalid("invalid option onCaughtUp: it cannot be combined with untilEnd or untilTime");
    this.onCaughtUp = onCaughtUp;
    const topics = [nonEmpty("topic", topic)];
    this.request = ConsumeRequest.create({
      topics,
      startAt: toStartAt(start),
      reportFailures: true,
      allowRenewal: true,
    });
    this.notices = new Notices(connection, options);
    this.streams = new Reopener(connection, {}, this.stop);
  }

  /** Ends the iteration without an error. */
  leave(): void {
    this.isLeft = true;
    this.stopper.abort();
  }

  async *records(closing: AbortSignal): AsyncGenerator<DeliveredRecord, void> {
    const { stop, ready, notices } = this;
    const pacer = new Pacer();
    let stream: ConsumeStream | undefined;
    // The caller may never ask for another record, so the stream must end without this function's help.
    const subscriptions = [
      ...[this.options.signal, closing].map((signal) => onAbort(signal, () => this.stopper.abort())),
      onAbort(stop, () => stream?.cancel()),
    ];
    try {
      while (!stop.aborted) {
        const current = (stream = this.open());
        const hasWork = (): boolean => ready.size > 0 || notices.hasFailures || this.afterCaughtUp !== undefined;
        while (!isAborted(stop) && (hasWork() || !current.ended)) {
          this.watchProgress();
          await this.changed.until(() => current.ended || hasWork());
          if (isAborted(stop)) break;
          await notices.reportFailures();
          const [source] = ready;
          if (!source) {
            await this.reportCaughtUp(current);
            continue;
          }
          const { backlog, assignment } = source;
          await backlog.open();
          for (let pending; !isAborted(stop) && (pending = backlog.first());) {
            backlog.remove(1);
            yield pending.record;
            if (pacer.isDue(performance.now())) await pacer.pause();
          }
          ready.delete(source);
          if (!this.sources.has(assignment.id)) continue;
          this.offsets.set(assignment.partition, backlog.offset);
          source.progress.send();
          if (backlog.hasEncoded) ready.add(source);
        }
        if (this.hasEnd && current.ended && !current.error && this.isDrained()) return;
        if (isAborted(stop)) break;
        const error = current.error ?? streamEnded();
        if (!error.retryable) throw error;
        this.lastCause = error;
        this.watchProgress();
        await this.streams.pause(error);
      }
      if (this.isStalled || (this.hasEnd && !this.isLeft)) throw this.interruption();
    } finally {
      for (const forget of subscriptions) forget();
      clearTimeout(this.stallTimer);
      stream?.cancel();
    }
  }

  private isDrained(): boolean {
    return this.sources.values().every(({ backlog }) => backlog.size === 0 && !backlog.hasEncoded);
  }

  /** Starts the time limit if the reader has nothing to yield. The next delivery ends it. */
  private watchProgress(): void {
    if (this.ready.size > 0 || !(this.hasEnd || this.onCaughtUp)) return;
    this.stallTimer ??= setTimeout(() => {
      this.isStalled = true;
      this.stopper.abort();
    }, STALL_MS);
  }

  private noteProgress(): void {
    clearTimeout(this.stallTimer);
    this.stallTimer = this.lastCause = undefined;
  }

  private interruption(): TidemillError {
    const failure = `cannot read ${this.request.topics.join()} to its end`;
    if (!this.isStalled) return new TidemillError("CANCELLED", `${failure}: the read was stopped`);
    const last = this.lastCause ? `; the last error was: ${this.lastCause.message}` : "";
    const message = `${failure}: there was no progress for ${STALL_MS / 1000} seconds${last}`;
    return new TidemillError("DEADLINE_EXCEEDED", message, { retryable: true, cause: this.lastCause });
  }

  private async reportCaughtUp(stream: ConsumeStream): Promise<void> {
    const { afterCaughtUp, onCaughtUp } = this;
    if (!afterCaughtUp) return;
    this.noteProgress();
    this.onCaughtUp = this.afterCaughtUp = undefined;
    for (const response of afterCaughtUp) this.accept(stream, response, false);
    await onCaughtUp?.();
  }

  private open(): ConsumeStream {
    const { partition } = this.options;
    this.sources.clear();
    const start = {
      consume: { ...this.request, offsets: this.positions(this.offsets) },
      partitions: partition === undefined ? [] : [partition],
      untilEnd: this.hasEnd,
      untilMs: this.untilMs,
      reportCaughtUp: this.onCaughtUp !== undefined,
      ends: this.positions(this.ends),
    };
    const stream: ConsumeStream = new ConsumeStream(
      this.connection,
      start,
      (response, isFirst) => this.accept(stream, response, isFirst),
      () => this.changed.notify(),
    );
    return stream;
  }

  private positions(offsets: Map<number, bigint>): PartitionOffset[] {
    const [topic = ""] = this.request.topics;
    return [...offsets].map(([partition, offset]) => ({ topic, partition, offset }));
  }

  private accept(stream: ConsumeStream, response: ConsumeStreamResponse, isFirst: boolean): void {
    const { assigned, deliveries, lost, failures } = response;
    if (isFirst && !response.supportsModes && (this.untilMs !== undefined || this.onCaughtUp)) {
      stream.cancel(unsupported("the broker cannot read until a time, or report that a read has caught up"));
      return;
    }
    if (this.afterCaughtUp) {
      this.afterCaughtUp.push(response);
      return;
    }
    if (response.caughtUp && this.onCaughtUp) this.afterCaughtUp = [];
    for (const assignment of assigned) {
      const backlog = new Backlog(assignment, this.notices);
      this.sources.set(assignment.id, { assignment, backlog, progress: new Progress(stream, assignment, backlog) });
      this.offsets.set(assignment.partition, assignment.offset);
      if (assignment.end !== undefined) this.ends.set(assignment.partition, assignment.end);
      if (assignment.recreated) this.notices.recreated(assignment.topic);
    }
    for (const delivery of deliveries) {
      const source = this.sources.get(delivery.assignment);
      if (!source) continue;
      source.backlog.push(delivery);
      this.ready.add(source);
      this.streams.backoff.reset();
      this.noteProgress();
    }
    for (const id of lost) {
      const source = this.sources.get(id);
      if (!source) continue;
      const { topic, end } = source.assignment;
      if (this.hasEnd && source.backlog.offset < (end ?? 0n))
        stream.cancel(new TidemillError("UNKNOWN_TOPIC", `topic ${topic} was deleted before it was read to its end`));
      source.backlog.clear();
      this.sources.delete(id);
      for (const map of [this.offsets, this.ends]) map.delete(source.assignment.partition);
      this.connection.warn(`lost ${describePlace(source.assignment)}, so its remaining records are not read`);
    }
    for (const { error } of failures) this.lastCause = TidemillError.from(error);
    this.notices.addFailures(failures);
    this.changed.notify();
  }
}
