import { setImmediate as nextTurn } from "node:timers/promises";
import type { Connection } from "./connection.js";
import { TidemillError } from "./errors.js";
import type { Publisher } from "./gen/tidemill/v1/common.js";
import { MessagesService } from "./gen/tidemill/v1/messages.js";
import type { PendingWrite } from "./pending-write.js";
import { takeRequest } from "./records.js";
import { Condition } from "./waiting.js";
import { Entry, WriteRequest, type Attempt, type Target } from "./write-request.js";

/** After this pause the lane asks for a new Publisher, to learn about added partitions. */
const REFRESH_AFTER_MS = 60_000;
/** No request that was given up can still be on its way after this long, so the lane can be forgotten. */
const FORGET_AFTER_MS = 600_000;
/** A smaller request waits until none is in flight. */
const MIN_FOLLOWER_BYTES = 256 << 10;
const MAX_SEQUENCE = 32_766;
/** One record can cause these for its whole request. */
const REFUSAL_CODES = new Set(["INVALID_ARGUMENT", "INVALID_BATCH", "MESSAGE_TOO_LARGE", "KEY_REQUIRED"]);

/** What a lane reports to its owner. */
export interface LaneEvents {
  held(bytes: number): void;
  freed(bytes: number): void;
  unused(): void;
}

/** A request that was sent while an earlier one had no final result. */
interface Follower<Item, Result> {
  /** The request's entries, together with those that had failed before it was sent. */
  batch: Entry<Item, Result>[];
  request: WriteRequest<Item, Result>;
  attempt: Promise<Attempt<Result>>;
  /** The end of its delivery timeout. It is repeated once even after that. */
  deadline: number;
}

