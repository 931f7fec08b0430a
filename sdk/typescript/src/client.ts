import { Connection, type Limits, type StubClass } from "./connection.js";
import type {
  BatchHandler,
  CancellableHandler,
  ConsumeOptions,
  Handler,
  RecordHandler,
  Topics,
} from "./consume-options.js";
import { BATCH_OPTIONS, checkGiveUpAfter, CONSUME_OPTIONS } from "./consume-options.js";
import { ConsumerContext } from "./consumer-context.js";
import { consume } from "./consumer.js";
import type { Counters } from "./counters.js";
import { closeLimit, integer, invalid, nonEmpty, TidemillError } from "./errors.js";
import { AdminService, CreateTopicRequest } from "./gen/tidemill/v1/admin.js";
import { IfExists, type Header } from "./gen/tidemill/v1/common.js";
import type { PublishRequest } from "./gen/tidemill/v1/messages.js";
import { CreateQueueRequest, QueuesService } from "./gen/tidemill/v1/queues.js";
import { checkOptions, isProperties, type OptionNames } from "./options.js";
import { Pauses } from "./pauses.js";
import { PendingWrite } from "./pending-write.js";
import { Producer } from "./producer.js";
import { read, type ReadOptions } from "./reader.js";
import { checkRecord, MAX_LIST_RECORDS, MESSAGE_FIELDS, RECORD_FIELDS, VALUE_FIELDS } from "./records.js";
import { toHeaderList, toMessage, toRecord } from "./records.js";
import type { Data, DeliveredRecord, MessageFields, RecordFields, RecordWithValue } from "./records.js";
import { DESTINATION_OPTIONS, nameOf, type Destination } from "./room.js";
import { resolveSettings, type ConnectOptions } from "./settings.js";
import type { Published, Sent } from "./targets.js";
import { TRANSFORM_OPTIONS, type Outputs, type Transformation, type TransformOptions } from "./transformation.js";
import { onAbort } from "./waiting.js";
import { WORK_OPTIONS, Worker, type MessageHandler, type WorkOptions } from "./worker.js";
import { withOutcome } from "./write-request.js";

/** The options of {@link Client.publish}. */
export interface PublishOptions extends RecordFields {
  /** Default: the partition of the key. */
  partition?: number;
  /** Stops waiting. A record that was already sent then has the outcome `unknown`. */
  signal?: AbortSignal;
  /**
   * Names this write in up to 128 bytes. The same key and record are stored only once within the topic's
   * `dedup.window.ms`, or else up to an hour. Such a record is not ordered with others.
   */
  idempotencyKey?: string;
}

/** The options of {@link Client.publishAtomic}. */
export type AtomicOptions = Pick<PublishOptions, "partition" | "signal">;

/** The options of {@link Client.send}. */
export interface SendOptions extends MessageFields {
  /** Stops waiting. A message that was already sent then has the outcome `unknown`. */
  signal?: AbortSignal;
}

/** The options of {@link Client.createTopic}. */
export interface TopicOptions {
  /** Default: 1. */
  partitions?: number;
  /** Settings such as `retention.ms` for a topic, or `queue.lease.ms` for a queue. */
  settings?: Record<string, string>;
  /** Accepts an existing topic or queue whatever its partitions and settings are. Default: false. */
  keepExisting?: boolean;
  /** Stops waiting. */
  signal?: AbortSignal;
}

/** The options of {@link Client.createQueue}. */
export interface QueueOptions extends TopicOptions {
  /** Whether messages with the same key are delivered in order. Default: false. */
  fifo?: boolean;
  /**
   * The setting `queue.give.up.after.ms`: how long a message may keep failing before it becomes a dead letter, from
   * 1 second to 366 days. Default: 1 hour.
   */
  giveUpAfterMs?: number;
}

/** The options of {@link Client.close}. */
export interface CloseOptions {
  /** How long to wait for handlers and records. Default: the client's `closeTimeoutMs`. */
  timeoutMs?: number;
}

