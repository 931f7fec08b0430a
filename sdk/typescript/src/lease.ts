import type { Connection, Limits } from "./connection.js";
import { describe, integer, TidemillError } from "./errors.js";
import { QueuesService, type SettleResponse } from "./gen/tidemill/v1/queues.js";
import type { QueueMessage } from "./records.js";
import { onAbort } from "./waiting.js";

/** How long an acknowledgement, release or rejection is retried. */
const SETTLE_MS = 30_000;

/** On a queue without a backoff, a message that always fails would return at once and keep the others waiting. */
export function fallbackDelayMs(deliveries: number): bigint {
  return BigInt(Math.min(100 * 2 ** Math.max(deliveries - 1, 0), 30_000));
}

/** Thrown by a worker's handler to have the message delivered again after a delay of its choice. */
export class RetryLater extends Error {
  override readonly name = "RetryLater";
  /** How long the message stays invisible. */
  readonly delayMs: number;

  constructor(delayMs: number, reason = "the handler asked for a later delivery") {
    super(reason);
    this.delayMs = integer("delayMs", delayMs, 0, 366 * 86_400_000);
  }
}

/** Thrown by a worker's handler to move the message to the dead-letter topic, or drop it if the queue has none. */
export class Reject extends Error {
  override readonly name = "Reject";
}

/** The lease of one message, which is extended until the message is settled. */
export class Lease {
  private readonly loss = new AbortController();
  private readonly done = new AbortController();
  private readonly request: { queue: string; receipts: string[] };
  private timers: NodeJS.Timeout[] = [];
  private settling = false;
  private readonly forgetClose: (() => void) | undefined;

  constructor(
    private readonly connection: Connection,
    queue: string,
    readonly message: QueueMessage,
    private readonly leaseMs: number,
  ) {
    this.request = { queue, receipts: [message.receipt] };
    this.schedule(0);
    this.forgetClose = onAbort(connection.abandoned, () => this.lose(TidemillError.from(connection.abandoned.reason)));
  }

  /** Aborted when another worker may have the message, or `close` has reached its time limit. */
  get lost(): AbortSignal {
    return this.loss.signal;
  }

  /** Returns whether the message is now removed from the queue. */
  acknowledge(): Promise<boolean> {
    const { connection, request } = this;
    return this.settle("acknowledge", (limits) => connection.call(QueuesService.acknowledge, request, limits));
  }

  /** Rejects or releases the message, as the handler's error asks. */
  async fail(thrown: unknown): Promise<void> {
    const { connection } = this;
    const request = { ...this.request, error: describe(thrown).slice(0, 1024) };
    if (thrown instanceof Reject) {
      await this.settle("reject", (limits) => connection.call(QueuesService.reject, request, limits));
    } else {
      const delayMs = thrown instanceof RetryLater ? BigInt(thrown.delayMs) : undefined;
      const release = {
        ...request,
        delayMs,
        fallbackDelayMs: fallbackDelayMs(this.message.deliveries),
        notStarted: false,
      };
      await this.settle("release", (limits) => connection.call(QueuesService.release, release, limits));
    }
  }

  /** Returns the message to the queue without counting this delivery. */
  async returnUnstarted(): Promise<void> {
    const { connection } = this;
    const request = { ...this.request, error: "", notStarted: true };
    await this.settle("release", (limits) => connection.call(QueuesService.release, request, limits));
  }

  private async settle(verb: string, call: (limits: Limits) => Promise<SettleResponse>): Promise<boolean> {
    // A handler that returns after it was cancelled may not have done its work.
    if (this.lost.aborted) return false;
    this.settling = true;
    try {
      await this.repeat(call, { deadline: performance.now() + SETTLE_MS });
      return true;
    } catch (error) {
      this.connection.warn(`cannot ${verb} message ${this.message.id}: ${describe(error)}`);
      return false;
    } finally {
      this.finish();
    }
  }

  private repeat(call: (limits: Limits) => Promise<SettleResponse>, limits: Limits): Promise<void> {
    return this.connection.repeat(async () => {
      const [refused] = (await call(limits)).refused;
      if (refused) throw TidemillError.from(refused.error);
    }, limits);
  }

  /** Sets the timers for a lease that began `elapsedMs` ago. */
  private schedule(elapsedMs: number): void {
    const expire = (): void => this.lose(new TidemillError("RECEIPT_EXPIRED", "the lease ran out"));
    this.timers.forEach(clearTimeout);
    this.timers = [
      setTimeout(() => void this.extend(), Math.max(this.leaseMs / 3 - elapsedMs, 0)),
      setTimeout(expire, Math.max(this.leaseMs - elapsedMs, 0)),
    ];
  }

  private async extend(): Promise<void> {
    const { connection, leaseMs } = this;
    let sent = 0;
    const call = (limits: Limits): Promise<SettleResponse> => {
      sent = performance.now();
      return connection.call(QueuesService.extend, { ...this.request, leaseMs }, limits);
    };
    try {
      await this.repeat(call, { signal: this.done.signal });
      if (!this.done.signal.aborted) this.schedule(performance.now() - sent);
    } catch (error) {
      this.lose(TidemillError.from(error));
    }
  }

  private lose(error: TidemillError): void {
    if (this.settling || this.lost.aborted) return;
    this.finish();
    this.loss.abort(error);
    this.connection.warn(`lost the lease of message ${this.message.id}: ${error.message}`);
  }

  private finish(): void {
    this.timers.forEach(clearTimeout);
    this.forgetClose?.();
    this.done.abort();
  }
}
