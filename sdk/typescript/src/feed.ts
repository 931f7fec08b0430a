import type { ClientReadableStream } from "@grpc/grpc-js";
import type { Connection } from "./connection.js";
import { describe, integer, invalid, TidemillError } from "./errors.js";
import { Gap_Kind } from "./gen/tidemill/v1/consumer.js";
import type { StartAt } from "./gen/tidemill/v1/group.js";
import { ConsumeRequest, type ConsumeResponse } from "./gen/tidemill/v1/messages.js";
import type { ConsumedRecord } from "./records.js";
import { Backoff, Condition, onAbort } from "./waiting.js";

/** Topic names, or a regular expression that whole names must match, including those of topics created later. */
export type Topics = string | readonly string[] | { pattern: string };

/** What to do about a record whose handler failed. After `stop`, the consumer rejects with the handler's error. */
export type ErrorAction = "retry" | "skip" | "stop";

/** Offsets that were skipped because their records no longer exist. */
export interface Gap {
  /** The name of the topic. */
  topic: string;
  /** The index of the partition. */
  partition: number;
  /** The first missing offset. */
  from: bigint;
  /** The offset after the last missing one. */
  to: bigint;
  /** Why the records are missing. */
  reason: "trimmed" | "compacted" | "data_loss" | "unknown";
}

/** The settings of a consumer. If a callback throws, the consumer stops and rejects with that error. */
export interface ConsumeOptions {
  /** The consumer group, whose members share the partitions and the committed offsets. */
  group: string;
  /** Where to start in a partition without a committed offset. Default: `earliest`. */
  start?: "earliest" | "latest" | Date;
  /** Waits for a topic that does not exist, and logs that, instead of failing with `UNKNOWN_TOPIC`. Default: false. */
  waitForCreation?: boolean;
  /** Stops the consumer after the running handler. */
  signal?: AbortSignal;
  /** Called for each failure of the handler. Attempts count from 1 on each stream. Default: warn and retry. */
  onError?: (error: unknown, record: ConsumedRecord, attempt: number) => ErrorAction | Promise<ErrorAction>;
  /** Called for missing records. Default: warn. */
  onGap?: (gap: Gap) => unknown;
  /** Called every 10 seconds for a partition that cannot be read. The broker keeps trying. Default: warn. */
  onUnreadable?: (error: TidemillError, topic: string, partition: number) => unknown;
}

const GAP_REASONS: Partial<Record<Gap_Kind, Gap["reason"]>> = {
  [Gap_Kind.KIND_TRIMMED]: "trimmed",
  [Gap_Kind.KIND_COMPACTED]: "compacted",
  [Gap_Kind.KIND_DATA_LOSS]: "data_loss",
};

/** Checks the arguments of a consumer and builds its request. */
export function toConsumeRequest(topics: Topics, { group, start = "earliest" }: ConsumeOptions): ConsumeRequest {
  if (!group) throw invalid("group is required");
  return ConsumeRequest.create({
    ...(typeof topics === "string" || topics instanceof Array
      ? { topics: [topics].flat() }
      : { pattern: topics.pattern }),
    group,
    startAt: toStartAt(start),
    reportRevocations: true,
    reportFailures: true,
    revokeTimeoutMs: 300_000,
    allowRenewal: true,
  });
}

function toStartAt(start: unknown): StartAt {
  if (start === "earliest" || start === "latest") return { [start]: true };
  if (start instanceof Date) return { timestampMs: BigInt(integer("start", start.getTime(), 0, 8.64e15)) };
  throw invalid('invalid start: use "earliest", "latest" or a Date');
}

/** One Consume stream, which is read while the handler runs. The broker's window bounds what it holds. */
export class Feed {
  /** Why the stream broke, if it did. */
  error: TidemillError | undefined;
  private readonly responses: ConsumeResponse[] = [];
  private current: ConsumeResponse | undefined;
  private readonly changed = new Condition();
  private readonly ending = new AbortController();
  private readonly stream: ClientReadableStream<ConsumeResponse>;
  private readonly subscriptions: (() => void)[];

