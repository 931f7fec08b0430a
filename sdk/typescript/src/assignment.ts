import { Backlog, type Pending } from "./backlog.js";
import type { Confirmation } from "./confirmation.js";
import { checkOffset } from "./consume-options.js";
import type { ConsumeStream } from "./consume-stream.js";
import type { ConsumerContext } from "./consumer-context.js";
import { isAbortOf, TidemillError } from "./errors.js";
import { Retry } from "./failures.js";
import { PartitionAction, type PartitionAssignment, type PartitionDelivery } from "./gen/tidemill/v1/messages.js";
import type { GivenUpInput, PartitionOffset, RefusedOutput, ResumedAssignment } from "./gen/tidemill/v1/messages.js";
import type { Staged } from "./outputs.js";
import { awaitWrites } from "./pending-write.js";
import { Progress } from "./progress.js";
import { describePlace, traceContextOf, type DeliveredRecord } from "./records.js";
import type { Scheduler, Task } from "./scheduler.js";
import { Condition } from "./waiting.js";

const {
  PARTITION_ACTION_PAUSE: PAUSE,
  PARTITION_ACTION_BACK_OFF: BACK_OFF,
  PARTITION_ACTION_RESUME: RESUME,
  PARTITION_ACTION_RELEASE: RELEASE,
} = PartitionAction;

/** After this long, a partition lets the others have the handler. */
const TURN_MS = 100;
/** From this failure of a record on, the partition's records wait on the broker instead of filling the window. */
const BACK_OFF_FAILURES = 5;

/** What an assignment needs of its member. */
export interface Membership {
  readonly scheduler: Scheduler;
  readonly confirmation: Confirmation;
  onTurnStart(assignment: Assignment): void;
  onTurnEnd(assignment: Assignment): void;
}

