import { cancelled, type Connection } from "./connection.js";
import { describe, integer, isAbortOf, isInstance, streamEnded, TidemillError } from "./errors.js";
import {
  QueuesService,
  ReceiveStreamRequest,
  type ReceiveNext,
  type ReceiveResponse,
} from "./gen/tidemill/v1/queues.js";
import { Lease, LeaseHolder, Reject, RetryLater, type Receiver } from "./lease.js";
import type { OptionNames } from "./options.js";
import { awaitWrites } from "./pending-write.js";
import { traced, type QueueMessage } from "./records.js";
import { Reopener } from "./reopener.js";
import { Scheduler } from "./scheduler.js";
import { memberName } from "./text.js";
import { Condition, isAborted, onAbort } from "./waiting.js";

/** Messages that are in transit when a stream is cancelled stay leased, so a stop waits this long for them. */
const DRAIN_MS = 500;

/**
 * Handles one message, which is acknowledged when the handler returns or its promises resolve. If it throws, the
 * message is delivered again after the queue's backoff, or after 100 ms to 30 seconds if the queue has none; see also
 * {@link RetryLater} and {@link Reject}. The signal is aborted if the lease is lost, because another worker may then
 * have the message, and at the time limit of `close`.
 */
export type MessageHandler = (message: QueueMessage, signal: AbortSignal) => unknown;

/** The settings of a worker. */
export interface WorkOptions {
  /** How many handlers run at once, from 1 to 10,000. Default: 1. */
  concurrency?: number;
  /** How many more messages are leased, so that a free handler need not wait for the broker. Up to 10,000. Default: 0. */
  prefetch?: number;
  /** The worker's name in the queue's description. Default: `HOST-PID`. */
  name?: string;
  /** The duration of the leases, which the worker extends. Default: the queue's setting. */
  leaseMs?: number;
  /** Waits for a queue that does not exist, and logs that, instead of failing with `UNKNOWN_QUEUE`. Default: false. */
  waitForCreation?: boolean;
  /** Stops the worker after the running handlers. It does not cancel them. */
  signal?: AbortSignal;
}

export const WORK_OPTIONS: OptionNames<WorkOptions> = {
  concurrency: true,
  prefetch: true,
  name: true,
  leaseMs: true,
  waitForCreation: true,
  signal: true,
};

