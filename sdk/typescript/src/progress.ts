import type { Backlog } from "./backlog.js";
import type { ConsumeStream } from "./consume-stream.js";
import { FailedRecord, PartitionAction } from "./gen/tidemill/v1/messages.js";
import type { PartitionAssignment, PartitionUpdate } from "./gen/tidemill/v1/messages.js";
import { OutputBuffer, type Staged } from "./outputs.js";
import { errorText } from "./text.js";

/** What the broker has not been told yet about one assignment. */
export class Progress {
  isChanged = false;
  readonly outputs = new OutputBuffer();
  /** The start that the program has chosen, until it is sent. */
  seek: bigint | undefined;
  private start: bigint;
  private failures = 0;
  private error = "";
  private failing = false;
  private failedRecord: FailedRecord | undefined;

  /** @param stream - While it has ended, the reports wait for the one that replaces it. */
  constructor(
    public stream: ConsumeStream,
    private readonly assignment: PartitionAssignment,
    private readonly backlog: Backlog,
  ) {
    this.start = assignment.offset;
  }

  /** Keeps the outputs of the first record. The backlog must pass that record before anything else runs. */
  keep(staged: Staged, source: bigint): void {
    if (this.outputs.isFull(staged)) this.send();
    this.outputs.keep(staged, source);
  }

  /** Drops what a resumption covers. If that was not committed, the broker assigns the partition again. */
  dropOutputs(): void {
    this.outputs.take();
    this.backlog.letters.length = 0;
  }

  /** Reports that the backlog starts at another offset. */
  startAt(offset: bigint): void {
    this.start = this.seek = offset;
    this.send();
  }

  /** Reports that the backlog's offset has moved. */
  advanced(): void {
    this.failing = false;
    this.sendLater();
  }

  /** @param failing - Whether the failure was at the first unprocessed record. */
  failed(error: unknown, failing: boolean): void {
    this.failures++;
    [this.error, this.failing] = [errorText(error), failing];
    this.sendLater();
  }

  /** Reports a failed call for one record, from which the broker decides when to give the record up. */
  failedAt(position: bigint): void {
    const earlier = this.failedRecord?.offset === position ? this.failedRecord.calls : 0;
    this.failedRecord = FailedRecord.create({ offset: position, calls: earlier + 1 });
    this.sendLater();
  }

  send(action?: PartitionAction, commitNow = false): void {
    if (!this.stream.ended) this.stream.send(this.takeUpdate(action), commitNow);
  }

  takeUpdate(action = PartitionAction.PARTITION_ACTION_UNSPECIFIED): PartitionUpdate {
    const { failures, error, failing, assignment, failedRecord: failed, seek } = this;
    const { offset } = this.backlog;
    [this.isChanged, this.failures, this.error, this.failing] = [false, 0, "", false];
    this.failedRecord = this.seek = undefined;
    // The broker refuses an offset that no delivery has reached.
    const processed = offset > this.start ? offset : undefined;
    const [outputs, deadLetters] = [this.outputs.take(), this.backlog.letters.splice(0)];
    const report = { failures, error, failing, failed, succeeded: false };
    return { assignment: assignment.id, processed, outputs, deadLetters, seek, action, ...report };
  }

  private sendLater(): void {
    if (this.isChanged) return;
    this.isChanged = true;
    this.stream.sendLater(this);
  }
}