const ATOMIC_OPTIONS: OptionNames<AtomicOptions> = { partition: true, signal: true };
const PUBLISH_OPTIONS: OptionNames<PublishOptions> = { ...RECORD_FIELDS, ...ATOMIC_OPTIONS, idempotencyKey: true };
const SEND_OPTIONS: OptionNames<SendOptions> = { ...MESSAGE_FIELDS, signal: true };
const TOPIC_OPTIONS: OptionNames<TopicOptions> = { partitions: true, settings: true, keepExisting: true, signal: true };
const QUEUE_OPTIONS: OptionNames<QueueOptions> = { ...TOPIC_OPTIONS, fifo: true, giveUpAfterMs: true };
const CLOSE_OPTIONS: OptionNames<CloseOptions> = { timeoutMs: true };
const GIVE_UP_SETTING = "queue.give.up.after.ms";

/**
 * Creates a client, which connects on first use and reconnects by itself. One client serves a whole process.
 * @throws {@link TidemillError} if an option is unknown or invalid, or a file is unreadable or invalid.
 */
export function connect(options: ConnectOptions = {}): Client {
  return new Client(options);
}

/**
 * A client of a Tidemill cluster. Its methods reject with a {@link TidemillError}, whose code is `INVALID_ARGUMENT` for
 * an unknown option.
 */
export class Client implements AsyncDisposable {
  private readonly connection: Connection;
  private readonly producer: Producer;
  private readonly pauses = new Pauses();
  private readonly closing = new AbortController();
  private readonly tasks = new Set<Promise<unknown>>();
  private closed = false;
  /** What `close` rejects with. */
  private closeError: TidemillError | undefined;

  /** The same as {@link connect}. */
  constructor(options: ConnectOptions = {}) {
    this.connection = new Connection(resolveSettings(options));
    this.producer = new Producer(this.connection);
  }

  /**
   * Writes a record, and resolves when it is durable. Retries write no duplicates. The error's `outcome` tells whether
   * a failed record may have been written. A value of `null` deletes the key in a compacted topic. `undefined` is refused.
   *
   * Calls that do not wait for each other share requests and keep their order. Such a caller must await
   * {@link waitForRoom} to bound its memory.
   */
  publish(topic: string, value: Data | null, options: PublishOptions = {}): Promise<Published> {
    return this.write(topic, (pending, context) => {
      checkOptions("publish", options, PUBLISH_OPTIONS);
      const partition = checkPartition(options);
      const record = checkRecord(value, options, this.connection.settings.traceparent, context);
      if (options.idempotencyKey === undefined) {
        this.producer.publish(topic, partition, record, pending, options.signal);
        return;
      }
      const idempotencyKey = nonEmpty("idempotencyKey", options.idempotencyKey);
      const request = { topic, partition, records: [toRecord(record)], idempotencyKey, atomic: false };
      const resolve = (results: Published[]): void => results.forEach((result) => pending.resolve(result));
      this.producer.publishDirect(request, { resolve, reject: (error) => pending.reject(error) }, options.signal);
    });
  }

  /**
   * Writes all records or none, across the topic's partitions. They are not ordered with the records of other calls.
   * After the outcome `unknown`, either all are stored or none. The client never repeats such an attempt.
   */
  publishAtomic(topic: string, records: readonly RecordWithValue[], options: AtomicOptions = {}): Promise<Published[]> {
    return this.write(topic, (pending, context) => {
      checkOptions("publishAtomic", options, ATOMIC_OPTIONS);
      if (!(records instanceof Array)) throw invalid("invalid records: use an array");
      integer("number of records", records.length, 1, MAX_LIST_RECORDS);
      const request: PublishRequest = {
        topic,
        partition: checkPartition(options),
        records: [],
        idempotencyKey: "",
        atomic: true,
      };
      for (const record of records) {
        checkOptions("a record", record, VALUE_FIELDS);
        request.records.push(
          toRecord(checkRecord(record.value, record, this.connection.settings.traceparent, context)),
        );
      }
      this.producer.publishDirect(request, pending, options.signal);
    });
  }

