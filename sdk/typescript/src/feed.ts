import type { ClientReadableStream } from "@grpc/grpc-js";
import type { Connection } from "./connection.js";
import { streamEnded, type TidemillError } from "./errors.js";
import { Retry, type FailurePolicy } from "./failures.js";
import type { ConsumeRequest, ConsumeResponse } from "./gen/tidemill/v1/messages.js";
import type { Notices } from "./notices.js";
import { positionOf, type ConsumedRecord, type Place } from "./records.js";
import { Condition, onAbort, type Backoff } from "./waiting.js";

/** One Consume stream, which is read while the handler runs. With a group, the broker's window bounds what it holds. */
export class Feed {
  /** Why the stream broke, if it did. */
  error: TidemillError | undefined;
  private readonly responses: ConsumeResponse[] = [];
  private current: ConsumeResponse | undefined;
  private readonly changed = new Condition();
  private readonly ending = new AbortController();
  private readonly stream: ClientReadableStream<ConsumeResponse>;
  private readonly subscriptions: (() => void)[];

  constructor(
    private readonly connection: Connection,
    request: ConsumeRequest,
    private readonly notices: Notices,
    stop: AbortSignal,
  ) {
    const broke = (error: unknown): void => {
      if (!this.ended.aborted) this.error = connection.convert(error);
      this.end();
    };
    this.stream = connection.messages.consume(request);
    this.stream.on("error", broke);
    this.stream.on("end", () => broke(streamEnded()));
    this.stream.on("data", (response: ConsumeResponse) => {
      // The window does not bound responses that only report failures, so keep just the newest. The broker repeats them.
      const last = this.responses.at(-1);
      if (last && last.records.length + last.gaps.length + last.revoked.length + last.recreatedTopics.length === 0) {
        this.responses.pop();
      }
      this.responses.push(response);
      // Without a group there is no window, so only flow control holds the broker back.
      if (!request.group) this.stream.pause();
      this.changed.notify();
    });
    this.subscriptions = [onAbort(stop, () => this.end()), onAbort(connection.abandoned, () => this.stream.cancel())];
  }

  /** Aborted when no more records of this stream may be handled. */
  get ended(): AbortSignal {
    return this.ending.signal;
  }

  /** Stops the handling of records. The stream stays open, so that a commit still succeeds. */
  end(): void {
    this.ending.abort();
    this.changed.notify();
  }

  close(): void {
    this.end();
    for (const forget of this.subscriptions) forget();
    this.stream.cancel();
  }

  /** Returns the next response after reporting its gaps and failures, or undefined at the end. */
  async next(): Promise<ConsumeResponse | undefined> {
    await this.changed.until(() => this.ended.aborted || this.responses.length > 0);
    this.current = this.ended.aborted ? undefined : this.responses.shift();
    if (this.responses.length === 0) this.stream.resume();
    if (this.current) await this.report(this.current);
    return this.current;
  }

  /** Calls the handler until it succeeds, or the record is skipped or a dead letter. Returns false if the feed ends first. */
  async handle(
    record: ConsumedRecord,
    handler: (record: ConsumedRecord) => unknown,
    policy: FailurePolicy,
    beforeRetry: (backoff: Backoff, place: Place) => Promise<void> = (backoff) => this.backOff(backoff),
  ): Promise<boolean> {
    const position = positionOf(record);
    for (let retry: Retry | undefined; !this.ended.aborted;) {
      if (!retry?.deadLetter) {
        try {
          await handler(record);
          this.connection.counters.handled++;
          return true;
        } catch (error) {
          if (this.connection.abandoned.aborted) return false;
          if (await policy.recordFailed(error, record, (retry ??= new Retry(position)))) return true;
        }
      }
      if (retry.deadLetter && !(await policy.writeDeadLetter(retry.deadLetter, position, record))) return true;
      await beforeRetry(retry.backoff, position);
    }
    return false;
  }

  async backOff(backoff: Backoff): Promise<void> {
    await backoff.wait(0, this.ended);
    // A record that keeps failing must not hold up the group's rebalance.
    if (this.hasRevocation()) this.end();
  }

  /** Waits while the condition holds, which is checked at each {@link wake}. A revocation ends the feed instead. */
  async waitWhile(holds: () => boolean): Promise<void> {
    await this.changed.until(() => !holds() || this.ended.aborted || this.hasRevocation());
    if (holds()) this.end();
  }

  wake(): void {
    this.changed.notify();
  }

  private hasRevocation(): boolean {
    return [this.current, ...this.responses].some((response) => response?.revoked.length);
  }

  private async report({ gaps, failures, recreatedTopics }: ConsumeResponse): Promise<void> {
    const { notices } = this;
    for (const topic of recreatedTopics) notices.recreated(topic);
    for (const each of gaps) if (each.gap) await notices.gap(each, each.gap);
    notices.addFailures(failures);
    await notices.reportFailures();
  }
}
