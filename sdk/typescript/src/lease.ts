import type { Connection, Limits } from "./connection.js";
import { describe, integer, isInstance, TidemillError } from "./errors.js";
import { QueuesService, ReleaseRequest } from "./gen/tidemill/v1/queues.js";
import type { ReceiveNext, ReceiveResponse, SettleResponse } from "./gen/tidemill/v1/queues.js";
import { Receipts } from "./receipts.js";
import type { QueueMessage } from "./records.js";
import { errorText } from "./text.js";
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

/**
 * Thrown by a handler to make the message or record a dead letter at once. A consumer without a dead-letter topic
 * treats this as any other failure.
 */
export class Reject extends Error {
  override readonly name = "Reject";
}

/** The worker, whose acknowledgements can lease its next messages. */
export interface Receiver {
  /** What an acknowledgement should ask for now. */
  wantedNext(): ReceiveNext | undefined;
  /** Takes leased messages. */
  accept(response: ReceiveResponse): void;
}

/** What the leases of one worker share. */
export class LeaseHolder {
  readonly acknowledgements: Receipts;
  readonly unstarted: Receipts;

  constructor(
    readonly connection: Connection,
    readonly queue: string,
    readonly workerName: string,
    receiver: Receiver,
  ) {
    const limits = (): Limits => ({ deadline: performance.now() + SETTLE_MS });
    this.acknowledgements = new Receipts(async (receipts) => {
      const request = { queue, receipts, receiveNext: receiver.wantedNext() };
      const response = await connection.call(QueuesService.acknowledge, request, limits());
      if (response.next) receiver.accept(response.next);
      return response;
    });
    this.unstarted = new Receipts((receipts) =>
      connection.call(
        QueuesService.release,
        ReleaseRequest.create({ queue, receipts, notStarted: true, workerName }),
        limits(),
      ),
    );
  }
}

/** The lease of one message, which is extended until the message is settled. */
export class Lease {
  private readonly loss = new AbortController();
  /** Cancels the last extension. Most leases end before they need one. */
  private extension: AbortController | undefined;
  private readonly connection: Connection;
  private readonly request: { queue: string; receipts: string[] };
  private timers: NodeJS.Timeout[] = [];
  private settling = false;
  private readonly forgetClose: (() => void) | undefined;

  constructor(
    private readonly holder: LeaseHolder,
    readonly message: QueueMessage,
    private readonly leaseMs: number,
  ) {
    const { connection, queue } = holder;
    this.connection = connection;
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
    return this.settle("acknowledge", () => this.holder.acknowledgements.settle(this.message.receipt));
  }

  /** Rejects or releases the message, as the handler's error asks. */
  async fail(thrown: unknown): Promise<void> {
    const { connection } = this;
    const request = { ...this.request, error: errorText(thrown), workerName: this.holder.workerName };
    if (isInstance(thrown, Reject)) {
      await this.settle("reject", (limits) => confirmed(connection.call(QueuesService.reject, request, limits)));
    } else {
      const delayMs = isInstance(thrown, RetryLater) ? BigInt(thrown.delayMs) : undefined;
      const release = {
        ...request,
        delayMs,
        fallbackDelayMs: fallbackDelayMs(this.message.deliveries),
        notStarted: false,
      };
      await this.settle("release", (limits) => confirmed(connection.call(QueuesService.release, release, limits)));
    }
  }

  /** Returns the message to the queue without counting this delivery. */
  async returnUnstarted(): Promise<void> {
    await this.settle("release", () => this.holder.unstarted.settle(this.message.receipt));
  }

  private async settle(verb: string, call: (limits: Limits) => Promise<void>): Promise<boolean> {
    // A handler that returns after it was cancelled may not have done its work.
    if (this.lost.aborted) return false;
    this.settling = true;
    try {
      const limits = { deadline: performance.now() + SETTLE_MS };
      await this.connection.repeat(() => call(limits), limits);
      return true;
    } catch (error) {
      this.connection.warn(`cannot ${verb} message ${this.message.id}: ${describe(error)}`);
      return false;
    } finally {
      this.finish();
    }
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
    const { signal } = (this.extension = new AbortController());
    const call = (): Promise<void> => {
      sent = performance.now();
      return confirmed(connection.call(QueuesService.extend, { ...this.request, leaseMs }, { signal }));
    };
    try {
      await connection.repeat(call, { signal });
      if (!signal.aborted) this.schedule(performance.now() - sent);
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
    this.extension?.abort();
  }
}

/** Rejects if a call for one receipt has refused it. */
async function confirmed(call: Promise<SettleResponse>): Promise<void> {
  const [refused] = (await call).refused;
  if (refused) throw TidemillError.from(refused.error);
}
