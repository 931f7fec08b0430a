import { Assignment, type Membership } from "./assignment.js";
import { Confirmation } from "./confirmation.js";
import { ConsumeStream } from "./consume-stream.js";
import type { ConsumerContext } from "./consumer-context.js";
import { streamEnded, TidemillError, unsupported } from "./errors.js";
import type { ConsumeStreamResponse, PartitionAssignment } from "./gen/tidemill/v1/messages.js";
import { isRenewal, Reopener } from "./reopener.js";
import { Scheduler, type Task } from "./scheduler.js";
import { Condition, isAborted, onAbort } from "./waiting.js";

/** How long a stop tries to commit after its last handler has returned. */
const LEAVE_MS = 15_000;
/** The member's session is short, so for this long after a break its backoffs are too. */
const HURRY_MS = 10_000;
const HURRIED_BACKOFF_MS = 500;
/** The most assignments that a stream can resume. */
const MAX_RESUMED = 10_000;

/** A consumer's membership in its group. It outlives a ConsumeStream by the rules of sdk/contract/consuming.md. */
export class Member implements Membership {
  readonly confirmation = new Confirmation(() => this.wake());
  readonly scheduler: Scheduler;
  private stream: ConsumeStream | undefined;
  private streamNumber = 0n;
  private token: Buffer = Buffer.alloc(0);
  /** Whether the current stream has been confirmed. */
  private confirmed = false;
  private hurryUntil = 0;
  /** Those that are neither lost nor known to be released. */
  private readonly assignments = new Map<bigint, Assignment>();
  /** Those in a turn, including lost ones. */
  private readonly running = new Set<Assignment>();
  private readonly changed = new Condition();
  /** Aborted when the consumer stops and needs no further stream. */
  private readonly finished = new AbortController();
  private readonly streams: Reopener;
  private leaveTimer: NodeJS.Timeout | undefined;
  /** Callbacks take a handler's place, so that they overlap with handlers only if those may overlap too. */
  private readonly reporting: Task = {
    key: "failures",
    run: async () => {
      const { notices, stopping } = this.context;
      if (!stopping.aborted) await notices.reportFailures().catch((error: unknown) => this.context.fail(error));
    },
  };

  constructor(private readonly context: ConsumerContext) {
    this.scheduler = new Scheduler(context.settings.concurrency, () => this.confirmation.isValid());
    this.streams = new Reopener(context.connection, context.options, this.finished.signal);
  }

  /** Consumes until the context stops. It throws if a retry cannot help, or if the stop could not commit. */
  async run(): Promise<void> {
    const { stopping, pauses, connection } = this.context;
    const subscriptions = [
      onAbort(stopping, () => this.onStop()),
      onAbort(connection.abandoned, () => this.finished.abort()),
      pauses.watch(() => this.assignments.forEach((assignment) => assignment.checkPause())),
    ];
    try {
      const error = await this.useStreams();
      // Handlers that are still running can make more progress.
      this.endAll();
      await this.scheduler.idle();
      if (error && !connection.abandoned.aborted) this.reportStop(error);
    } finally {
      for (const forget of subscriptions) forget();
      this.stream?.cancel();
      this.endAll();
      clearTimeout(this.leaveTimer);
      this.leaveTimer = undefined;
    }
  }

  onTurnStart(assignment: Assignment): void {
    this.running.add(assignment);
  }

  onTurnEnd(assignment: Assignment): void {
    this.running.delete(assignment);
    this.leaveTimer?.refresh();
    this.checkStop();
  }

  /** Opens one stream after another. Returns the error that has kept a stop from ending its stream in order, if any. */
  private async useStreams(): Promise<TidemillError | undefined> {
    const { stopping } = this.context;
    const { changed, streams } = this;
    const { signal: finished } = this.finished;
    let stopError: TidemillError | undefined;
    while (!finished.aborted) {
      const stream = this.open();
      const mayClose = (): boolean =>
        stream.accepted ? stopping.aborted && this.running.size === 0 : finished.aborted;
      await changed.until(() => stream.ended || mayClose());
      // Without a response there is nothing to commit, and the broker may be unreachable.
      if (!stream.ended && !stream.accepted) return undefined;
      stream.close();
      await changed.until(() => stream.ended);
      if (stream.isClosed && !stream.error) return undefined;
      const error = stream.error ?? streamEnded();
      if (stopping.aborted && (stream.accepted || this.assignments.size > 0)) stopError = error;
      if (!streams.canRetry(error)) {
        if (stopping.aborted) break;
        throw error;
      }
      if (isAborted(finished)) break;
      if (this.confirmed) this.hurryUntil = performance.now() + HURRY_MS;
      const hurriedMs = this.confirmed ? 0 : HURRIED_BACKOFF_MS;
      const hurries = performance.now() < this.hurryUntil && !streams.awaits(error);
      await streams.pause(error, hurries ? hurriedMs : Infinity);
      if (this.assignments.size > 0) stopError = error;
    }
    return stopError;
  }

  private reportStop(error: TidemillError): void {
    const { connection } = this.context;
    if (this.assignments.values().some((assignment) => !assignment.isCommitted)) {
      connection.warn(`handled records may be delivered again, because their commit failed: ${error.message}`);
      throw error;
    }
    if (!error.retryable) throw error;
    if (!isRenewal(error)) connection.warn(`cannot leave the group, but all progress is committed: ${error.message}`);
  }

