import { invalid, nonEmpty, TidemillError } from "./errors.js";
import type { Header } from "./gen/tidemill/v1/common.js";
import type { OutputList, PartitionUpdate } from "./gen/tidemill/v1/messages.js";
import { checkOptions, type OptionNames } from "./options.js";
import { joinRecords, RecordEncoder, type EncodedRecord } from "./record-encoder.js";
import { checkRecord, MAX_LIST_RECORDS, VALUE_FIELDS, type Tracer } from "./records.js";
import type { OutputRecord } from "./transformation.js";

/** The limit for the outputs of one input, which leaves room for the rest of a request. */
const MAX_OUTPUT_BYTES = 15 << 20;
/**
 * An update or request has about this weight at most, unless the outputs of one input have more. By default, nginx cuts
 * a stream after 1 MiB of requests, and each stream must get some of them through.
 */
export const MAX_OUTPUT_WEIGHT = 250 << 10;
/** What a record weighs besides its bytes, so that a limit for the weight is also one for their number. */
const RECORD_WEIGHT = 64;
const LETTER_WEIGHT = 1024;

const OUTPUT_FIELDS: OptionNames<OutputRecord> = { ...VALUE_FIELDS, topic: true };

/** The encoded outputs of one call. */
export interface Staged {
  outputs: { topic: string; record: EncodedRecord }[];
  weight: number;
}

/** The outputs of the inputs that an assignment has processed since its last update. */
export class OutputBuffer {
  private readonly encoder = new RecordEncoder();
  private readonly lists = new Map<string, { records: EncodedRecord[]; sources: bigint[] }>();
  private weight = 0;

  /** Encodes what a transformation has returned, and keeps nothing. It throws if any output is invalid. */
  stage(returned: unknown, tracer: Tracer, inherited: readonly Header[]): Staged {
    if (!Array.isArray(returned)) throw invalid("invalid result of the transformation: return an array of outputs");
    if (returned.length > MAX_LIST_RECORDS) throw tooLarge();
    const outputs: Staged["outputs"] = [];
    let bytes = 0;
    for (const output of returned as OutputRecord[]) {
      checkOptions("an output", output, OUTPUT_FIELDS);
      const topic = nonEmpty("topic", output.topic);
      const record = this.encoder.encode(checkRecord(output.value, output, tracer, inherited));
      if ((bytes += record.end - record.start) > MAX_OUTPUT_BYTES) throw tooLarge();
      outputs.push({ topic, record });
    }
    return { outputs, weight: bytes + outputs.length * RECORD_WEIGHT };
  }

  /** Returns whether the staged outputs belong in a further update. */
  isFull(staged: Staged): boolean {
    return this.weight > 0 && this.weight + staged.weight > MAX_OUTPUT_WEIGHT;
  }

  keep({ outputs, weight }: Staged, source: bigint): void {
    for (const { topic, record } of outputs) {
      let list = this.lists.get(topic);
      if (!list) this.lists.set(topic, (list = { records: [], sources: [] }));
      list.records.push(record);
      list.sources.push(source);
    }
    this.weight += weight;
  }

  take(): OutputList[] {
    const lists = [...this.lists].map(([topic, { records, sources }]) => ({
      topic,
      records: joinRecords(records),
      sources,
    }));
    this.lists.clear();
    this.encoder.release();
    this.weight = 0;
    return lists;
  }
}

export function weightOf({ outputs, deadLetters, error }: PartitionUpdate): number {
  return outputs.reduce(
    (sum, { records, sources }) => sum + records.length + sources.length * RECORD_WEIGHT,
    deadLetters.length * LETTER_WEIGHT + Buffer.byteLength(error) + RECORD_WEIGHT,
  );
}

function tooLarge(): TidemillError {
  return new TidemillError("MESSAGE_TOO_LARGE", "the outputs of a record exceed 15 MiB or 100,000 records");
}
