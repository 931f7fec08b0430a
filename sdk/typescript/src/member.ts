import { Assignment } from "./assignment.js";
import { ConsumeStream } from "./consume-stream.js";
import type { ConsumerContext } from "./consumer-context.js";
import { streamEnded, type TidemillError } from "./errors.js";
import type { ConsumeStreamResponse, PartitionAssignment } from "./gen/tidemill/v1/messages.js";
import { isRenewal } from "./reopener.js";
import type { Task } from "./scheduler.js";
import { Condition, onAbort } from "./waiting.js";

/** A consumer's membership in its group, for the life of one ConsumeStream. */
export class Member {
  private readonly stream: ConsumeStream;
  private readonly assignments = new Map<bigint, Assignment>();
  private readonly changed = new Condition();
  /** Whether a partition was released with progress that the broker had not confirmed. */
  private releasedUncommitted = false;
  /** Callbacks take a handler's place, so that they overlap with handlers only if those may overlap too. */
  private readonly reporting: Task = {
    key: "failures",
    run: async () => {
      const { notices, stopping } = this.context;
      if (!stopping.aborted) await notices.reportFailures().catch((error: unknown) => this.context.fail(error));
    },
  };

  constructor(private readonly context: ConsumerContext) {
    this.stream = new ConsumeStream(
      context.connection,
      { consume: context.request },
      (response) => this.accept(response),
      () => this.onEnd(),
    );
  }

  /** Returns why the stream broke, or undefined after a stop. It throws if a stop could not commit. */
  async run(): Promise<TidemillError | undefined> {
    const { stream, changed } = this;
    const { stopping, pauses } = this.context;
    const subscriptions = [
      onAbort(stopping, () => changed.notify()),
      pauses.watch(() => this.assignments.forEach((assignment) => assignment.checkPause())),
    ];
    try {
      await changed.until(() => stream.ended || stopping.aborted);
      if (!stopping.aborted) return stream.error ?? streamEnded();
      await this.leave();
      return undefined;
    } finally {
      for (const forget of subscriptions) forget();
      stream.cancel();
    }
  }

  private async leave(): Promise<void> {
    const { stream } = this;
    const { scheduler, connection } = this.context;
    // Without a response there is nothing to commit, and the broker may be unreachable.
    if (!stream.accepted) return;
    await scheduler.idle();
    stream.close();
    await this.changed.until(() => stream.ended);
    const { error } = stream;
    if (!error || connection.abandoned.aborted) return;
    const uncommitted = [...this.assignments.values()].some((assignment) => !assignment.isCommitted);
    // The broker renews a stream only after it has committed the released partitions.
    if (uncommitted || (this.releasedUncommitted && !isRenewal(error))) {
      connection.warn(`handled records may be delivered again, because their commit failed: ${error.message}`);
      throw error;
    }
    if (!error.retryable) throw error;
    if (!isRenewal(error)) connection.warn(`cannot leave the group, but all progress is committed: ${error.message}`);
  }

  private accept({ assigned, deliveries, committed, revoked, lost, failures }: ConsumeStreamResponse): void {
    const { assignments, context } = this;
    for (const assignment of assigned) this.assign(assignment);
    for (const delivery of deliveries) assignments.get(delivery.assignment)?.deliver(delivery);
    if (deliveries.length > 0) context.streams.backoff.reset();
    for (const { assignment, offset } of committed) assignments.get(assignment)?.confirm(offset);
    for (const id of revoked) assignments.get(id)?.revoke();
    for (const id of lost) {
      const assignment = assignments.get(id);
      if (!assignment) continue;
      assignments.delete(id);
      assignment.end();
      context.connection.warn(`lost ${assignment.key}, so its uncommitted records will be delivered again`);
    }
    context.notices.addFailures(failures);
    if (context.notices.hasFailures) context.scheduler.add(this.reporting);
  }

  private assign(assigned: PartitionAssignment): void {
    const { context } = this;
    try {
      // A pattern that could not be checked at the start can match the dead-letter topic.
      context.policy.checkTopic(assigned.topic);
    } catch (error) {
      if (!context.failure) context.fail(error);
    }
    if (assigned.recreated) context.notices.recreated(assigned.topic);
    const assignment: Assignment = new Assignment(context, this.stream, assigned, () => {
      this.releasedUncommitted ||= !assignment.isCommitted;
      this.assignments.delete(assigned.id);
    });
    this.assignments.set(assigned.id, assignment);
    assignment.checkPause();
  }

  private onEnd(): void {
    for (const assignment of this.assignments.values()) assignment.end();
    this.context.scheduler.remove(this.reporting);
    this.changed.notify();
  }
}
