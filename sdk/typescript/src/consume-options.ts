import { integer, invalid, nonEmpty } from "./errors.js";
import type { StartAt } from "./gen/tidemill/v1/group.js";
import { ConsumeRequest } from "./gen/tidemill/v1/messages.js";
import type { NoticeOptions } from "./notices.js";
import { checkOptions, type OptionNames } from "./options.js";
import type { ConsumedRecord, DeliveredRecord } from "./records.js";
import { memberName } from "./text.js";

/** Topic names, or a regular expression that whole names must match, including those of topics created later. */
export type Topics = string | readonly string[] | { pattern: string };

/** What to do about a record whose handler failed. After `stop`, the consumer rejects with the handler's error. */
export type ErrorAction = "retry" | "skip" | "stop";

/** Handles one record. It may return a promise or a list of them, and fails by throwing or rejecting. */
export type RecordHandler<Input = ConsumedRecord> = (record: Input) => unknown;

/**
 * Handles consecutive records of one partition, in a list that is never empty. If it fails, it gets each of those
 * records again in a list of its own, so it should store a list atomically or idempotently.
 */
export type BatchHandler<Input = ConsumedRecord> = (records: Input[]) => unknown;

/** A handler of a consumer with `cancelOnLoss`. The signal is aborted when another member may have the partition. */
export type CancellableHandler<Input> = (input: Input, signal: AbortSignal) => unknown;

/** The settings of any member of a group. If a callback throws, the member stops and rejects with that error. */
export interface GroupOptions extends NoticeOptions {
  /** The consumer group, whose members share the partitions and the committed offsets. */
  group: string;
  /** Where to start in a partition without a committed offset. Default: `earliest`. */
  start?: "earliest" | "latest" | Date;
  /** The member's name in the group's description. Default: `instance`, or else `HOST-PID`. */
  name?: string;
  /**
   * A stable name, such as a StatefulSet pod's. The member then keeps its partitions through a restart. It rejects with
   * `FENCED_MEMBER` when another member takes the instance over.
   */
  instance?: string;
  /** Waits for a topic that does not exist, and logs that, instead of failing with `UNKNOWN_TOPIC`. Default: false. */
  waitForCreation?: boolean;
  /** Stops the member after the running handlers. */
  signal?: AbortSignal;
  /**
   * Called for each failure of the handler for a single record. Attempts count from 1 for each record and assignment.
   * After `retry`, the record can still become a dead letter. Default: warn and retry.
   */
  onError?: (error: unknown, record: DeliveredRecord, attempt: number) => ErrorAction | Promise<ErrorAction>;
}

/** The settings of a consumer. */
export interface ConsumeOptions extends GroupOptions {
  /** How many partitions are handled at once, from 1 to 10,000. Default: 1. */
  concurrency?: number;
  /** Only for `consumeBatches`: the most records in a list, from 1 to 100,000. Default: 500. */
  batchSize?: number;
  /** Only for `consumeBatches`: how long a record waits for its list to fill, from 0 to 60,000. Default: 100. */
  batchWaitMs?: number;
  /** An existing topic for the records that keep failing or ending the process, and for those that throw `Reject`. */
  deadLetterTopic?: string;
  /**
   * Only with `deadLetterTopic`: how long a record may keep failing, from 1 second to 366 days. It also gets at least
   * five attempts. Pauses do not count, and the clock survives restarts and rebalances. Default: 1 hour.
   */
  giveUpAfterMs?: number;
  /** Instead of `giveUpAfterMs`: a record becomes a dead letter at this failure, however short the time was. */
  maxAttempts?: number;
  /** Commits each record or list before its handler is called, and retries nothing. Default: false. */
  atMostOnce?: boolean;
  /**
   * Passes the handler an `AbortSignal` as its second argument, which is aborted if the partition is lost or `close`
   * reaches its time limit. The result of such a call is ignored. It excludes `atMostOnce`. Default: false.
   */
  cancelOnLoss?: boolean;
  /**
   * Chooses where a newly assigned partition starts, for offsets that are stored elsewhere. It gets the offset at which
   * the group would start, and returns the `position` of the first record to handle, or `undefined` for that offset. It
   * runs like a call of the handler.
   */
  onAssigned?: (topic: string, partition: number, offset: bigint) => bigint | undefined | Promise<bigint | undefined>;
}

/** The options that a transformation shares with a consumer. */
export const MEMBER_OPTIONS: OptionNames<
  Omit<ConsumeOptions, "batchSize" | "batchWaitMs" | "atMostOnce" | "onAssigned">
> = {
  group: true,
  start: true,
  name: true,
  instance: true,
  waitForCreation: true,
  signal: true,
  onError: true,
  onGap: true,
  onUnreadable: true,
  concurrency: true,
  deadLetterTopic: true,
  giveUpAfterMs: true,
  maxAttempts: true,
  cancelOnLoss: true,
};

