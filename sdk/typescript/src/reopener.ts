import type { Connection } from "./connection.js";
import type { TidemillError } from "./errors.js";
import { Backoff, sleep } from "./waiting.js";

const CREATION_LOG_INTERVAL_MS = 10_000;

/** Whether the broker ended a stream in order, so that the client moves to a new connection. */
export function isRenewal(error: TidemillError | undefined): boolean {
  return error?.subcode === "CONNECTION_RENEWED";
}

/** Spaces out the streams of a consumer, worker or transformation. */
export class Reopener {
  readonly backoff = new Backoff();
  /** From then on, the wait for creation is logged again. */
  private logAt = 0;

  constructor(
    private readonly connection: Connection,
    private readonly options: { waitForCreation?: boolean },
    private readonly stop: AbortSignal,
  ) {}

  /** Whether the error names a missing topic or queue that the caller wants to wait for. */
  awaits({ code }: TidemillError): boolean {
    return Boolean(this.options.waitForCreation) && (code === "UNKNOWN_TOPIC" || code === "UNKNOWN_QUEUE");
  }

  canRetry(error: TidemillError): boolean {
    return error.retryable || this.awaits(error);
  }

  /** Waits until the stream that ended with this error may be opened again, or until the caller stops. */
  async pause(error: TidemillError | undefined, maximumMs = Infinity): Promise<void> {
    await this.wait(error, maximumMs);
    if (error && !isRenewal(error) && !this.stop.aborted) this.connection.counters.reconnects++;
  }

  /** The same wait, for a call that is not a stream. */
  async wait(error: TidemillError | undefined, maximumMs = Infinity): Promise<void> {
    if (this.stop.aborted || isRenewal(error)) return;
    if (error && !this.awaits(error)) this.connection.warn(`retrying: ${error.message}`);
    else if (error && performance.now() >= this.logAt) {
      this.connection.warn(`waiting for a topic or queue to be created: ${error.message}`);
      this.logAt = performance.now() + CREATION_LOG_INTERVAL_MS;
    }
    await sleep(Math.min(this.backoff.next(error?.retryAfterMs ?? 0), maximumMs), this.stop);
  }
}