  /** Sends a message to a queue, in the same way as {@link publish}. */
  send(queue: string, body: Data, options: SendOptions = {}): Promise<Sent> {
    return this.write(queue, (pending, context) => {
      checkOptions("send", options, SEND_OPTIONS);
      const message = toMessage(body, options, this.connection.settings.traceparent, context);
      this.producer.send(queue, message, pending, options.signal);
    });
  }

  /**
   * Resolves when the client holds less than 32 MiB of unconfirmed records and messages. For a destination that holds
   * less than 1 MiB, the limit is 64 MiB, so name it to keep going while another one is full.
   * It rejects if {@link close} reaches its time limit meanwhile.
   */
  waitForRoom(destination?: Destination): Promise<void> {
    // An async function would delay the caller, so that the next one could get the same room.
    try {
      if (destination !== undefined) checkOptions("waitForRoom", destination, DESTINATION_OPTIONS);
      return this.producer.room.wait(destination && nameOf(destination));
    } catch (error) {
      return Promise.reject(TidemillError.from(error));
    }
  }

  /**
   * Waits until all earlier writes have settled. If writes have failed since the last call whose promises were neither
   * awaited nor given a callback, it rejects with the first such error and their number. So does {@link close}.
   */
  flush(): Promise<void> {
    return this.producer.flush();
  }

  /** With `cancelOnLoss`, the handler also gets a signal. */
  consume(
    topics: Topics,
    options: ConsumeOptions & { cancelOnLoss: boolean },
    handler: CancellableHandler<DeliveredRecord>,
  ): Promise<void>;
  /**
   * Calls the handler for each record, in order per partition, and commits after it. Delivery is at least once, and a
   * partition that retries holds up no other. It resolves after the signal or {@link close} has stopped it, and rejects
   * if a retry cannot help.
   */
  consume(topics: Topics, options: ConsumeOptions, handler: RecordHandler<DeliveredRecord>): Promise<void>;
  async consume(topics: Topics, options: ConsumeOptions, handler: CancellableHandler<DeliveredRecord>): Promise<void> {
    checkOptions("consume", options, CONSUME_OPTIONS);
    return this.runConsumer(topics, options, { each: handler });
  }

  /** With `cancelOnLoss`, the handler also gets a signal. */
  consumeBatches(
    topics: Topics,
    options: ConsumeOptions & { cancelOnLoss: boolean },
    handler: CancellableHandler<DeliveredRecord[]>,
  ): Promise<void>;
  /** Like {@link consume}, with a handler for lists of up to `batchSize` records of one partition. */
  consumeBatches(topics: Topics, options: ConsumeOptions, handler: BatchHandler<DeliveredRecord>): Promise<void>;
  async consumeBatches(
    topics: Topics,
    options: ConsumeOptions,
    handler: CancellableHandler<DeliveredRecord[]>,
  ): Promise<void> {
    checkOptions("consumeBatches", options, BATCH_OPTIONS);
    return this.runConsumer(topics, options, { list: handler });
  }

  /**
   * Starts no further handler for these partitions, or for the whole topic if none is named. It applies to this client's
   * present and future consumers in the group. It never waits, so a handler can call it.
   * @throws {@link TidemillError} if an argument is invalid.
   */
  pause(group: string, topic: string, ...partitions: number[]): void {
    this.pauses.set(group, topic, partitions, true);
  }

  /** Undoes {@link pause}. For each partition, the last call that covers it counts. */
  resume(group: string, topic: string, ...partitions: number[]): void {
    this.pauses.set(group, topic, partitions, false);
  }

  /**
   * Yields the records of a topic, in order per partition, without a group and without committing. It repeats nothing
   * after a broken connection. Leaving the loop, the signal and {@link close} end it. The last two make a read with an
   * end fail, unless it is complete.
   * @throws {@link TidemillError} if an argument is invalid, or the client is closed.
   */
  read(topic: string, options: ReadOptions = {}): AsyncGenerator<DeliveredRecord, void> {
    if (this.closing.signal.aborted) throw closedError();
    return read(this.connection, topic, options, this.closing.signal);
  }

  /** Returns the client's totals since it was created. It also works after {@link close}. */
  counters(): Counters {
    return { ...this.connection.counters };
  }

