import type { Connection } from "./connection.js";
import { TidemillError, withFields } from "./errors.js";
import { MessagesService, type PublishRequest } from "./gen/tidemill/v1/messages.js";
import type { Published } from "./targets.js";
import type { Entry } from "./write-request.js";

/** One `Publish` request outside the lanes, which is atomic or has an idempotency key. */
export type DirectWrite = Entry<PublishRequest, Published[]>;

/** Settles the entry. It never repeats an atomic request that may have been written. */
export async function writeDirect(connection: Connection, entry: DirectWrite): Promise<void> {
  const { item: request, expires: deadline } = entry;
  const attempt = async (): Promise<void> => {
    if (!entry.isOpen) return;
    entry.state = "in flight";
    try {
      const { results } = await connection.call(MessagesService.publish, request, { deadline });
      if (results.length !== request.records.length) throw TidemillError.from("the response lacks a record's result");
      for (const { error } of results) if (error) throw TidemillError.from(error);
      entry.succeed(results.map(({ partition, offset }) => ({ partition, offset })));
    } catch (thrown) {
      const error = TidemillError.from(thrown);
      entry.noteFailure(error);
      throw request.atomic && entry.inDoubt ? withFields(error, { retryable: false }) : error;
    }
  };
  await connection.repeat(attempt, { deadline }).catch((error: unknown) => entry.fail(TidemillError.from(error)));
}
