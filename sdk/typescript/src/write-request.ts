import { cancelled, type Limits } from "./connection.js";
import type { Counters } from "./counters.js";
import { closeLimit, TidemillError, withFields } from "./errors.js";
import type { Error as ItemError, Publisher } from "./gen/tidemill/v1/common.js";
import type { PendingWrite } from "./pending-write.js";
import { onAbort } from "./waiting.js";

const DOUBTFUL_CODES = new Set(["OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "AUTHENTICATION_EXPIRED", "INTERNAL"]);

/** Where a lane writes to. */
export interface Target<Item, Result> {
  readonly topic: string;
  readonly queue: string;
  /** The limit of one request. */
  readonly maxRecords: number;
  /** The memory that an item counts for, in addition to its size in a request. */
  readonly overheadBytes: number;
  write(items: Item[], publisher: Publisher, afterPrevious: boolean, limits: Limits): Promise<Written<Result>>;
}

/** The response to a request. */
export interface Written<Result> {
  results: ((Result & { error?: ItemError }) | undefined)[];
  publisher?: Publisher;
}

/** How one attempt has ended. */
export type Attempt<Result> = Written<Result> | TidemillError;

/** Returns the error as the failure of a record. */
export function withOutcome(error: TidemillError, inDoubt: boolean): TidemillError {
  return withFields(error, { outcome: inDoubt ? "unknown" : "not_written" });
}

/** A record or message that a lane has accepted, or a request outside the lanes. */
export class Entry<Item, Result> {
  state: "waiting" | "in flight" | "sent" | "settled" = "waiting";
  inDoubt = false;
  /** Of its last attempt. */
  error: TidemillError | undefined;
  private forgetSignal: (() => void) | undefined;

  constructor(
    readonly item: Item,
    readonly size: number,
    readonly expires: number,
    private readonly counters: Counters,
    private readonly pending: Pick<PendingWrite<Result>, "resolve" | "reject">,
    readonly records = 1,
  ) {}

  get isOpen(): boolean {
    return this.state !== "settled";
  }

  succeed(result: Result): void {
    if (!this.isOpen) return;
    this.settle();
    this.counters.published += this.records;
    this.pending.resolve(result);
  }

  fail(error: TidemillError, inDoubt = this.inDoubt): void {
    if (!this.isOpen) return;
    this.settle();
    this.counters.publishFailures += this.records;
    this.pending.reject(withOutcome(error, inDoubt));
  }

  /** Makes it fail when the signal is aborted. */
  watch(signal: AbortSignal | undefined): void {
    if (signal) this.forgetSignal = onAbort(signal, () => this.fail(cancelled(signal), this.state !== "waiting"));
  }

  /** Fails at the time limit of `close`, and returns whether it may have been written. */
  abandon(otherError?: TidemillError): boolean {
    const last = this.error ?? otherError;
    const inDoubt = this.inDoubt || this.state === "in flight";
    this.fail(closeLimit(last ? `the last error was: ${last.message}` : "the record was not confirmed"), inDoubt);
    return inDoubt;
  }

  noteFailure(error: TidemillError): void {
    if (this.isOpen) this.state = "sent";
    this.error = error;
    this.inDoubt ||= error.transport || DOUBTFUL_CODES.has(error.code);
  }

  /** Prepares it for another request. No earlier attempt may have written it. */
  reset(): void {
    if (this.isOpen) [this.state, this.error, this.inDoubt] = ["waiting", undefined, false];
  }

  private settle(): void {
    this.state = "settled";
    this.forgetSignal?.();
  }
}

/** Entries with their Publisher. Every attempt sends the same ones, even those that have been settled since. */
export class WriteRequest<Item, Result> {
  constructor(
    private readonly target: Target<Item, Result>,
    readonly entries: Entry<Item, Result>[],
    readonly publisher: Publisher,
  ) {}

  /** Makes one attempt. It settles no entry, so that the lane can do that in order. */
  async send(afterPrevious: boolean, deadline: number): Promise<Attempt<Result>> {
    for (const entry of this.entries) if (entry.isOpen) entry.state = "in flight";
    try {
      const items = this.entries.map((entry) => entry.item);
      return await this.target.write(items, this.publisher, afterPrevious, { deadline });
    } catch (thrown) {
      const error = TidemillError.from(thrown);
      for (const entry of this.entries) entry.noteFailure(error);
      return error;
    }
  }

  /** Settles the entries that are written. Returns the call's failure, or that of a record which a retry can help. */
  apply(attempt: Attempt<Result>): TidemillError | undefined {
    if (attempt instanceof TidemillError) return attempt;
    let retry: TidemillError | undefined;
    let last: { cause: ItemError | undefined; error: TidemillError } | undefined;
    this.entries.forEach((entry, index) => {
      if (!entry.isOpen) return;
      const result = attempt.results[index];
      if (result && !result.error) {
        entry.succeed(result);
        return;
      }
      const cause = result?.error;
      if (!last || last.cause !== cause)
        last = { cause, error: TidemillError.from(cause ?? "the response has no result for the record") };
      entry.noteFailure(last.error);
      if (last.error.retryable && last.error.retryAfterMs >= (retry?.retryAfterMs ?? 0)) retry = last.error;
    });
    return retry;
  }
}
