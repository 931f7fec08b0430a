import type { Connection, Limits } from "./connection.js";
import type { Publisher } from "./gen/tidemill/v1/common.js";
import * as messages from "./gen/tidemill/v1/messages.js";
import { QueuesService, type OutgoingMessage, type SendResult } from "./gen/tidemill/v1/queues.js";
import { joinRecords, RecordEncoder, type EncodedRecord } from "./record-encoder.js";
import { MAX_REQUEST_RECORDS, RECORD_OVERHEAD_BYTES, WIRE_OVERHEAD_BYTES } from "./records.js";
import type { Target, Written } from "./write-request.js";

/** Where a record is stored. The offset is -1 if a retry found the record written and its offset is no longer known. */
export type Published = Omit<messages.PublishResult, "error">;

/** Where a message is stored, and its id. */
export type Sent = Omit<SendResult, "error">;

export function queueTarget(connection: Connection, queue: string): Target<OutgoingMessage, Sent> {
  return {
    topic: "",
    queue,
    maxRecords: MAX_REQUEST_RECORDS,
    overheadBytes: RECORD_OVERHEAD_BYTES - WIRE_OVERHEAD_BYTES,
    write: (items, publisher, _, limits) =>
      connection.call(QueuesService.send, { queue, messages: items, publisher }, limits),
  };
}

/** Writes to a topic or one of its partitions. */
export class TopicTarget implements Target<EncodedRecord, Published> {
  readonly queue = "";
  readonly overheadBytes = RECORD_OVERHEAD_BYTES;
  readonly encoder = new RecordEncoder();
  readonly maxRecords = 32_768;

  constructor(
    private readonly connection: Connection,
    readonly topic: string,
    private readonly partition: number | undefined,
  ) {}

  async write(
    items: EncodedRecord[],
    publisher: Publisher,
    afterPrevious: boolean,
    limits: Limits,
  ): Promise<Written<Published>> {
    const { connection, topic, partition } = this;
    this.encoder.release();
    const request = { topic, records: joinRecords(items), publisher, partition, afterPrevious };
    const response = await connection.call(messages.MessagesService.publishBatch, request, limits);
    return { results: resultsOf(response, items.length), publisher: response.publisher };
  }
}

/** Returns the result of each record. A record that the runs do not cover gets none. */
function resultsOf({ partitions, runs }: messages.PublishBatchResponse, count: number): Written<Published>["results"] {
  /** The runs of each partition, with the next one last. */
  const remaining = new Map<number, messages.PublishedRun[]>();
  for (const run of runs.filter((each) => each.count > 0).reverse()) {
    if (!remaining.has(run.partition)) remaining.set(run.partition, []);
    remaining.get(run.partition)?.push(run);
  }
  const results: Written<Published>["results"] = [];
  for (let index = 0; index < count; index++) {
    const own = remaining.get((partitions.length > 0 ? partitions[index] : runs[0]?.partition) ?? -1);
    const run = own?.at(-1);
    results.push(run && { partition: run.partition, offset: run.baseOffset, error: run.error });
    if (run && --run.count === 0) own?.pop();
    else if (run && run.baseOffset >= 0n) run.baseOffset++;
  }
  return results;
}
