import type { Connection, Limits } from "./connection.js";
import { describe, TidemillError } from "./errors.js";
import { Feed, toConsumeRequest, type ConsumeOptions, type Topics } from "./feed.js";
import { MessagesService, type ConsumeResponse, type PartitionOffset } from "./gen/tidemill/v1/messages.js";
import { traced, type ConsumedRecord } from "./records.js";
import { isRenewal, Reopener } from "./reopener.js";
import { isAborted } from "./waiting.js";

const PROGRESS_INTERVAL_MS = 1000;
/** How long the last commit of a stream is retried. */
const LAST_COMMIT_MS = 15_000;

/** Handles one record. It may return a promise, and fails by throwing or rejecting. */
export type RecordHandler = (record: ConsumedRecord) => unknown;

/** Handles and commits records, on one stream after another, until `stop` is aborted. */
export async function consume(
  connection: Connection,
  topics: Topics,
  options: ConsumeOptions,
  handler: RecordHandler,
  stop: AbortSignal,
): Promise<void> {
  const request = toConsumeRequest(topics, options);
  const streams = new Reopener(connection, options, stop);
  while (!stop.aborted) {
    const feed = new Feed(connection, request, options, stop);
    const progress = new Progress(connection, feed);
    let commitError: unknown;
    try {
      for (let response; (response = await feed.next());) {
        await progress.process(response, handler);
        streams.backoff.reset();
      }
    } finally {
      await progress.commit({ deadline: performance.now() + LAST_COMMIT_MS }).catch((error: unknown) => {
        commitError = error;
        connection.warn(`handled records will be delivered again, because their commit failed: ${describe(error)}`);
      });
      feed.close();
    }
    if (commitError && isAborted(stop)) throw TidemillError.from(commitError);
    if (feed.error && !streams.canRetry(feed.error)) throw feed.error;
    await streams.pause(feed.error);
  }
}

/** How far the responses of one stream are handled and committed. */
class Progress {
  /** The response with uncommitted progress, and the number of its records that are handled. */
  private uncommitted: { response: ConsumeResponse; handled: number } | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly feed: Feed,
  ) {}

  /** Handles and commits a response. If the feed ends first, the last commit is left to the caller. */
  async process(response: ConsumeResponse, handler: RecordHandler): Promise<void> {
    let due = performance.now() + PROGRESS_INTERVAL_MS;
    const commitIfDue = async (): Promise<void> => {
      if (performance.now() < due) return;
      await this.commitWhileOpen();
      due = performance.now() + PROGRESS_INTERVAL_MS;
    };
    let handled = 0;
    for (const record of response.records) {
      if (!(await this.feed.handle(traced(record), handler, commitIfDue))) return;
      this.uncommitted = { response, handled: ++handled };
      if (performance.now() >= due) await commitIfDue();
    }
    if (handled === 0 && response.token.length > 0) this.uncommitted = { response, handled };
    await this.commitWhileOpen();
  }

  async commit(limits: Limits): Promise<void> {
    if (!this.uncommitted) return;
    const { connection } = this;
    const { token, records } = this.uncommitted.response;
    const pending = firstOffsets(records.slice(this.uncommitted.handled));
    const { refused } = await (pending.length > 0
      ? connection.retry(MessagesService.commitProgress, { token, pending }, limits)
      : connection.retry(MessagesService.commit, { token }, limits));
    this.uncommitted = undefined;
    if (!refused[0]) return;
    const { topic, partition, error } = refused[0];
    connection.warn(`the commit of topic ${topic}, partition ${partition} was refused: ${error?.message ?? ""}`);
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
  }
}

/** Returns the first offset of each partition among the records. */
function firstOffsets(records: readonly PartitionOffset[]): PartitionOffset[] {
  const first = new Map<string, PartitionOffset>();
  for (const { topic, partition, offset } of records) {
    if (!first.has(`${partition}/${topic}`)) first.set(`${partition}/${topic}`, { topic, partition, offset });
  }
  return [...first.values()];
}
