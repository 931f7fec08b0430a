import type { ClientDuplexStream } from "@grpc/grpc-js";
import type { Backlog } from "./backlog.js";
import { BATCH_CODECS } from "./batch-reader.js";
import type { Connection } from "./connection.js";
import { TidemillError } from "./errors.js";
import { ConsumeStreamStart, PartitionAction } from "./gen/tidemill/v1/messages.js";
import type { ConsumeStreamRequest, ConsumeStreamResponse } from "./gen/tidemill/v1/messages.js";
import type { PartitionAssignment, PartitionUpdate } from "./gen/tidemill/v1/messages.js";
import { errorText } from "./text.js";
import { onAbort } from "./waiting.js";

/** Progress must be reported within 100 ms, and timers can be late. */
const REPORT_DELAY_MS = 50;
/** This keeps a request small even if every update has an error's text. */
const MAX_UPDATES = 1000;
const CLOSE_MS = 15_000;

/** One ConsumeStream call. It collects the updates of all assignments into few requests. */
export class ConsumeStream {
  /** Whether the broker has responded. */
  accepted = false;
  ended = false;
  /** Why the stream ended, unless that was OK. */
  error: TidemillError | undefined;
  private readonly call: ClientDuplexStream<ConsumeStreamRequest, ConsumeStreamResponse>;
  private readonly updates: PartitionUpdate[] = [];
  private readonly changed = new Set<Progress>();
  private commitNow = false;
  private soon: NodeJS.Immediate | undefined;
  private later: NodeJS.Timeout | undefined;
  private closeTimer: NodeJS.Timeout | undefined;
  private readonly forgetClose: (() => void) | undefined;

  constructor(
    connection: Connection,
    start: Partial<ConsumeStreamStart>,
    onResponse: (response: ConsumeStreamResponse) => void,
    private readonly onEnd: () => void,
  ) {
    this.call = connection.messages.consumeStream();
    this.call.on("error", (error) => this.end(connection.convert(error)));
    this.call.on("end", () => this.end(undefined));
    this.call.on("data", (response: ConsumeStreamResponse) => {
      if (this.ended) return;
      this.accepted = true;
      onResponse(response);
    });
    const first = ConsumeStreamStart.create({ ...start, batchCodecs: BATCH_CODECS });
    this.call.write({ start: first, updates: [], commitNow: false });
    this.forgetClose = onAbort(connection.abandoned, () => this.cancel());
  }

  /** Sends an update once the event loop gets its turn. */
  send(update: PartitionUpdate, commitNow: boolean): void {
    if (!this.isWritable) return;
    this.updates.push(update);
    this.commitNow ||= commitNow;
    this.soon ??= setImmediate(() => this.flush());
  }

  /** Sends the state of an assignment with the next request, or after a short delay. */
  sendLater(progress: Progress): void {
    if (!this.isWritable) return;
    this.changed.add(progress);
    this.later ??= setTimeout(() => this.flush(), REPORT_DELAY_MS);
  }

  /** Sends the last updates and closes this side, so that the broker commits them and ends the stream. */
  close(): void {
    if (!this.isWritable) return;
    this.flush();
    this.call.end();
    const message = `the broker did not confirm the last commit within ${CLOSE_MS / 1000} seconds`;
    const expire = (): void => this.end(new TidemillError("DEADLINE_EXCEEDED", message, { retryable: true }));
    this.closeTimer = setTimeout(expire, CLOSE_MS);
  }

  /** Ends the stream without sending anything more. */
  cancel(): void {
    this.end(new TidemillError("CANCELLED", "the stream was cancelled"));
  }

  private get isWritable(): boolean {
    return !this.ended && !this.closeTimer;
  }

  private flush(): void {
    this.clearTimers();
    const { updates } = this;
    for (const progress of this.changed) if (progress.isChanged) updates.push(progress.takeUpdate());
    this.changed.clear();
    while (updates.length > 0) {
      const next = updates.splice(0, MAX_UPDATES);
      this.call.write({ updates: next, commitNow: this.commitNow && updates.length === 0 });
    }
    this.commitNow = false;
  }

  private clearTimers(): void {
    clearImmediate(this.soon);
    clearTimeout(this.later);
    this.soon = this.later = undefined;
  }

  private end(error: TidemillError | undefined): void {
    if (this.ended) return;
    [this.ended, this.error] = [true, error];
    this.clearTimers();
    clearTimeout(this.closeTimer);
    this.forgetClose?.();
    this.call.cancel();
    this.onEnd();
  }
}

/** What the broker has not been told yet about one assignment. */
export class Progress {
  isChanged = false;
  private failures = 0;
  private error = "";
  private failing = false;

  constructor(
    private readonly stream: ConsumeStream,
    private readonly assignment: PartitionAssignment,
    private readonly backlog: Backlog,
  ) {}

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

  send(action?: PartitionAction, commitNow = false): void {
    this.stream.send(this.takeUpdate(action), commitNow);
  }

  takeUpdate(action = PartitionAction.PARTITION_ACTION_UNSPECIFIED): PartitionUpdate {
    const { failures, error, failing, assignment } = this;
    const { offset } = this.backlog;
    [this.isChanged, this.failures, this.error, this.failing] = [false, 0, "", false];
    // The broker refuses an offset that no delivery has reached.
    const processed = offset > assignment.offset ? offset : undefined;
    return { assignment: assignment.id, processed, failures, error, failing, action };
  }

  private sendLater(): void {
    if (this.isChanged) return;
    this.isChanged = true;
    this.stream.sendLater(this);
  }
}
