import type { ClientDuplexStream } from "@grpc/grpc-js";
import { BATCH_CODECS } from "./batch-reader.js";
import type { Connection } from "./connection.js";
import { TidemillError } from "./errors.js";
import { ConsumeStreamStart } from "./gen/tidemill/v1/messages.js";
import type { ConsumeStreamRequest, ConsumeStreamResponse, PartitionUpdate } from "./gen/tidemill/v1/messages.js";
import { MAX_OUTPUT_WEIGHT, weightOf } from "./outputs.js";
import type { Progress } from "./progress.js";
import { onAbort } from "./waiting.js";

/** Progress must be reported within 100 ms, and timers can be late. */
const REPORT_DELAY_MS = 50;
/** This keeps a request small even if every update has an error's text. */
const MAX_UPDATES = 1000;
/** No call starts while this much waits for the transport. The broker's window bounds only the inputs. */
const MAX_UNSENT_WEIGHT = 16 << 20;

/** One ConsumeStream call. It collects the updates of all assignments into few requests. */
export class ConsumeStream {
  /** Whether the broker has responded. */
  accepted = false;
  /** Whether this side is closed. */
  isClosed = false;
  ended = false;
  /** Why the stream ended, unless that was OK. */
  error: TidemillError | undefined;
  /** Called when `isCongested` may have become false. */
  onDrain: (() => void) | undefined;
  /** Of the outputs that the transport has not taken yet. */
  private unsentWeight = 0;
  private readonly call: ClientDuplexStream<ConsumeStreamRequest, ConsumeStreamResponse>;
  private readonly updates: PartitionUpdate[] = [];
  private readonly changed = new Set<Progress>();
  private commitNow = false;
  private soon: NodeJS.Immediate | undefined;
  private later: NodeJS.Timeout | undefined;
  private readonly forgetClose: (() => void) | undefined;

  constructor(
    connection: Connection,
    start: Partial<ConsumeStreamStart>,
    onResponse: (response: ConsumeStreamResponse, isFirst: boolean) => void,
    private readonly onEnd: () => void,
  ) {
    this.call = connection.messages.consumeStream();
    this.call.on("error", (error) => this.end(connection.convert(error)));
    this.call.on("end", () => this.end(undefined));
    this.call.on("data", (response: ConsumeStreamResponse) => {
      if (this.ended) return;
      const isFirst = !this.accepted;
      this.accepted = true;
      onResponse(response, isFirst);
    });
    const first = ConsumeStreamStart.create({ ...start, batchCodecs: BATCH_CODECS });
    this.call.write({ start: first, updates: [], commitNow: false });
    this.forgetClose = onAbort(connection.abandoned, () => this.cancel());
  }

  get isCongested(): boolean {
    return !this.ended && this.unsentWeight >= MAX_UNSENT_WEIGHT;
  }

  /** Sends an update once the event loop gets its turn. */
  send(update: PartitionUpdate, commitNow: boolean): void {
    if (!this.isWritable) return;
    this.add(update);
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
    this.isClosed = true;
  }

  /** Ends the stream without sending anything more. */
  cancel(reason = new TidemillError("CANCELLED", "the stream was cancelled")): void {
    this.end(reason);
  }

  private get isWritable(): boolean {
    return !this.ended && !this.isClosed;
  }

  private add(update: PartitionUpdate): void {
    this.updates.push(update);
    this.unsentWeight += weightOf(update);
  }

  private collect(): void {
    for (const progress of this.changed) if (progress.isChanged) this.add(progress.takeUpdate());
    this.changed.clear();
  }

  private flush(): void {
    this.clearTimers();
    this.collect();
    const { updates } = this;
    while (updates.length > 0) {
      let [count, weight] = [0, 0];
      for (const update of updates) {
        if (count === MAX_UPDATES || (count > 0 && weight + weightOf(update) > MAX_OUTPUT_WEIGHT)) break;
        count++;
        weight += weightOf(update);
      }
      const next = updates.splice(0, count);
      this.call.write({ updates: next, commitNow: this.commitNow && updates.length === 0 }, () => {
        const wasCongested = this.isCongested;
        this.unsentWeight -= weight;
        if (wasCongested) this.onDrain?.();
      });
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
    this.forgetClose?.();
    this.call.cancel();
    this.onEnd();
  }
}
