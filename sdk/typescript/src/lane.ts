import { setImmediate } from "node:timers/promises";
import { cancelled, type Connection, type Limits } from "./connection.js";
import { closeLimit, TidemillError, withFields } from "./errors.js";
import type { Error as ItemError, Publisher } from "./gen/tidemill/v1/common.js";
import { MessagesService } from "./gen/tidemill/v1/messages.js";
import { takeRequest } from "./records.js";
import { Condition, onAbort } from "./waiting.js";

/** After this pause the lane asks for a new Publisher, to learn about added partitions. */
const REFRESH_AFTER_MS = 60_000;
/** No request that was given up can still be on its way after this long, so the lane can be forgotten. */
const FORGET_AFTER_MS = 600_000;
const DOUBTFUL_CODES = new Set(["OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED", "AUTHENTICATION_EXPIRED", "INTERNAL"]);

/** Where a lane writes to. */
export interface Target<Item, Result> {
  topic: string;
  queue: string;
  write(items: Item[], publisher: Publisher, limits: Limits): Promise<Written<Result>>;
}

interface Written<Result> {
  results: (Result & { error?: ItemError })[];
  publisher?: Publisher;
}

/** What a lane reports to its owner. */
export interface LaneEvents {
  held(bytes: number): void;
  freed(bytes: number): void;
  unused(): void;
}

interface Entry<Item, Result> {
  item: Item;
  size: number;
  expires: number;
  state: "waiting" | "sent" | "settled";
  inDoubt: boolean;
  error?: TidemillError;
  resolve: (result: Result) => void;
  reject: (error: TidemillError) => void;
  forgetSignal?: () => void;
}

/** Returns the error as the failure of a record. */
export function withOutcome(error: TidemillError, inDoubt: boolean): TidemillError {
  return withFields(error, { outcome: inDoubt ? "unknown" : "not_written" });
}

