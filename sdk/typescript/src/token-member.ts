import type { Limits } from "./connection.js";
import type { ConsumerContext } from "./consumer-context.js";
import { describe, TidemillError } from "./errors.js";
import { Retry } from "./failures.js";
import { Feed } from "./feed.js";
import { MessagesService } from "./gen/tidemill/v1/messages.js";
import type { CommitResponse, ConsumeResponse, PartitionOffset } from "./gen/tidemill/v1/messages.js";
import { copyRecord, describePlace, positionOf, traced, type ConsumedRecord, type Place } from "./records.js";
import { isRenewal } from "./reopener.js";
import { isAborted, type Backoff } from "./waiting.js";

const PROGRESS_INTERVAL_MS = 1000;
/** How long the last commit of a stream is retried. */
const LAST_COMMIT_MS = 15_000;

/** A consumer's membership on a broker before 0.5.0, for the life of one Consume stream. It commits tokens. */
export class TokenMember {
  private readonly feed: Feed;
  /** The response with uncommitted progress, and the number of its records that are handled. */
  private uncommitted: { response: ConsumeResponse; handled: number } | undefined;
  private commitDue = 0;

  constructor(private readonly context: ConsumerContext) {
    const { connection, request, settings, notices, stopping } = context;
    if (settings.concurrency > 1)
      context.connection.warnOnce("concurrency is ignored: it needs brokers of version 0.5.0 or later");
    this.feed = new Feed(connection, { ...request, maxRecords: settings.atMostOnce ? 1 : 0 }, notices, stopping);
  }

  /** Returns why the stream broke, if it did. */
  async run(): Promise<TidemillError | undefined> {
    const { feed } = this;
    const { connection, settings, streams, pauses, stopping } = this.context;
    const forget = pauses.watch(() => feed.wake());
    let commitError: unknown;
    try {
      for (let response; (response = await feed.next());) {
        await (settings.atMostOnce ? this.processAtMostOnce(response) : this.process(response));
        streams.backoff.reset();
      }
    } finally {
      forget();
      await this.commit({ deadline: performance.now() + LAST_COMMIT_MS }).catch((error: unknown) => {
        commitError = error;
        connection.warn(`handled records will be delivered again, because their commit failed: ${describe(error)}`);
      });
      feed.close();
    }
    if (commitError && isAborted(stopping)) throw TidemillError.from(commitError);
    return feed.error;
  }

  /** Handles and commits a response. If the feed ends first, the last commit is left to the caller. */
  private async process(response: ConsumeResponse): Promise<void> {
    const { policy, connection } = this.context;
    const records = response.records.map(traced);
    this.commitDue = performance.now() + PROGRESS_INTERVAL_MS;
    let [handled, singlyUntil] = [0, 0];
    for (let first; (first = records[handled]);) {
      policy.checkTopic(first.topic);
      if (this.context.isPaused(first)) await this.waitWhilePaused(first);
      if (this.feed.ended.aborted) return;
      const count = handled < singlyUntil ? 1 : this.listLength(records, handled);
      if (count === 1) {
        if (!(await this.feed.handle(first, this.callOne, policy, this.beforeRetry))) return;
      } else {
        const position = positionOf(first);
        try {
          await this.call(records.slice(handled, handled + count));
          connection.counters.handled += count;
        } catch (error) {
          if (!connection.abandoned.aborted) policy.listFailed(error, position, count);
          singlyUntil = handled + count;
          continue;
        }
      }
      this.uncommitted = { response, handled: (handled += count) };
      if (performance.now() >= this.commitDue) await this.commitWhileOpen();
    }
    if (handled === 0 && response.token.length > 0) this.uncommitted = { response, handled };
    await this.commitWhileOpen();
  }

