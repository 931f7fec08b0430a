import { Backlog, type Pending } from "./backlog.js";
import { Progress, type ConsumeStream } from "./consume-stream.js";
import type { ConsumerContext } from "./consumer-context.js";
import { Retry } from "./failures.js";
import { PartitionAction, type PartitionAssignment, type PartitionDelivery } from "./gen/tidemill/v1/messages.js";
import { describePlace } from "./records.js";
import type { Task } from "./scheduler.js";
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

/** A record that needs a dead letter or a backoff, neither of which occupies a handler. */
interface Stuck {
  pending: Pending;
  retry: Retry;
}

/** Handles one partition for as long as one stream has it, by the rules of sdk/contract/consuming.md. */
export class Assignment implements Task {
  readonly key: string;
  private readonly backlog: Backlog;
  private readonly progress: Progress;
  private running = false;
  private paused = false;
  private revoked = false;
  private ended = false;
  /** The last action that was sent. */
  private action = RESUME;
  private rewinds = 0n;
  private committed: bigint;
  private readonly commits = new Condition();
  private retry: Retry | undefined;
  /** The records before this offset were in a list that failed, so each gets a list of its own. */
  private singlyUntil = 0n;
  private backoffTimer: NodeJS.Timeout | undefined;
  /** Ends a backoff that is part of a turn. */
  private interruption: AbortController | undefined;
  private listTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly context: ConsumerContext,
    stream: ConsumeStream,
    private readonly assignment: PartitionAssignment,
    private readonly onRelease: () => void,
  ) {
    this.key = describePlace(assignment);
    this.backlog = new Backlog(assignment, context.notices);
    this.progress = new Progress(stream, assignment, this.backlog);
    this.committed = assignment.offset;
  }

  /** Whether the broker has confirmed all progress. */
  get isCommitted(): boolean {
    return this.committed >= this.backlog.offset;
  }

  deliver(delivery: PartitionDelivery): void {
    if (delivery.rewinds < this.rewinds || this.revoked) return;
    this.backlog.push(delivery);
    this.step();
  }

  confirm(offset: bigint): void {
    if (offset > this.committed) this.committed = offset;
    this.commits.notify();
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

  /** Ends the assignment without a release. A running handler continues. */
  end(): void {
    this.ended = true;
    clearTimeout(this.backoffTimer);
    this.commits.notify();
    this.step();
  }

  async run(freeHandler: () => void): Promise<void> {
    this.running = true;
    try {
      const stuck = await this.turn();
      freeHandler();
      if (stuck) await this.recover(stuck);
      if (this.backlog.takeFinished() && !this.ended) this.progress.send();
    } catch (error) {
      this.context.fail(error);
    }
    this.running = false;
    this.step();
  }

  private mayCall(): boolean {
    return !(this.paused || this.revoked || this.ended || this.context.stopping.aborted);
  }

  /** Acts on the current state. While a turn runs, that is left to its end. */
  private step(): void {
    if (!this.mayCall()) this.interruption?.abort();
    if (this.running) return;
    clearTimeout(this.listTimer);
    if (this.ended) this.backlog.clear();
    else if (this.revoked) {
      this.progress.send(RELEASE);
      this.end();
      this.onRelease();
    } else if (this.paused) {
      if (this.action !== PAUSE) this.rewind(PAUSE);
    } else if (this.action !== RESUME && !this.backoffTimer) this.progress.send((this.action = RESUME));

    const waitMs = this.mayCall() && !this.backoffTimer ? this.waitMs() : Infinity;
    if (waitMs <= 0) this.context.scheduler.add(this);
    else this.context.scheduler.remove(this);
    if (waitMs > 0 && waitMs < Infinity) this.listTimer = setTimeout(() => this.step(), Math.ceil(waitMs));
  }

  /** Returns how long it is until a turn has something to do. */
  private waitMs(): number {
    return this.backlog.hasEncoded ? 0 : this.listWaitMs();
  }

  /** Returns how long the decoded records wait for further ones. */
  private listWaitMs(): number {
    const { batchSize, batchWaitMs } = this.context.settings;
    const first = this.backlog.at(0);
    if (!first) return Infinity;
    if (this.backlog.size >= batchSize || first.offset < this.singlyUntil) return 0;
    return first.arrived + batchWaitMs - performance.now();
  }

  /** Drops the records, and has the broker return to the first of them. */
  private rewind(action: PartitionAction): void {
    this.backlog.clear();
    this.rewinds++;
    this.progress.send((this.action = action));
  }

  /** Calls the handler for one list, or for the records of one delivery. */
  private async turn(): Promise<Stuck | undefined> {
    const { backlog } = this;
    const { handler, pacer, settings, connection } = this.context;
    if (pacer.isDue(performance.now())) await pacer.pause();
    const end = performance.now() + TURN_MS;
    const { each, list: handleList } = handler;
    const count = await this.prepare();
    for (let pending; count > 0 && this.mayCall() && (pending = backlog.first());) {
      if (this.retry?.deadLetter && this.retry.position.offset === pending.offset)
        return { pending, retry: this.retry };
      const list = handleList && backlog.records(count);
      if (settings.atMostOnce && !(await this.commitFirst(count))) break;
      try {
        const result = list ? handleList(list) : each?.(pending.record);
        if (isThenable(result)) await result;
      } catch (error) {
        const stuck = connection.abandoned.aborted ? undefined : await this.failed(error, pending, count);
        if (!stuck || !settings.retriesFirst) return stuck;
        await this.awaitRetry(stuck.retry);
        continue;
      }
      connection.counters.handled += count;
      if (!settings.atMostOnce) this.advance(count);
      const now = performance.now();
      if (list || now >= end) break;
      if (pacer.isDue(now)) await pacer.pause();
    }
    return undefined;
  }

  /** Keeps the only handler during a backoff, so that no other record comes between the attempts. */
  private async awaitRetry({ backoff }: Retry): Promise<void> {
    if (!this.mayCall()) return;
    this.interruption = new AbortController();
    await backoff.wait(0, this.interruption.signal, this.context.stopping);
    this.interruption = undefined;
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

  /** Commits the first records before they are handled. Returns false if the assignment ends before the confirmation. */
  private async commitFirst(count: number): Promise<boolean> {
    this.advance(count);
    const { offset } = this.backlog;
    this.progress.send(undefined, true);
    await this.commits.until(() => this.committed >= offset || this.ended);
    return this.committed >= offset && !this.context.connection.abandoned.aborted;
  }

  private async failed(error: unknown, pending: Pending, count: number): Promise<Stuck | undefined> {
    const { policy, settings } = this.context;
    const position = { topic: this.assignment.topic, partition: this.assignment.partition, offset: pending.offset };
    if (!this.ended) this.progress.failed(error, !settings.atMostOnce);
    if (settings.atMostOnce) {
      await policy.recordFailed(error, pending.record, new Retry(position));
      return undefined;
    }
    const last = this.backlog.at(count - 1) ?? pending;
    if (last.offset >= this.singlyUntil) this.singlyUntil = last.offset + 1n;
    if (count > 1) {
      policy.listFailed(error, position, count);
      return undefined;
    }
    // Compaction can remove a record while its partition backs off.
    const retry = (this.retry = this.retry?.position.offset === pending.offset ? this.retry : new Retry(position));
    if (!(await policy.recordFailed(error, pending.record, retry))) return { pending, retry };
    this.advance(1);
    return undefined;
  }

  /** Writes the record's dead letter if it is to have one, and starts a backoff if the record is then still there. */
  private async recover({ pending, retry }: Stuck): Promise<void> {
    let minimumMs = 0;
    if (retry.deadLetter && !this.ended) {
      const error = await this.context.policy.writeDeadLetter(retry.deadLetter, retry.position, pending.record);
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