/** Handles one partition for as long as the member has it, by the rules of sdk/contract/consuming.md. */
export class Assignment implements Task {
  readonly id: bigint;
  readonly key: string;
  /** Whether the turn waits for a commit before it calls the handler. */
  awaitsCommit = false;
  private readonly backlog: Backlog;
  private readonly progress: Progress;
  private running = false;
  /** How many of the first records the running turn needs. */
  private inUse = 0;
  /** With `cancelOnLoss`: cancels the running handler. */
  private cancellation: AbortController | undefined;
  private paused = false;
  private revoked = false;
  private ended = false;
  /** The last action that was sent. */
  private action = RESUME;
  private rewinds = 0n;
  private committed: bigint;
  /** The highest `nextOffset` that was delivered. */
  private received: bigint;
  private isolatedUntil = 0n;
  /** The position of the last record that the broker has made a dead letter. */
  private givenUp = -1n;
  /** For a transformation: that record's letter. */
  private pendingLetter: GivenUpInput | undefined;
  /** The failure that replaces the next call for its record. */
  private refused: RefusedOutput | undefined;
  /** Whether `onAssigned` is still to be called. */
  private awaitsStart: boolean;
  /** Wakes the running turn. */
  private readonly changed = new Condition();
  private retry: Retry | undefined;
  /** The records before this offset were in a list that failed, so each gets a list of its own. */
  private singlyUntil = 0n;
  private backoffTimer: NodeJS.Timeout | undefined;
  private listTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly context: ConsumerContext,
    private readonly member: Membership,
    stream: ConsumeStream,
    private readonly assignment: PartitionAssignment,
  ) {
    this.id = assignment.id;
    this.key = describePlace(assignment);
    this.backlog = new Backlog(assignment, context.notices);
    this.progress = new Progress(stream, assignment, this.backlog);
    this.committed = this.received = assignment.offset;
    this.refused = assignment.refused;
    this.awaitsStart = context.options.onAssigned !== undefined;
  }

  /** Whether the broker has confirmed all progress. */
  get isCommitted(): boolean {
    return this.committed >= this.backlog.offset;
  }

  deliver(delivery: PartitionDelivery): void {
    if (delivery.nextOffset > this.received) this.received = delivery.nextOffset;
    // After a rewind, the broker reports the same dead letter again.
    if (delivery.deadLetter && delivery.offset > this.givenUp) this.noteDeadLetter(delivery);
    if (delivery.rewinds < this.rewinds || this.revoked) return;
    if (delivery.isolated) this.isolatedUntil = delivery.nextOffset;
    this.backlog.push(delivery);
    this.step();
  }

  confirm(offset: bigint): void {
    // An offset beyond the progress is from before a seek.
    if (offset > this.committed && offset <= this.backlog.offset) this.committed = offset;
    this.wake();
  }

  /** Has the running turn check what it waits for. */
  wake(): void {
    this.changed.notify();
  }

  /** Acts on a new assignment, which needs a turn for `onAssigned` even if it gets no delivery. */
  start(): void {
    this.paused = this.context.isPaused(this.assignment);
    this.step();
  }

  checkPause(): void {
    const paused = this.context.isPaused(this.assignment);
    if (paused === this.paused) return;
    this.paused = paused;
    this.step();
  }

  revoke(): void {
    this.revoked = true;
    this.step();
  }

  /** Ends the assignment without a release. A running handler continues, unless `cancelOnLoss` is set. */
  end(): void {
    this.ended = true;
    clearTimeout(this.backoffTimer);
    this.cancellation?.abort(new TidemillError("CANCELLED", `the consumer has lost ${this.key}`));
    this.step();
  }

  /** Drops the queued records after the end of a stream. The running turn continues. */
  suspend(): void {
    this.backlog.clear(this.inUse);
    this.step();
  }

  toResumed(): ResumedAssignment {
    const { id, received, revoked } = this;
    this.progress.dropOutputs();
    return { id, grant: this.assignment.grant, processed: this.backlog.offset, received, revoked };
  }

  /** Continues on a new stream, which knows only what `toResumed` returned when it was opened. */
  resume(stream: ConsumeStream): void {
    const backsOff = this.action !== RESUME && this.backoffTimer && !this.paused && !this.revoked;
    [this.progress.stream, this.action, this.rewinds] = [stream, RESUME, 0n];
    if (this.progress.seek !== undefined) {
      this.rewinds++;
      this.progress.send();
    }
    // Only a release ends an assignment that the member keeps.
    if (this.ended) this.progress.send(RELEASE);
    else if (backsOff) this.rewind(BACK_OFF);
    else if (this.progress.isChanged || !this.isCommitted) this.progress.send(undefined, this.awaitsCommit);
    this.step();
  }

  async run(freeHandler: () => void): Promise<void> {
    this.running = true;
    this.member.onTurnStart(this);
    try {
      let stuck: Retry | undefined;
      if (!this.awaitsStart) stuck = await this.turn();
      else if (this.mayCall()) await this.chooseStart();
      freeHandler();
      if (stuck) await this.recover(stuck);
      if (this.backlog.takeFinished() && !this.ended) this.progress.send();
    } catch (error) {
      this.context.fail(error);
    }
    [this.running, this.inUse] = [false, 0];
    this.step();
    this.member.onTurnEnd(this);
  }

  private async chooseStart(): Promise<void> {
    const { topic, partition, offset } = this.assignment;
    const chosen = await this.context.options.onAssigned?.(topic, partition, offset);
    this.awaitsStart = false;
    if (chosen === undefined || checkOffset(chosen) === offset || this.ended) return;
    this.backlog.seek(chosen);
    this.rewinds++;
    this.received = chosen;
    this.isolatedUntil = 0n;
    this.givenUp = -1n;
    if (this.committed >= chosen) this.committed = chosen - 1n;
    this.progress.startAt(chosen);
  }

  private noteDeadLetter({ offset: position, pendingLetter }: PartitionDelivery): void {
    this.givenUp = position;
    this.pendingLetter = pendingLetter;
    if (this.retry?.position.offset === position) this.retry = undefined;
    this.context.policy.givenUp(this.place(position), !pendingLetter);
  }

  private place(position: bigint): PartitionOffset {
    return { topic: this.assignment.topic, partition: this.assignment.partition, offset: position };
  }

  private mayCall(): boolean {
    return !(this.paused || this.revoked || this.ended || this.context.stopping.aborted);
  }

  /** Acts on the current state. While a turn runs, that is left to its end. */
  private step(): void {
    this.wake();
    if (this.running) return;
    clearTimeout(this.listTimer);
    // A turn keeps its record through a break, during which the broker can give that record up.
    if (this.backlog.at(0)?.position === this.givenUp) this.passDeadLetter(this.pendingLetter);
    if (this.ended) this.backlog.clear();
    else if (this.revoked) {
      this.progress.send(RELEASE);
      this.end();
    } else if (this.paused) {
      if (this.action !== PAUSE) this.rewind(PAUSE);
    } else if (this.action !== RESUME && !this.backoffTimer) this.progress.send((this.action = RESUME));

    const waitMs = this.mayCall() && !this.backoffTimer ? this.waitMs() : Infinity;
    if (waitMs <= 0) this.member.scheduler.add(this);
    else this.member.scheduler.remove(this);
    if (waitMs > 0 && waitMs < Infinity) this.listTimer = setTimeout(() => this.step(), Math.ceil(waitMs));
  }

  /** Returns how long it is until a turn has something to do. */
  private waitMs(): number {
    return this.awaitsStart || this.backlog.hasEncoded ? 0 : this.listWaitMs();
  }

  /** Returns how long the decoded records wait for further ones. */
  private listWaitMs(): number {
    const { batchSize, batchWaitMs } = this.context.settings;
    const first = this.backlog.at(0);
    if (!first) return Infinity;
    if (this.backlog.size >= batchSize || first.position < this.singlyUntil || first.position < this.isolatedUntil)
      return 0;
    return first.arrived + batchWaitMs - performance.now();
  }

  /** Drops the records, and has the broker return to the first of them. */
  private rewind(action: PartitionAction): void {
    this.backlog.clear();
    this.rewinds++;
    this.progress.send((this.action = action));
  }

  /**
   * Calls the handler for one list, or for the records of one delivery. Returns the record that needs a dead letter or a
   * backoff, neither of which occupies a handler.
   */
  private async turn(): Promise<Retry | undefined> {
    const { backlog } = this;
    const { handler, pacer, settings, connection } = this.context;
    if (pacer.isDue(performance.now())) await pacer.pause();
    const { confirmation } = this.member;
    const count = (this.inUse = await this.prepare());
    let now = performance.now();
    const end = now + TURN_MS;
    for (let pending; count > 0 && this.mayCall() && confirmation.isValid(now) && (pending = backlog.first());) {
      const retry = this.retry?.position.offset === pending.position ? this.retry : undefined;
      if (retry?.deadLetter) return retry;
      const input = handler.list ? backlog.records(count) : pending.record;
      if (settings.atMostOnce) {
        await this.commitFirst(count);
        if (!this.isCommitted || !confirmation.isValid() || connection.abandoned.aborted) break;
      }
      let staged: Staged | undefined;
      try {
        if (pending.position === this.refused?.offset) throw this.takeRefusal(this.refused);
        // The transformation may change its record.
        const inherited = handler.transforms && traceContextOf(pending.record.headers);
        let result = this.call(input);
        if (isThenable(result)) result = await result;
        if (inherited) staged = this.progress.outputs.stage(result, connection.settings.traceparent, inherited);
        else if (Array.isArray(result)) await awaitWrites(result);
      } catch (error) {
        if (this.finishCall() || connection.abandoned.aborted) break;
        // With `atMostOnce` the record never comes again, so the application must learn of it.
        if (!settings.atMostOnce && isAbortOf(this.context.options.signal, error)) break;
        return this.failed(error, pending, count);
      }
      if (this.finishCall()) break;
      connection.counters.handled += count;
      // The cause of the failure was temporary, so the remaining records form a list again.
      if (retry) this.singlyUntil = 0n;
      if (staged) this.progress.keep(staged, pending.position);
      if (!settings.atMostOnce) this.advance(count);
      if (this.progress.stream.isCongested)
        await this.changed.until(() => !this.progress.stream.isCongested || !this.mayCall());
      now = performance.now();
      if (handler.list || now >= end) break;
      if (pacer.isDue(now)) {
        await pacer.pause();
        now = performance.now();
      }
    }
    return undefined;
  }

  /** Returns the failure of an output that the broker has refused, and continues the count of its input's attempts. */
  private takeRefusal({ offset, attempt, error }: RefusedOutput): TidemillError {
    this.refused = undefined;
    this.retry = new Retry(this.place(offset));
    this.retry.attempts = this.retry.backoff.attempts = Math.max(attempt - 1, 0);
    return TidemillError.from(error);
  }

  private call(input: DeliveredRecord | DeliveredRecord[]): unknown {
    const { handler, settings } = this.context;
    const handle = (handler.list ?? handler.each) as (records: typeof input, signal?: AbortSignal) => unknown;
    // A handler that is written without the option may have a second parameter of its own.
    if (settings.cancelOnLoss === undefined) return handle(input);
    const cancellation = new AbortController();
    if (settings.cancelOnLoss) this.cancellation = cancellation;
    return handle(input, cancellation.signal);
  }

  /** Returns whether the call that has just ended was cancelled, so that its result is ignored. */
  private finishCall(): boolean {
    const { cancellation } = this;
    this.cancellation = undefined;
    return cancellation !== undefined && cancellation.signal.aborted;
  }

  /** Opens the deliveries that the turn needs. Returns the number of records for each call, or 0 if none is due. */
  private async prepare(): Promise<number> {
    const { backlog } = this;
    const { handler, settings } = this.context;
    if (!handler.list) {
      if (backlog.size === 0 && this.mayCall()) await backlog.open();
      return 1;
    }
    while (backlog.size < settings.batchSize && backlog.hasEncoded && !this.isSingly() && this.mayCall()) {
      await backlog.open();
      backlog.decode(settings.batchSize);
    }
    if (this.isSingly()) return 1;
    return this.listWaitMs() <= 0 ? backlog.size : 0;
  }

  private isSingly(): boolean {
    return this.backlog.size > 0 && this.backlog.offset < this.singlyUntil;
  }

  private advance(count: number): void {
    this.backlog.remove(count);
    this.retry = undefined;
    if (!this.ended) this.progress.advanced();
  }

  /** Passes the first record. A transformation's letter is written in the transaction that commits that. */
  private passDeadLetter(letter: GivenUpInput | undefined): void {
    if (letter) this.backlog.letters.push(letter);
    this.advance(1);
  }

  /** Commits the first records before they are handled. Returns when the handler may start, or the assignment ends. */
  private async commitFirst(count: number): Promise<void> {
    this.advance(count);
    this.progress.send(undefined, true);
    [this.awaitsCommit, this.inUse] = [true, 0];
    await this.changed.until(() => this.ended || (this.isCommitted && this.member.confirmation.isValid()));
    this.awaitsCommit = false;
  }

  private async failed(error: unknown, { record, position }: Pending, count: number): Promise<Retry | undefined> {
    const { policy, settings } = this.context;
    const place = this.place(position);
    if (!this.ended) this.progress.failed(error, !settings.atMostOnce);
    if (settings.atMostOnce) {
      await policy.recordFailed(error, record, new Retry(place));
      return undefined;
    }
    const last = this.backlog.at(count - 1)?.position ?? position;
    if (last >= this.singlyUntil) this.singlyUntil = last + 1n;
    if (count > 1) {
      policy.listFailed(error, place, count);
      return undefined;
    }
    // Compaction can remove a record while its partition backs off.
    const retry = (this.retry = this.retry?.position.offset === position ? this.retry : new Retry(place));
    let skipped = false;
    try {
      skipped = await policy.recordFailed(error, record, retry);
    } finally {
      if (!skipped && !retry.deadLetter && !this.ended) this.progress.failedAt(position);
    }
    if (!skipped) return retry;
    this.advance(1);
    return undefined;
  }

  /** Writes the record's dead letter if it is to have one, and starts a backoff if the record is then still there. */
  private async recover(retry: Retry): Promise<void> {
    let minimumMs = 0;
    if (retry.deadLetter && !this.ended) {
      if (this.context.handler.transforms) {
        this.passDeadLetter(this.context.policy.toLetter(retry.deadLetter, retry.position));
        return;
      }
      const error = await this.context.policy.writeDeadLetter(retry.deadLetter, retry.position);
      if (!error) {
        this.advance(1);
        return;
      }
      this.progress.failed(error, true);
      minimumMs = error.retryAfterMs;
    }
    if (this.ended) return;
    this.backoffTimer = setTimeout(() => {
      this.backoffTimer = undefined;
      this.step();
    }, retry.backoff.next(minimumMs));
    if (retry.backoff.attempts >= BACK_OFF_FAILURES && this.mayCall()) this.rewind(BACK_OFF);
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as { then?: unknown } | null | undefined)?.then === "function";
}