  private onStop(): void {
    this.leaveTimer = setTimeout(() => {
      // The end of that handler's turn starts this timer again.
      if ([...this.running].some((assignment) => !assignment.awaitsCommit)) return;
      const message = `the broker did not confirm the last commit within ${LEAVE_MS / 1000} seconds`;
      this.stream?.cancel(new TidemillError("DEADLINE_EXCEEDED", message, { retryable: true }));
      this.finished.abort();
    }, LEAVE_MS).unref();
    this.wake();
    this.checkStop();
  }

  private checkStop(): void {
    if (!this.context.stopping.aborted) return;
    if (!this.mustResume()) this.finished.abort();
    this.changed.notify();
  }

  private mustResume(): boolean {
    return this.assignments.values().some((each) => this.running.has(each) || !each.isCommitted);
  }

  private wake(): void {
    for (const assignment of this.running) assignment.wake();
    this.scheduler.dispatchSoon();
  }

  private open(): ConsumeStream {
    const { connection, request, settings, handler } = this.context;
    for (const id of [...this.assignments.keys()].slice(MAX_RESUMED)) this.lose(id);
    const assignments = [...this.assignments.values()].map((assignment) => assignment.toResumed());
    const resumption = { token: this.token, stream: ++this.streamNumber, assignments };
    const { deadLetterTopic, maxAttempts } = settings;
    const giveUpAfterMs = BigInt(settings.giveUpAfterMs ?? 0);
    this.confirmed = false;
    this.confirmation.reset();
    const stream: ConsumeStream = new ConsumeStream(
      connection,
      { consume: request, resumption, deadLetterTopic, giveUpAfterMs, maxAttempts, transform: handler.transforms },
      (response, isFirst) => this.accept(stream, response, isFirst),
      () => this.onEnd(),
    );
    stream.onDrain = () => this.wake();
    return (this.stream = stream);
  }

  private accept(stream: ConsumeStream, response: ConsumeStreamResponse, isFirst: boolean): void {
    const { assignments, context } = this;
    const { deliveries, resumeToken, released, committedOutputs } = response;
    const missing = isFirst && this.missingAbility(response);
    if (missing) {
      stream.cancel(unsupported(`the broker cannot ${missing}`));
      return;
    }
    context.connection.counters.published += Number(committedOutputs);
    context.connection.counters.deadLetters += Number(response.committedDeadLetters);
    if (isFirst) for (const assignment of assignments.values()) assignment.resume(stream);
    for (const assignment of response.assigned) this.assign(stream, assignment);
    for (const delivery of deliveries) assignments.get(delivery.assignment)?.deliver(delivery);
    for (const { assignment, offset } of response.committed) assignments.get(assignment)?.confirm(offset);
    for (const id of response.revoked) assignments.get(id)?.revoke();
    for (const id of response.lost) this.lose(id, response.lossReasons.find((each) => each.assignment === id)?.reason);
    context.notices.addFailures(response.failures);
    if (context.notices.hasFailures) this.scheduler.add(this.reporting);
    if (resumeToken.length > 0) this.token = Buffer.from(resumeToken);
    if (response.confirmed) {
      this.confirmed = true;
      this.confirmation.confirm();
    }
    for (const id of released) assignments.delete(id);
    // A transformation whose output topic is missing gets deliveries on every stream.
    const works = context.handler.transforms ? committedOutputs > 0n : response.confirmed || deliveries.length > 0;
    if (works) this.streams.backoff.reset();
    this.checkStop();
  }

  /** Returns what the consumer needs and the first response does not confirm. */
  private missingAbility({ resumable, givesUp, supportsModes }: ConsumeStreamResponse): string | undefined {
    const { handler, settings, options } = this.context;
    if (handler.transforms && !supportsModes) return "transform records";
    if (!resumable) return "resume consumers";
    if (settings.deadLetterTopic !== undefined && !givesUp) return "give records up by time";
    if (options.onAssigned && !supportsModes) return "start a partition at a chosen offset";
    return undefined;
  }

  private assign(stream: ConsumeStream, assigned: PartitionAssignment): void {
    const { context } = this;
    try {
      // A pattern that could not be checked at the start can match the dead-letter topic.
      context.policy.checkTopic(assigned.topic);
    } catch (error) {
      if (!context.failure) context.fail(error);
    }
    if (assigned.recreated) context.notices.recreated(assigned.topic);
    const assignment = new Assignment(context, this, stream, assigned);
    this.assignments.set(assigned.id, assignment);
    assignment.start();
  }

  private lose(id: bigint, reason?: string): void {
    const assignment = this.assignments.get(id);
    if (!assignment) return;
    this.assignments.delete(id);
    assignment.end();
    const { key } = assignment;
    this.context.connection.warn(
      reason
        ? `${key} restarts at its last commit: ${reason}`
        : `lost ${key}, so its uncommitted records will be delivered again`,
    );
  }

  private endAll(): void {
    for (const assignment of this.assignments.values()) assignment.end();
  }

  private onEnd(): void {
    this.confirmation.reset();
    for (const assignment of this.assignments.values()) assignment.suspend();
    this.scheduler.remove(this.reporting);
    this.changed.notify();
  }
}