  /** Commits a response, which has at most one record, and then calls the handler. */
  private async processAtMostOnce(response: ConsumeResponse): Promise<void> {
    const { connection, policy } = this.context;
    const { ended } = this.feed;
    const { token } = response;
    for (const record of response.records) if (this.context.isPaused(record)) await this.waitWhilePaused(record);
    if (ended.aborted || token.length === 0) return;
    let result: CommitResponse;
    try {
      // The end of the feed lets the running attempt finish, so that a stop does not lose the record.
      result = await connection.repeat(() => connection.call(MessagesService.commit, { token }), { signal: ended });
    } catch (error) {
      if (isAborted(ended)) return;
      throw error;
    }
    this.checkRefusals(result);
    for (const record of response.records.map(traced)) {
      if (result.refused.some((place) => isSamePlace(place, record))) continue;
      const retry = new Retry(positionOf(record));
      try {
        await this.call([record]);
        connection.counters.handled++;
      } catch (error) {
        if (!connection.abandoned.aborted) await policy.recordFailed(error, record, retry);
      }
    }
  }

  /** Returns how many records from this index on form one list. */
  private listLength(records: ConsumedRecord[], start: number): number {
    let count = 1;
    while (count < this.context.settings.batchSize && isSamePlace(records[start], records[start + count])) count++;
    return count;
  }

  private call(records: ConsumedRecord[]): unknown {
    const { handler, settings } = this.context;
    // The library writes dead letters from its own records, so the handler must not be able to change those.
    const own = settings.deadLetterTopic === undefined ? records : records.map(copyRecord);
    const { each, list } = handler;
    return list ? list(own) : own[0] && each(own[0]);
  }

  private readonly callOne = (record: ConsumedRecord): unknown => this.call([record]);

  private readonly beforeRetry = async (backoff: Backoff, place: Place): Promise<void> => {
    if (performance.now() >= this.commitDue) await this.commitWhileOpen();
    await this.feed.backOff(backoff);
    if (this.context.isPaused(place)) await this.waitWhilePaused(place);
  };

  private async waitWhilePaused(place: Place): Promise<void> {
    this.context.connection.warnOnce("a paused partition holds up all others on a broker before version 0.5.0");
    await this.commitWhileOpen();
    await this.feed.waitWhile(() => this.context.isPaused(place));
  }

  private async commit(limits: Limits): Promise<void> {
    if (!this.uncommitted) return;
    const { connection } = this.context;
    const { token, records } = this.uncommitted.response;
    const pending = firstOffsets(records.slice(this.uncommitted.handled));
    const result = await (pending.length > 0
      ? connection.retry(MessagesService.commitProgress, { token, pending }, limits)
      : connection.retry(MessagesService.commit, { token }, limits));
    this.uncommitted = undefined;
    this.checkRefusals(result);
  }

  private checkRefusals({ refused: [refused] }: CommitResponse): void {
    if (!refused) return;
    this.context.connection.warn(
      `the commit of ${describePlace(refused)} was refused: ${refused.error?.message ?? ""}`,
    );
    this.feed.end();
  }

  private async commitWhileOpen(): Promise<void> {
    const signal = this.feed.ended;
    if (signal.aborted) return;
    try {
      await this.commit({ signal });
    } catch (error) {
      if (!isAborted(signal)) throw error;
      // The broker renews a stream once it has stored the last commit, whose response can arrive later.
      if (isRenewal(this.feed.error)) this.uncommitted = undefined;
    }
    this.commitDue = performance.now() + PROGRESS_INTERVAL_MS;
  }
}

function isSamePlace(a: Place | undefined, b: Place | undefined): boolean {
  return a?.partition === b?.partition && a?.topic === b?.topic;
}

/** Returns the first offset of each partition among the records. */
function firstOffsets(records: readonly PartitionOffset[]): PartitionOffset[] {
  const first = new Map<string, PartitionOffset>();
  for (const record of records) {
    const place = describePlace(record);
    if (!first.has(place)) first.set(place, positionOf(record));
  }
  return [...first.values()];
}
