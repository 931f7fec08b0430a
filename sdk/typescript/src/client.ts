import { Connection, type Limits, type StubClass } from "./connection.js";
import { consume, type RecordHandler } from "./consumer.js";
import { integer, TidemillError } from "./errors.js";
import type { ConsumeOptions, Topics } from "./feed.js";
import { AdminService, CreateTopicRequest } from "./gen/tidemill/v1/admin.js";
import { CreateQueueRequest, QueuesService } from "./gen/tidemill/v1/queues.js";
import { withOutcome } from "./lane.js";
import { Producer, type Published, type Sent } from "./producer.js";
import { toMessage, toRecord, type Data, type MessageFields, type RecordFields } from "./records.js";
import { resolveSettings, type ConnectOptions } from "./settings.js";
import { Transformer, type Transformation, type TransformOptions } from "./transformer.js";
import { onAbort } from "./waiting.js";
import { Worker, type MessageHandler, type WorkOptions } from "./worker.js";

/** The options of {@link Client.publish}. */
export interface PublishOptions extends RecordFields {
  /** Default: the partition of the key. */
  partition?: number;
  /** Stops waiting. A record that was already sent then has the outcome `unknown`. */
  signal?: AbortSignal;
}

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
  /** Stops waiting. */
  signal?: AbortSignal;
}

/** The options of {@link Client.createQueue}. */
export interface QueueOptions extends TopicOptions {
  /** Whether messages with the same key are delivered in order. Default: false. */
  fifo?: boolean;
}

/**
 * Creates a client, which connects on first use and reconnects by itself. One client serves a whole process.
 * @throws {@link TidemillError} if a setting is invalid or a file cannot be read.
 */
export function connect(options: ConnectOptions = {}): Client {
  return new Client(options);
}

/** A client of a Tidemill cluster. Its methods reject with a {@link TidemillError}. */
export class Client {
  private readonly connection: Connection;
  private readonly producer: Producer;
  private readonly closing = new AbortController();
  private readonly tasks = new Set<Promise<unknown>>();
  private closed = false;

  /** The same as {@link connect}. */
  constructor(options: ConnectOptions = {}) {
    this.connection = new Connection(resolveSettings(options));
    this.producer = new Producer(this.connection);
  }

  /**
   * Writes a record, and resolves when it is durable. Retries write no duplicates. The error's `outcome` tells whether
   * a failed record may have been written.
   *
   * Calls that do not wait for each other share requests and keep their order. Such a caller must handle each promise,
   * and await {@link waitForRoom} to bound its memory.
   */
  publish(topic: string, value: Data | null, options: PublishOptions = {}): Promise<Published> {
    return this.write(() => {
      const partition = integer("partition", options.partition, 0, 2 ** 32 - 1);
      const record = toRecord(value, options, this.connection.settings.traceparent);
      return this.producer.publish(topic, partition, record, options.signal);
    });
  }

  /** Sends a message to a queue, in the same way as {@link publish}. */
  send(queue: string, body: Data, options: SendOptions = {}): Promise<Sent> {
    return this.write(() =>
      this.producer.send(queue, toMessage(body, options, this.connection.settings.traceparent), options.signal),
    );
  }

  /** Resolves when the client holds less than 32 MiB of unconfirmed records and messages. */
  waitForRoom(): Promise<void> {
    return this.producer.waitForRoom();
  }

  /** Resolves when all earlier calls of {@link publish} and {@link send} have settled. Each reports its own failure. */
  flush(): Promise<void> {
    return this.producer.flush();
  }

  /**
   * Calls the handler for one record at a time, in order per partition, and commits after it. Delivery is at least
   * once. It resolves after the signal or {@link close} has stopped it, and rejects if a retry cannot help.
   */
  consume(topics: Topics, options: ConsumeOptions, handler: RecordHandler): Promise<void> {
    return this.run(options.signal, (stop) => consume(this.connection, topics, options, handler, stop));
  }

  /** Calls the handler for the messages of a queue. It ends like {@link consume}, after the running handlers. */
  work(queue: string, options: WorkOptions, handler: MessageHandler): Promise<void> {
    return this.run(options.signal, (stop) => new Worker(this.connection, queue, options, handler, stop).run());
  }

  /**
   * Like {@link consume}, but writes the outputs and commits the inputs in one transaction, so that each input takes
   * effect exactly once. Outputs inherit the `traceparent` of their input.
   */
  transform(topics: Topics, options: TransformOptions, transformation: Transformation): Promise<void> {
    return this.run(options.signal, (stop) =>
      new Transformer(this.connection, options, transformation, stop).run(topics),
    );
  }

  /** Creates a topic. It also succeeds if the topic exists with the same partitions and settings. */
  createTopic(name: string, { partitions = 1, settings, signal }: TopicOptions = {}): Promise<void> {
    return this.run(signal, async (stop) => {
      integer("partitions", partitions, 1, 100_000);
      const request = CreateTopicRequest.create({ name, partitions, config: settings, ifNotExists: true });
      await this.connection.retry(AdminService.createTopic, request, this.limits(stop));
    });
  }

  /** Creates a queue. It also succeeds if the queue exists with the same mode and settings. */
  createQueue(name: string, { partitions = 1, settings, fifo, signal }: QueueOptions = {}): Promise<void> {
    return this.run(signal, async (stop) => {
      integer("partitions", partitions, 1, 100_000);
      const request = CreateQueueRequest.create({ name, partitions, settings, fifo, ifNotExists: true });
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
   */
  async close(): Promise<void> {
    this.closing.abort();
    await Promise.allSettled(this.tasks);
    // Handlers could publish until now.
    this.closed = true;
    await this.flush();
    this.connection.channel.close();
  }

  private limits(signal: AbortSignal): Limits {
    return { signal, deadline: performance.now() + this.connection.settings.deliveryTimeoutMs };
  }

  private write<Result>(add: () => Promise<Result>): Promise<Result> {
    try {
      if (this.closed) throw closedError();
      return add();
    } catch (error) {
      return Promise.reject(withOutcome(TidemillError.from(error), false));
    }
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

function closedError(): TidemillError {
  return new TidemillError("CANCELLED", "the client is closed");
}