/** Receives the messages of a queue and runs their handlers. */
export class Worker implements Receiver {
  /** The most messages that the worker holds. */
  private readonly capacity: number;
  private readonly handlers: Scheduler;
  private readonly holder: LeaseHolder;
  private readonly leaseMs: number | undefined;
  /** The messages that have not started, by FIFO key. A message without one is its own key. */
  private readonly waiting = new Map<string | Lease, Lease[]>();
  private readonly settled = new Condition();
  private readonly streams: Reopener;
  private held = 0;
  private fifo = false;
  /** The open stream. `grant` gives it credit for the free capacity. */
  private open: { unusedCredit: number; grant: () => void } | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly queue: string,
    options: WorkOptions,
    private readonly handler: MessageHandler,
    private readonly stop: AbortSignal,
  ) {
    const concurrency = integer("concurrency", options.concurrency ?? 1, 1, 10_000);
    this.capacity = concurrency + integer("prefetch", options.prefetch ?? 0, 0, 10_000);
    this.handlers = new Scheduler(concurrency);
    this.holder = new LeaseHolder(connection, queue, memberName(options.name), this);
    this.leaseMs = integer("leaseMs", options.leaseMs, 1, 12 * 3_600_000);
    this.streams = new Reopener(connection, options, stop);
  }

  async run(): Promise<void> {
    const { streams, stop: signal } = this;
    try {
      for (let described = false; !signal.aborted;) {
        const error: TidemillError = (described ? undefined : await this.describe()) ?? (await this.receive());
        if (isAborted(signal) || !streams.canRetry(error)) throw error;
        // A queue that is created again can be of the other kind.
        described = !streams.awaits(error);
        await streams.pause(error);
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      for (const leases of this.waiting.values()) void this.returnUnstarted(leases.splice(0));
      await this.settled.until(() => this.held === 0);
    }
  }

  /** Lets the next leases share an acknowledgement's write, unless the stream already waits for messages. */
  wantedNext(): ReceiveNext | undefined {
    const exhausted = this.open !== undefined && this.open.unusedCredit <= 0;
    return exhausted && !this.stop.aborted ? { leaseMs: this.leaseMs, attemptId: "" } : undefined;
  }

  /** Finds out whether the queue is FIFO, and returns the error if that fails. */
  private async describe(): Promise<TidemillError | undefined> {
    const { connection, stop: signal } = this;
    try {
      this.fifo = (await connection.retry(QueuesService.describeQueue, { name: this.queue }, { signal })).fifo;
      return signal.aborted ? cancelled(signal) : undefined;
    } catch (error) {
      return TidemillError.from(error);
    }
  }

  /** Runs one stream, and returns why it ended. */
  private async receive(): Promise<TidemillError> {
    const { queue, leaseMs } = this;
    const stream = this.connection.queues.receiveStream();
    const ended = new Promise<unknown>((resolve) => {
      stream.on("error", resolve);
      stream.on("end", () => resolve(streamEnded()));
    });
    let isGrantDue = false;
    const open = {
      unusedCredit: Math.max(this.capacity - this.held, 0),
      // The messages that one response has settled share one grant.
      grant: (): void => {
        if (!isGrantDue) process.nextTick(grantNow);
        isGrantDue = true;
      },
    };
    const grantNow = (): void => {
      isGrantDue = false;
      const credit = this.capacity - this.held - open.unusedCredit;
      if (this.open !== open || this.stop.aborted || credit <= 0) return;
      open.unusedCredit += credit;
      stream.write(ReceiveStreamRequest.create({ credit }));
    };
    const cancelIfDrained = (): void => {
      if (this.stop.aborted && open.unusedCredit <= 0) stream.cancel();
    };
    stream.on("data", (response: ReceiveResponse) => {
      open.unusedCredit -= response.messages.length;
      this.accept(response);
      cancelIfDrained();
    });
    stream.write({ queue, leaseMs, credit: open.unusedCredit, allowRenewal: true, workerName: this.holder.workerName });
    this.open = open;
    let drainTimer: NodeJS.Timeout | undefined;
    const forget = onAbort(this.stop, () => {
      drainTimer = setTimeout(() => stream.cancel(), DRAIN_MS);
      cancelIfDrained();
    });
    const error = await ended;
    clearTimeout(drainTimer);
    forget();
    this.open = undefined;
    stream.cancel();
    return this.connection.convert(error);
  }

  /** Takes the messages from the stream or from an acknowledgement. */
  accept({ messages, leaseMs, readError }: ReceiveResponse): void {
    this.streams.backoff.reset();
    if (readError) this.connection.warn(`queue ${this.queue} cannot read a partition: ${readError}`);
    const leases = messages.map((message) => new Lease(this.holder, traced(message), leaseMs));
    for (const lease of leases) {
      const key = (this.fifo ? lease.message.key?.toString("latin1") : undefined) ?? lease;
      const waiting = this.waiting.get(key);
      this.held++;
      if (this.stop.aborted) void this.returnUnstarted([lease]);
      else if (waiting) waiting.push(lease);
      else this.schedule(key, [lease]);
    }
  }

  /** Lets the first of the messages wait for a handler. The others start only after it is acknowledged. */
  private schedule(key: string | Lease, leases: Lease[]): void {
    this.waiting.set(key, leases);
    const run = async (freeHandler: () => void): Promise<void> => {
      const lease = this.stop.aborted ? undefined : leases.shift();
      if (lease) {
        const acknowledged = await this.handle(lease, freeHandler);
        if (!acknowledged) await this.returnUnstarted(leases.splice(0));
        this.free(1);
      }
      if (leases.length > 0 && !this.stop.aborted) {
        this.schedule(key, leases);
        return;
      }
      this.waiting.delete(key);
      void this.returnUnstarted(leases.splice(0));
    };
    this.handlers.add({ run });
  }

  /** Returns whether the message was acknowledged. */
  private async handle(lease: Lease, freeHandler: () => void): Promise<boolean> {
    const { counters } = this.connection;
    if (lease.lost.aborted) return false;
    try {
      const result = await this.handler(lease.message, lease.lost);
      if (Array.isArray(result)) await awaitWrites(result);
    } catch (error) {
      freeHandler();
      if (isAbortOf(this.stop, error)) {
        await lease.returnUnstarted();
        return false;
      }
      counters.handlerFailures++;
      const expected = isInstance(error, RetryLater) || isInstance(error, Reject) || isAborted(lease.lost);
      if (!expected) this.connection.warn(`the handler failed for message ${lease.message.id}: ${describe(error)}`);
      await lease.fail(error);
      return false;
    }
    freeHandler();
    counters.handled++;
    return lease.acknowledge();
  }

  private async returnUnstarted(leases: Lease[]): Promise<void> {
    await Promise.all(leases.map((lease) => lease.returnUnstarted()));
    this.free(leases.length);
  }

  private free(count: number): void {
    this.held -= count;
    if (count > 0) this.open?.grant();
    this.settled.notify();
  }
}