  /** Calls the handler for the messages of a queue. It ends like {@link consume}, after the running handlers. */
  async work(queue: string, options: WorkOptions, handler: MessageHandler): Promise<void> {
    checkOptions("work", options, WORK_OPTIONS);
    checkHandler(handler);
    return this.runHandlers(options.signal, (stop) => new Worker(this.connection, queue, options, handler, stop).run());
  }

  /** With `cancelOnLoss`, the transformation also gets a signal. */
  transform(
    topics: Topics,
    options: TransformOptions & { cancelOnLoss: boolean },
    transformation: (record: DeliveredRecord, signal: AbortSignal) => Outputs,
  ): Promise<void>;
  /**
   * Like {@link consume}, but the broker commits the returned records and the inputs in one transaction, so that each
   * input takes effect exactly once. An output with a wrong size, key or schema is a failure of its input. An output
   * without a `traceparent` inherits the trace context of its input.
   */
  transform(topics: Topics, options: TransformOptions, transformation: Transformation<DeliveredRecord>): Promise<void>;
  async transform(
    topics: Topics,
    options: TransformOptions,
    transformation: CancellableHandler<DeliveredRecord>,
  ): Promise<void> {
    checkOptions("transform", options, TRANSFORM_OPTIONS);
    return this.runConsumer(topics, options, { each: transformation, transforms: true });
  }

  /**
   * Creates a topic. It also succeeds, and changes nothing, if the topic exists with the named settings and at least as
   * many partitions.
   */
  async createTopic(name: string, options: TopicOptions = {}): Promise<void> {
    checkOptions("createTopic", options, TOPIC_OPTIONS);
    const { partitions = 1, settings, keepExisting, signal } = options;
    return this.run(signal, async (stop) => {
      integer("partitions", partitions, 1, 100_000);
      checkSettings(settings);
      const request = CreateTopicRequest.create({ name, partitions, config: settings, ...ifExists(keepExisting) });
      await this.connection.retry(AdminService.createTopic, request, this.limits(stop));
    });
  }

  /**
   * Creates a queue. It treats an existing one as {@link createTopic} does, but `fifo` must always match, and
   * `partitions` is not compared.
   */
  async createQueue(name: string, options: QueueOptions = {}): Promise<void> {
    checkOptions("createQueue", options, QUEUE_OPTIONS);
    const { partitions = 1, settings, fifo, giveUpAfterMs, keepExisting, signal } = options;
    return this.run(signal, async (stop) => {
      integer("partitions", partitions, 1, 100_000);
      checkSettings(settings);
      const request = CreateQueueRequest.create({ name, settings, fifo, ...ifExists(keepExisting) });
      if (checkGiveUpAfter(giveUpAfterMs) !== undefined) {
        if (GIVE_UP_SETTING in request.settings)
          throw invalid(`invalid option giveUpAfterMs: it cannot be combined with the setting ${GIVE_UP_SETTING}`);
        request.settings[GIVE_UP_SETTING] = String(giveUpAfterMs);
      }
      // A queue on existing topics accepts only 0, which means 1 for the others.
      if (partitions > 1) request.partitions = partitions;
      await this.connection.retry(QueuesService.createQueue, request, this.limits(stop));
    });
  }

  /**
   * Returns a generated stub that shares this client's connection and credentials. Close the client, not the stub.
   * @example
   * ```ts
   * import { GroupsClient } from "tidemill/v1/group";
   * const groups = client.stub(GroupsClient);
   * ```
   */
  stub<Stub>(type: StubClass<Stub>): Stub {
    return this.connection.stub(type);
  }

  /**
   * Stops all consumers and workers in order, waits for all records, and disconnects. It waits for the running
   * handlers, so a handler must not await it.
   *
   * At the time limit it cancels all requests, aborts the signals of workers' handlers, and waits for no handler. Each
   * remaining record fails with `DEADLINE_EXCEEDED` and its outcome, and `close` rejects with that code and their
   * numbers. Of several calls, the earliest limit applies to all.
   */
  async close(options: CloseOptions = {}): Promise<void> {
    checkOptions("close", options, CLOSE_OPTIONS);
    const timeoutMs = options.timeoutMs ?? this.connection.settings.closeTimeoutMs;
    integer("timeoutMs", timeoutMs, 0, 2 ** 31 - 1);
    const timer = timeoutMs === undefined ? undefined : setTimeout(() => this.abandon(), timeoutMs);
    this.closing.abort();
    await Promise.allSettled(this.tasks);
    // Handlers could publish until now.
    this.closed = true;
    await this.flush().catch((error: unknown) => (this.closeError ??= TidemillError.from(error)));
    clearTimeout(timer);
    this.connection.channel.close();
    if (this.closeError) throw this.closeError;
  }