/** Writes the records of one topic, named partition or queue in order, by the rules of sdk/contract/protocol.md. */
export class Lane<Item, Result, To extends Target<Item, Result> = Target<Item, Result>> {
  private waiting: Entry<Item, Result>[] = [];
  private waitingBytes = 0;
  /** The oldest entries, which are being delivered. */
  private batch: Entry<Item, Result>[] = [];
  private readonly followers: Follower<Item, Result>[] = [];
  /** The request with the highest Publisher. */
  private newest: WriteRequest<Item, Result> | undefined;
  /** Whether `newest` has no final result, and no request in flight has failed. */
  private mayFollow = false;
  private followTimer: NodeJS.Immediate | undefined;
  /** Of the last call, if that failed. */
  private lastError: TidemillError | undefined;
  private readonly progress = new Condition();
  private added = 0;
  private finished = 0;
  private publisher: Publisher | undefined;
  /** The Publisher that the broker has reported last. It routes the requests that follow others. */
  private latest: Publisher | undefined;
  /** Until when `publisher` can be used for a new request. */
  private freshUntil = 0;
  private maxInFlight = 1;
  private idleTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly connection: Connection,
    readonly target: To,
    private readonly events: LaneEvents,
  ) {}

  add(item: Item, size: number, pending: PendingWrite<Result>, signal: AbortSignal | undefined): void {
    const entry = new Entry<Item, Result>(item, size, this.deadline(), this.connection.counters, pending);
    entry.watch(signal);
    this.events.held(size + this.target.overheadBytes);
    this.waiting.push(entry);
    this.waitingBytes += size;
    if (this.added++ === this.finished) void this.run();
    else this.scheduleFollowers();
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
    return this.unsettled().map((entry) => entry.abandon(this.lastError));
  }

  private unsettled(): Entry<Item, Result>[] {
    return [...this.batch, ...this.followers.flatMap(({ batch }) => batch), ...this.waiting].filter(isOpen);
  }

  private deadline(): number {
    // An entry stores a whole number without a further allocation.
    return Math.ceil(performance.now() + this.connection.settings.deliveryTimeoutMs);
  }

  private async run(): Promise<void> {
    clearTimeout(this.idleTimer);
    while (this.followers.length + this.waiting.length > 0) {
      const follower = this.followers.shift();
      if (follower) {
        this.batch = follower.batch;
        this.scheduleFollowers();
        await this.conclude(follower.request, follower.deadline, follower);
      } else {
        // The callers that the last response woke up can add their next records first.
        await nextTurn();
        this.batch = this.take();
        await this.deliver(this.batch, this.deadline(), true);
      }
      const { batch } = this;
      this.batch = [];
      this.finished += batch.length;
      this.events.freed(bytesOf(batch) + batch.length * this.target.overheadBytes);
      this.progress.notify();
    }
    this.newest = undefined;
    this.idleTimer = setTimeout(() => this.events.unused(), FORGET_AFTER_MS).unref();
  }

  /** Removes the entries of the next request, and fails those that have waited for too long. */
  private take(): Entry<Item, Result>[] {
    const batch = takeRequest(this.waiting, (entry) => entry.size, this.target.maxRecords);
    this.waitingBytes -= bytesOf(batch);
    const now = performance.now();
    for (const entry of batch) if (entry.expires < now) entry.fail(expired());
    return batch;
  }

  private putBack(entries: Entry<Item, Result>[]): void {
    for (const entry of entries) entry.reset();
    this.waiting = entries.concat(this.waiting);
    this.waitingBytes += bytesOf(entries);
  }

  /** Settles every entry of the batch. No request may be in flight. */
  private async deliver(batch: Entry<Item, Result>[], deadline: number, mayFollow: boolean): Promise<void> {
    if (!batch.some(isOpen)) return;
    let publisher: Publisher;
    try {
      if (performance.now() > deadline) throw expired();
      publisher = await this.nextPublisher(deadline);
    } catch (error) {
      for (const entry of batch) entry.fail(TidemillError.from(error));
      return;
    }
    const entries = batch.filter(isOpen);
    if (entries.length === 0) return;
    this.newest = new WriteRequest<Item, Result>(this.target, entries, publisher);
    [this.mayFollow, this.latest] = [mayFollow, publisher];
    this.scheduleFollowers();
    await this.conclude(this.newest, deadline);
  }

  /** Settles every entry of the oldest request. */
  private async conclude(
    request: WriteRequest<Item, Result>,
    deadline: number,
    sent?: Follower<Item, Result>,
  ): Promise<void> {
    const { entries } = request;
    let error = sent && this.apply(request, await sent.attempt);
    if (!sent || error?.retryable) error = await this.repeat(request, deadline);

    if (error && REFUSAL_CODES.has(error.code) && entries.length > 1 && !entries.some((entry) => entry.inDoubt)) {
      // Split the request, so that an invalid record does not fail its neighbours.
      for (const entry of entries) entry.reset();
      await this.recallFollowers();
      await this.deliver(entries.slice(0, entries.length >> 1), deadline, false);
      await this.deliver(entries.slice(entries.length >> 1), deadline, false);
      return;
    }
    const failed = entries.filter(isOpen);
    for (const entry of failed) entry.fail(entry.error ?? TidemillError.from(error));
    if (failed.some((entry) => !entry.inDoubt)) await this.recallFollowers();
  }

  /** Sends the request until a retry cannot help, and returns the failure that remains. */
  private async repeat(request: WriteRequest<Item, Result>, deadline: number): Promise<TidemillError | undefined> {
    const attempt = async (): Promise<void> => {
      const error = this.apply(request, await this.send(request, false, deadline));
      if (error) throw error;
    };
    try {
      await this.connection.repeat(attempt, { deadline });
      return undefined;
    } catch (error) {
      return TidemillError.from(error);
    }
  }

  private async send(
    request: WriteRequest<Item, Result>,
    afterPrevious: boolean,
    deadline: number,
  ): Promise<Attempt<Result>> {
    if (request === this.newest) [this.publisher, this.freshUntil] = [request.publisher, 0];
    const attempt = await request.send(afterPrevious, deadline);
    if (attempt instanceof TidemillError || !attempt.publisher || attempt.results.some((each) => !each || each.error))
      this.mayFollow = false;
    return attempt;
  }

  /** Applies an attempt of the oldest request, and returns its failure. */
  private apply(request: WriteRequest<Item, Result>, attempt: Attempt<Result>): TidemillError | undefined {
    const next = attempt instanceof TidemillError ? undefined : attempt.publisher;
    if (next) this.latest = next;
    if (request === this.newest) {
      this.mayFollow = false;
      if (next) [this.publisher, this.freshUntil] = [next, performance.now() + REFRESH_AFTER_MS];
    }
    return (this.lastError = request.apply(attempt));
  }

  /** Sends further requests once the running callers have added their records. */
  private scheduleFollowers(): void {
    if (this.followTimer || !this.hasFollower()) return;
    this.followTimer = setImmediate(() => {
      this.followTimer = undefined;
      while (this.newest && this.hasFollower()) this.follow(this.newest.publisher);
    });
  }

  private hasFollower(): boolean {
    return (
      this.mayFollow &&
      this.waitingBytes >= MIN_FOLLOWER_BYTES &&
      this.followers.length + 1 < this.maxInFlight &&
      (this.newest?.publisher.sequence ?? MAX_SEQUENCE) < MAX_SEQUENCE
    );
  }

  private follow(previous: Publisher): void {
    const batch = this.take();
    const entries = batch.filter(isOpen);
    if (entries.length === 0) {
      // These entries have failed, but `flush` counts on entries finishing in order.
      this.putBack(batch);
      this.mayFollow = false;
      return;
    }
    const { partitions, keylessPartition } = this.latest ?? previous;
    const publisher = { ...previous, sequence: previous.sequence + 1, partitions, keylessPartition };
    const request = (this.newest = new WriteRequest<Item, Result>(this.target, entries, publisher));
    const deadline = this.deadline();
    this.followers.push({ batch, request, deadline, attempt: this.send(request, true, deadline) });
  }

  /**
   * Returns the followers' entries to the front of the lane. The oldest request must be known to be incomplete: the
   * broker has then written none of them. The next request gets a Publisher above theirs from InitPublisher.
   */
  private async recallFollowers(): Promise<void> {
    if (this.followers.length === 0) return;
    for (const { request, attempt } of this.followers) request.apply(await attempt);
    this.putBack(this.followers.splice(0).flatMap(({ batch }) => batch));
  }

  private async nextPublisher(deadline: number): Promise<Publisher> {
    if (this.publisher && performance.now() < this.freshUntil) return this.publisher;
    const request = { topic: this.target.topic, queue: this.target.queue, previous: this.publisher };
    const init = () => this.connection.call(MessagesService.initPublisher, request, { deadline });
    const { publisher, maxInFlight } = await this.connection.repeat(() => this.track(init()), { deadline });
    if (!publisher) throw new TidemillError("INTERNAL", "InitPublisher returned no publisher");
    if (!this.target.queue) this.maxInFlight = Math.max(1, maxInFlight);
    return (this.publisher = publisher);
  }

  /** Keeps the failure of a call, as the reason why the records after it are late. */
  private async track<T>(call: Promise<T>): Promise<T> {
    try {
      const result = await call;
      this.lastError = undefined;
      return result;
    } catch (error) {
      throw (this.lastError = TidemillError.from(error));
    }
  }
}

function isOpen(entry: { isOpen: boolean }): boolean {
  return entry.isOpen;
}

function bytesOf(entries: { size: number }[]): number {
  return entries.reduce((bytes, entry) => bytes + entry.size, 0);
}

function expired(): TidemillError {
  const message = "the record waited for its turn for longer than the delivery timeout";
  return new TidemillError("DEADLINE_EXCEEDED", message, { retryable: true });
}
