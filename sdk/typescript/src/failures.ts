import type { Connection } from "./connection.js";
import type { ConsumerSettings, GroupOptions } from "./consume-options.js";
import { describe, invalid, isInstance, TidemillError } from "./errors.js";
import { MessagesService, type PartitionOffset } from "./gen/tidemill/v1/messages.js";
import type { GivenUpInput, PublishDeadLetterRequest } from "./gen/tidemill/v1/messages.js";
import { Reject } from "./lease.js";
import { describePlace, type DeliveredRecord } from "./records.js";
import { errorText } from "./text.js";
import { Backoff } from "./waiting.js";

/** What is remembered about a record whose handler has failed. It does not hold the record. */
export class Retry {
  attempts = 0;
  /** Set once the record is to become a dead letter. The handler is then not called again. */
  deadLetter: PublishDeadLetterRequest | undefined;
  readonly backoff = new Backoff();

  constructor(readonly position: PartitionOffset) {}
}

/** Decides what happens after a handler has failed, and writes dead letters. */
export class FailurePolicy {
  constructor(
    private readonly connection: Connection,
    private readonly options: GroupOptions,
    private readonly settings: ConsumerSettings,
  ) {}

  /** Throws if the consumer would read its own dead letters. */
  checkTopic(topic: string): void {
    if (topic === this.settings.deadLetterTopic)
      throw invalid(`invalid deadLetterTopic ${topic}: use a topic that the consumer does not read`);
  }

  /** The same for a pattern. The broker knows some syntax that JavaScript does not, so check the topics too. */
  checkPattern(pattern: string): void {
    const topic = this.settings.deadLetterTopic;
    if (topic === undefined || !pattern) return;
    let whole: RegExp;
    try {
      whole = new RegExp(`^(?:${pattern})$`, "u");
    } catch (error) {
      this.connection.warn(`cannot check that the pattern excludes the dead-letter topic ${topic}: ${describe(error)}`);
      return;
    }
    if (whole.test(topic)) this.checkTopic(topic);
  }

  /** Notes the failure for a list whose records are then passed singly. */
  listFailed(error: unknown, first: PartitionOffset, count: number): void {
    this.connection.counters.handlerFailures++;
    const list = `${count} records from ${describePosition(first)}`;
    this.connection.warn(`retrying each record alone: the handler failed for ${list}: ${describe(error)}`);
  }

  /**
   * Notes the failure for one record, and returns whether the record is skipped. Otherwise `retry` tells whether it is
   * to become a dead letter. It throws if the consumer is to stop.
   */
  async recordFailed(error: unknown, record: DeliveredRecord, retry: Retry): Promise<boolean> {
    const { onError, group } = this.options;
    const { deadLetterTopic, maxAttempts, atMostOnce } = this.settings;
    this.connection.counters.handlerFailures++;
    const attempts = ++retry.attempts;
    const action = await onError?.(error, record, attempts);
    if (action === "skip") return true;
    if (action === "stop") throw error;
    const rejected = isInstance(error, Reject);
    if (deadLetterTopic && (rejected || attempts >= (maxAttempts ?? Infinity)))
      retry.deadLetter = {
        group,
        record: retry.position,
        deadLetterTopic,
        attempts,
        rejected,
        error: errorText(error),
      };
    if (!onError && !retry.deadLetter) {
      const failure = `the handler failed at ${describePosition(retry.position)}: ${describe(error)}`;
      this.connection.warn(atMostOnce ? failure : `retrying: ${failure}`);
    }
    return false;
  }

  /** Notes a record that the broker has given up. A transformation's is counted when it is committed. */
  givenUp(position: PartitionOffset, isWritten: boolean): void {
    if (isWritten) this.connection.counters.deadLetters++;
    this.connection.warn(`the broker has made a dead letter of the record at ${describePosition(position)}`);
  }

  /** Returns the dead letter that a transformation commits together with its progress. */
  toLetter(
    { deadLetterTopic, attempts, rejected, error }: PublishDeadLetterRequest,
    position: PartitionOffset,
  ): GivenUpInput {
    this.connection.warn(
      `sending the record at ${describePosition(position)} to the dead-letter topic ${deadLetterTopic}: ${error}`,
    );
    return { offset: position.offset, attempts, rejected, error };
  }

  /** Makes one attempt to write a dead letter, and returns the error if that fails. */
  async writeDeadLetter(
    request: PublishDeadLetterRequest,
    position: PartitionOffset,
  ): Promise<TidemillError | undefined> {
    const { connection } = this;
    const [source, topic] = [`the record at ${describePosition(position)}`, request.deadLetterTopic];
    let gone: boolean;
    try {
      ({ gone } = await connection.call(MessagesService.publishDeadLetter, request));
    } catch (error) {
      connection.warn(`retrying: cannot write ${source} to the dead-letter topic ${topic}: ${describe(error)}`);
      return TidemillError.from(error);
    }
    if (gone) {
      connection.warn(`no dead letter was written, because retention or compaction has removed ${source}`);
    } else {
      connection.warn(`wrote ${source} to the dead-letter topic ${topic}: ${request.error}`);
      connection.counters.deadLetters++;
    }
    return undefined;
  }
}

function describePosition(position: PartitionOffset): string {
  return `${describePlace(position)}, offset ${position.offset}`;
}