/** Writes the records of one topic, named partition or queue in order, with one request in flight. */
export class Lane<Item, Result> {
  private readonly waiting: Entry<Item, Result>[] = [];
  /** The entries that are being delivered. */
  private batch: Entry<Item, Result>[] = [];
  private inFlight = false;
  /** Of the last call, if that failed. */
  private lastError: TidemillError | undefined;
  private readonly progress = new Condition();
  private added = 0;
  private finished = 0;
  private publisher: Publisher | undefined;
  /** Until when `publisher` can be used for a new request. */
  private freshUntil = 0;
  private idleTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly target: Target<Item, Result>,
    private readonly events: LaneEvents,
  ) {}

  add(item: Item, size: number, signal: AbortSignal | undefined): Promise<Result> {
    return new Promise((resolve, reject) => {
      const expires = performance.now() + this.connection.settings.deliveryTimeoutMs;
      const entry: Entry<Item, Result> = { item, size, expires, state: "waiting", inDoubt: false, resolve, reject };
      if (signal)
        entry.forgetSignal = onAbort(signal, () => this.fail(entry, cancelled(signal), entry.state === "sent"));
      this.events.held(size);
      this.waiting.push(entry);
      if (this.added++ === this.finished) void this.run();
    });
  }

  /** Waits for the records that have been added so far. */
  flush(): Promise<void> {
    const count = this.added;
    return this.progress.until(() => this.finished >= count);
  }

  unconfirmed(): number {
    return this.unsettled().length;
  }

  /** Fails all records at the time limit of `close`, and returns for each whether it may have been written. */
  abandon(): boolean[] {
    return this.unsettled().map((entry) => {
      const last = entry.error ?? this.lastError;
      const inDoubt = entry.inDoubt || (this.inFlight && entry.state === "sent");
      this.fail(
        entry,
        closeLimit(last ? `the last error was: ${last.message}` : "the record was not confirmed"),
        inDoubt,
      );
      return inDoubt;
    });
  }

  private unsettled(): Entry<Item, Result>[] {
    return [...this.batch, ...this.waiting].filter((entry) => !isSettled(entry));
  }

  private async run(): Promise<void> {
    clearTimeout(this.idleTimer);
    while (this.waiting.length > 0) {
      // The callers that the last response woke up can add their next records first.
      await setImmediate();
      const batch = (this.batch = takeRequest(this.waiting, (entry) => entry.size));
      const now = performance.now();
      for (const entry of batch) if (entry.expires < now) this.fail(entry, expired());
      await this.deliver(batch, now + this.connection.settings.deliveryTimeoutMs);
      this.batch = [];
      this.finished += batch.length;
      this.events.freed(batch.reduce((bytes, entry) => bytes + entry.size, 0));
      this.progress.notify();
    }
    this.idleTimer = setTimeout(() => this.events.unused(), FORGET_AFTER_MS).unref();
  }

  /** Settles every entry of the batch. */
  private async deliver(batch: Entry<Item, Result>[], deadline: number): Promise<void> {
    let request: Entry<Item, Result>[] = [];
    try {
      if (batch.every(isSettled)) return;
      if (performance.now() > deadline) throw expired();
      const publisher = await this.nextPublisher(deadline);
      request = batch.filter((entry) => !isSettled(entry));
      if (request.length > 0)
        await this.connection.repeat(() => this.track(this.attempt(request, publisher, deadline)), { deadline });
      for (const entry of request) if (entry.error) this.fail(entry, entry.error);
    } catch (thrown) {
      const error = TidemillError.from(thrown);
      const refused = ["INVALID_ARGUMENT", "INVALID_BATCH", "MESSAGE_TOO_LARGE", "KEY_REQUIRED"].includes(error.code);
      if (!refused || request.length < 2 || request.some((entry) => entry.inDoubt)) {
        for (const entry of batch) this.fail(entry, entry.error ?? error);
        return;
      }
      // Split the request, so that an invalid record does not fail its neighbours.
      for (const entry of request) if (!isSettled(entry)) Object.assign(entry, { state: "waiting", error: undefined });
      await this.deliver(request.slice(0, request.length >> 1), deadline);
      await this.deliver(request.slice(request.length >> 1), deadline);
    }
  }

  private async nextPublisher(deadline: number): Promise<Publisher> {
    if (this.publisher && performance.now() < this.freshUntil) return this.publisher;
    const request = { topic: this.target.topic, queue: this.target.queue, previous: this.publisher };
    const init = () => this.connection.call(MessagesService.initPublisher, request, { deadline });
    const { publisher } = await this.connection.repeat(() => this.track(init()), { deadline });
    if (!publisher) throw new TidemillError("INTERNAL", "InitPublisher returned no publisher");
    return (this.publisher = publisher);
  }

  /** Keeps the failure of a call, as the reason why the records behind it are late. */
  private async track<T>(call: Promise<T>): Promise<T> {
    try {
      const result = await call;
      this.lastError = undefined;
      return result;
    } catch (error) {
      throw (this.lastError = TidemillError.from(error));
    }
  }

  /** Sends the request once. It throws if the call fails, or if a retry can help one of the records. */
  private async attempt(request: Entry<Item, Result>[], publisher: Publisher, deadline: number): Promise<void> {
    for (const entry of request) if (!isSettled(entry)) entry.state = "sent";
    [this.publisher, this.freshUntil] = [publisher, 0];
    let response: Written<Result>;
    try {
      const items = request.map((entry) => entry.item);
      this.inFlight = true;
      response = await this.target.write(items, publisher, { deadline });
    } catch (thrown) {
      const error = TidemillError.from(thrown);
      for (const entry of request) noteFailure(entry, error);
      throw error;
    } finally {
      this.inFlight = false;
    }
    if (response.publisher)
      [this.publisher, this.freshUntil] = [response.publisher, performance.now() + REFRESH_AFTER_MS];
    let retry: TidemillError | undefined;
    for (const [index, entry] of request.entries()) {
      if (isSettled(entry)) continue;
      const result = response.results[index];
      if (result && !result.error) {
        settle(entry);
        entry.resolve(result);
        continue;
      }
      const error = TidemillError.from(result?.error ?? "the response has no result for the record");
      noteFailure(entry, error);
      if (error.retryable && error.retryAfterMs >= (retry?.retryAfterMs ?? 0)) retry = error;
    }
    if (retry) throw retry;
  }

  private fail(entry: Entry<Item, Result>, error: TidemillError, inDoubt = entry.inDoubt): void {
    if (isSettled(entry)) return;
    settle(entry);
    entry.reject(withOutcome(error, inDoubt));
  }
}

function isSettled(entry: { state: string }): boolean {
  return entry.state === "settled";
}

function settle<Item, Result>(entry: Entry<Item, Result>): void {
  entry.state = "settled";
  entry.forgetSignal?.();
}

function noteFailure<Item, Result>(entry: Entry<Item, Result>, error: TidemillError): void {
  entry.error = error;
  entry.inDoubt ||= error.transport || DOUBTFUL_CODES.has(error.code);
}

function expired(): TidemillError {
  const message = "the record waited for its turn for longer than the delivery timeout";
  return new TidemillError("DEADLINE_EXCEEDED", message, { retryable: true });
}