export const CONSUME_OPTIONS: OptionNames<Omit<ConsumeOptions, "batchSize" | "batchWaitMs">> = {
  ...MEMBER_OPTIONS,
  atMostOnce: true,
  onAssigned: true,
};

export const BATCH_OPTIONS: OptionNames<ConsumeOptions> = { ...CONSUME_OPTIONS, batchSize: true, batchWaitMs: true };

/** A consumer's handler, for single records or for lists. A transformation is one that returns outputs. */
export type Handler =
  | { each: CancellableHandler<DeliveredRecord>; list?: undefined; transforms?: true }
  | { list: CancellableHandler<DeliveredRecord[]>; each?: undefined; transforms?: undefined };

/** A consumer's checked options, with their defaults. */
export interface ConsumerSettings {
  concurrency: number;
  /** 1 for a handler of single records. */
  batchSize: number;
  batchWaitMs: number;
  deadLetterTopic: string | undefined;
  giveUpAfterMs: number | undefined;
  /** Undefined if the broker decides. */
  maxAttempts: number | undefined;
  atMostOnce: boolean;
  /** Undefined if the handler gets no signal. */
  cancelOnLoss: boolean | undefined;
}

/** Checks the arguments that all members have, and builds their request. */
export function toConsumeRequest(topics: Topics, options: GroupOptions & { transactionalId?: string }): ConsumeRequest {
  const { group, start = "earliest", name } = options;
  if (!group) throw invalid("group is required");
  const instance = options.instance ? nonEmpty("instance", options.instance) : undefined;
  return ConsumeRequest.create({
    ...toSubscription(topics),
    group,
    startAt: toStartAt(start),
    instance,
    memberName: memberName(name || options.transactionalId || instance),
    reportFailures: true,
    revokeTimeoutMs: 300_000,
    allowRenewal: true,
  });
}

function toSubscription(topics: Topics): { topics: string[] } | { pattern: string } {
  if (typeof topics === "string" || topics instanceof Array) return { topics: [topics].flat() };
  checkOptions("the topics", topics, { pattern: true });
  return { pattern: nonEmpty("pattern", topics.pattern) };
}

export function toStartAt(start: unknown): StartAt {
  if (start === "earliest" || start === "latest") return { [start]: true };
  if (start instanceof Date) return { timestampMs: BigInt(integer("start", start.getTime(), 0, 8.64e15)) };
  throw invalid('invalid start: use "earliest", "latest" or a Date');
}

/** Checks the offset at which a partition is to start, and returns it. */
export function checkOffset(offset: unknown): bigint {
  if (typeof offset === "bigint" && offset >= 0n && offset < 2n ** 63n) return offset;
  throw invalid(`invalid offset ${String(offset)}: use a bigint from 0n to 2n ** 63n - 1n`);
}

/** Checks the option of a consumer or a new queue, and returns it. */
export function checkGiveUpAfter(giveUpAfterMs: number | undefined): number | undefined {
  return integer("giveUpAfterMs", giveUpAfterMs, 1000, 366 * 86_400_000);
}

export function toConsumerSettings(options: ConsumeOptions, lists: boolean): ConsumerSettings {
  const { deadLetterTopic, giveUpAfterMs, maxAttempts, atMostOnce, cancelOnLoss } = options;
  const hasDeadLetters = deadLetterTopic !== undefined;
  if (hasDeadLetters) nonEmpty("deadLetterTopic", deadLetterTopic);
  else if (maxAttempts !== undefined) throw invalid("invalid option maxAttempts: use it only with deadLetterTopic");
  else if (giveUpAfterMs !== undefined) throw invalid("invalid option giveUpAfterMs: use it only with deadLetterTopic");
  if (giveUpAfterMs !== undefined && maxAttempts !== undefined)
    throw invalid("invalid option giveUpAfterMs: it cannot be combined with maxAttempts");
  if (atMostOnce && hasDeadLetters)
    throw invalid("invalid option deadLetterTopic: it cannot be combined with atMostOnce");
  if (atMostOnce && cancelOnLoss) throw invalid("invalid option cancelOnLoss: it cannot be combined with atMostOnce");
  return {
    concurrency: integer("concurrency", options.concurrency ?? 1, 1, 10_000),
    batchSize: lists ? integer("batchSize", options.batchSize ?? 500, 1, 100_000) : 1,
    batchWaitMs: lists ? integer("batchWaitMs", options.batchWaitMs ?? 100, 0, 60_000) : 0,
    deadLetterTopic,
    giveUpAfterMs: checkGiveUpAfter(giveUpAfterMs),
    maxAttempts: integer("maxAttempts", maxAttempts, 1, 2 ** 32 - 1),
    atMostOnce: Boolean(atMostOnce),
    cancelOnLoss,
  };
}
