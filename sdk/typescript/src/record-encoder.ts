import type { Header } from "./gen/tidemill/v1/common.js";
import type { CheckedRecord, Data } from "./records.js";

const MAX_SLAB_BYTES = 64 << 10;
/** A larger record gets its own buffer, so that little of a slab stays unused. */
const MAX_SHARED_BYTES = 4 << 10;

/** The Protobuf tag of the records in a `RecordList`. */
const LIST_TAG = 0x0a;
const [KEY_TAG, VALUE_TAG, HEADER_TAG, TIMESTAMP_TAG] = [0x0a, 0x12, 0x1a, 0x20];

/** Where one encoded element of a `RecordList` is stored. */
export interface EncodedRecord {
  slab: Buffer;
  start: number;
  end: number;
}

/** Encodes records one after the other into shared buffers, which is also the copy that the client owes its caller. */
export class RecordEncoder {
  private slab = Buffer.alloc(0);
  private used = 0;

  encode({ key, value, headers, timestampMs }: CheckedRecord): EncodedRecord {
    const keyLength = lengthOf(key);
    const valueLength = lengthOf(value);
    let length = fieldSize(keyLength) + fieldSize(valueLength) + (timestampMs > 0 ? 1 + varintSize(timestampMs) : 0);
    for (const header of headers) length += fieldSize(headerLength(header));

    const record = this.reserve(fieldSize(length));
    const { slab } = record;
    let at = writeTagged(slab, record.start, LIST_TAG, length);
    at = writeData(slab, at, KEY_TAG, key, keyLength);
    at = writeData(slab, at, VALUE_TAG, value, valueLength);
    for (const header of headers) {
      at = writeTagged(slab, at, HEADER_TAG, headerLength(header));
      at = writeData(slab, at, KEY_TAG, header.key, lengthOf(header.key));
      at = writeData(slab, at, VALUE_TAG, header.value, lengthOf(header.value));
    }
    if (timestampMs > 0) writeTagged(slab, at, TIMESTAMP_TAG, timestampMs);
    return record;
  }

  /** Lets go of the current slab, so that an idle lane holds no memory. */
  release(): void {
    this.slab = Buffer.alloc(0);
    this.used = 0;
  }

  private reserve(size: number): EncodedRecord {
    if (size > MAX_SHARED_BYTES) return { slab: Buffer.allocUnsafe(size), start: 0, end: size };
    if (this.used + size > this.slab.length) {
      this.slab = Buffer.allocUnsafe(Math.min(Math.max(2 * this.slab.length, size), MAX_SLAB_BYTES));
      this.used = 0;
    }
    return { slab: this.slab, start: this.used, end: (this.used += size) };
  }
}

/** Returns the records as a `RecordList`. */
export function joinRecords(records: readonly EncodedRecord[]): Buffer {
  const runs: EncodedRecord[] = [];
  let run: EncodedRecord | undefined;
  for (const record of records) {
    if (run?.slab === record.slab && run.end === record.start) run.end = record.end;
    else runs.push((run = { ...record }));
  }
  return Buffer.concat(runs.map(({ slab, start, end }) => slab.subarray(start, end)));
}

/** Returns -1 for an absent field. */
function lengthOf(data: Data | undefined): number {
  if (data === undefined) return -1;
  return typeof data === "string" ? Buffer.byteLength(data) : data.length;
}

function headerLength({ key, value }: Header): number {
  return fieldSize(lengthOf(key)) + fieldSize(lengthOf(value));
}

function fieldSize(length: number): number {
  return length < 0 ? 0 : 1 + varintSize(length) + length;
}

function varintSize(value: number): number {
  let size = 1;
  for (let limit = 128; value >= limit; limit *= 128) size++;
  return size;
}

/** Writes a tag and a varint, and returns the position after them. */
function writeTagged(slab: Buffer, at: number, tag: number, value: number): number {
  slab[at++] = tag;
  for (; value >= 128; value = Math.floor(value / 128)) slab[at++] = (value % 128) | 128;
  slab[at] = value;
  return at + 1;
}

function writeData(slab: Buffer, at: number, tag: number, data: Data | undefined, length: number): number {
  if (data === undefined) return at;
  const start = writeTagged(slab, at, tag, length);
  if (typeof data === "string") slab.write(data, start, length);
  else slab.set(data, start);
  return start + length;
}