  constructor(
    private readonly connection: Connection,
    request: ConsumeRequest,
    private readonly options: ConsumeOptions,
    stop: AbortSignal,
  ) {
    const broke = (error: unknown): void => {
      if (!this.ended.aborted) this.error = connection.convert(error);
      this.end();
    };
    this.stream = connection.messages.consume(request);
    this.stream.on("error", broke);
    this.stream.on("end", () => broke(new TidemillError("NOT_READY", "the stream ended", { retryable: true })));
    this.stream.on("data", (response: ConsumeResponse) => {
      // The window does not bound responses that only report failures, so keep just the newest. The broker repeats them.
      const last = this.responses.at(-1);
      if (last && last.records.length + last.gaps.length + last.revoked.length + last.recreatedTopics.length === 0) {
        this.responses.pop();
      }
      this.responses.push(response);
      this.changed.notify();
    });
    this.subscriptions = [onAbort(stop, () => this.end()), onAbort(connection.abandoned, () => this.stream.cancel())];
  }

  /** Aborted when no more records of this stream may be handled. */
  get ended(): AbortSignal {
    return this.ending.signal;
  }

  /** Stops the handling of records. The stream stays open, so that a commit still succeeds. */
  end(): void {
    this.ending.abort();
    this.changed.notify();
  }

  close(): void {
    this.end();
    for (const forget of this.subscriptions) forget();
    this.stream.cancel();
  }

  /** Returns the next response after reporting its gaps and failures, or undefined at the end. */
  async next(): Promise<ConsumeResponse | undefined> {
    await this.changed.until(() => this.ended.aborted || this.responses.length > 0);
    this.current = this.ended.aborted ? undefined : this.responses.shift();
    if (this.current) await this.report(this.current);
    return this.current;
  }

  /** Calls the handler until it succeeds or the record is skipped. Returns false if the feed ends first. */
  async handle(
    record: ConsumedRecord,
    handler: (record: ConsumedRecord) => unknown,
    beforeRetry?: () => Promise<void>,
  ): Promise<boolean> {
    let backoff: Backoff | undefined;
    for (let attempt = 1; !this.ended.aborted; attempt++) {
      try {
        await handler(record);
        return true;
      } catch (error) {
        if (this.connection.abandoned.aborted) return false;
        const { onError } = this.options;
        const place = `topic ${record.topic}, partition ${record.partition}, offset ${record.offset}`;
        if (!onError) this.connection.warn(`retrying: the handler failed at ${place}: ${describe(error)}`);
        const action = await onError?.(error, record, attempt);
        if (action === "skip") return true;
        if (action === "stop") throw error;
      }
      await beforeRetry?.();
      await (backoff ??= new Backoff()).wait(0, this.ended);
      // A record that keeps failing must not hold up the group's rebalance.
      if ([this.current, ...this.responses].some((response) => response?.revoked.length)) this.end();
    }
    return false;
  }

  private async report({ gaps, failures, recreatedTopics }: ConsumeResponse): Promise<void> {
    const { connection, options } = this;
    for (const topic of recreatedTopics) connection.warn(`topic ${topic} was created again, so its offsets start over`);
    for (const { topic, partition, gap } of gaps) {
      if (!gap) continue;
      const [from, to, reason] = [gap.from, gap.to, GAP_REASONS[gap.kind] ?? "unknown"] as const;
      if (options.onGap) await options.onGap({ topic, partition, from, to, reason });
      else connection.warn(`topic ${topic}, partition ${partition} lacks offsets ${from} to ${to - 1n}: ${reason}`);
    }
    for (const { topic, partition, error } of failures) {
      const failure = TidemillError.from(error);
      if (options.onUnreadable) await options.onUnreadable(failure, topic, partition);
      else connection.warn(`cannot read topic ${topic}, partition ${partition}: ${failure.message}`);
    }
  }
}