  /** Calls {@link close} at the end of the scope of `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  private abandon(): void {
    if (this.connection.abandoned.aborted) return;
    this.closed = true;
    const { notWritten, unknown } = this.producer.abandon();
    if (notWritten + unknown + this.tasks.size > 0) {
      const records = `records not written: ${notWritten}, records with an unknown outcome: ${unknown}`;
      this.closeError = closeLimit(`${records}, unfinished consumers and workers: ${this.tasks.size}`);
    }
    this.connection.abandon();
  }

  private limits(signal: AbortSignal): Limits {
    return { signal, deadline: performance.now() + this.connection.settings.deliveryTimeoutMs };
  }

  /** @param add - Gets the headers of the write's span, if there is one. */
  private write<Result>(
    destination: string,
    add: (pending: PendingWrite<Result>, context?: Header[]) => void,
  ): Promise<Result> {
    const pending = new PendingWrite<Result>(this.producer.failures);
    try {
      if (this.closed) throw closedError();
      const span = this.connection.settings.tracer?.(destination);
      if (span) pending.endSpan = (error) => this.connection.endSpan(span, error);
      add(pending, span && toHeaderList(span.headers));
    } catch (error) {
      pending.reject(withOutcome(TidemillError.from(error), false));
    }
    return pending.promise;
  }

  private runConsumer(topics: Topics, options: ConsumeOptions, handler: Handler): Promise<void> {
    return this.runHandlers(options.signal, (stop) => {
      checkHandler(handler.list ?? handler.each);
      return consume(new ConsumerContext(this.connection, this.pauses, topics, options, handler), stop);
    });
  }

  /** Runs a task that calls handlers. At the time limit of `close` it resolves, even if a handler has not returned. */
  private runHandlers(signal: AbortSignal | undefined, start: (stop: AbortSignal) => Promise<void>): Promise<void> {
    return this.run(signal, (stop) => {
      const task = start(stop);
      return new Promise((resolve, reject) => {
        const forget = onAbort(this.connection.abandoned, resolve);
        task.finally(forget).then(resolve, reject);
      });
    });
  }

  /** Runs a task that the signal and `close` both stop. */
  private async run(signal: AbortSignal | undefined, start: (stop: AbortSignal) => Promise<void>): Promise<void> {
    if (this.closing.signal.aborted) throw closedError();
    const stop = new AbortController();
    const subscriptions = [signal, this.closing.signal].map((each) => onAbort(each, () => stop.abort(each?.reason)));
    const task = Promise.resolve(stop.signal).then(start);
    this.tasks.add(task);
    try {
      await task;
    } finally {
      this.tasks.delete(task);
      for (const forget of subscriptions) forget();
    }
  }
}

function checkPartition({ partition }: AtomicOptions): number | undefined {
  return integer("partition", partition, 0, 2 ** 32 - 1);
}

function checkHandler(handler: unknown): void {
  if (typeof handler !== "function") throw invalid("invalid handler: use a function");
}

/** The broker checks the names. */
function checkSettings(settings: unknown = {}): void {
  if (!isProperties(settings)) throw invalid('invalid settings: use an object such as { "retention.ms": "60000" }');
}

function ifExists(keepExisting: boolean | undefined): { ifNotExists: true; ifExists: IfExists } {
  return { ifNotExists: true, ifExists: keepExisting ? IfExists.IF_EXISTS_KEEP : IfExists.IF_EXISTS_MATCH_NAMED };
}

function closedError(): TidemillError {
  return new TidemillError("CANCELLED", "the client is closed");
}
