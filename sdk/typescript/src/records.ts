import { isUint8Array } from "node:util/types";
import { integer, invalid } from "./errors.js";
import type { Header, Record as WireRecord } from "./gen/tidemill/v1/common.js";
import type * as messages from "./gen/tidemill/v1/messages.js";
import type * as queues from "./gen/tidemill/v1/queues.js";

/** The most records or messages in a request other than `PublishBatch`. */
export const MAX_REQUEST_RECORDS = 10_000;
/** What the client needs for each record that it holds, apart from the record's bytes. */
export const RECORD_OVERHEAD_BYTES = 192;
/** The most that the tags, lengths and numbers of a record or message take in a request. */
export const WIRE_OVERHEAD_BYTES = 48;
/** A request stays below nginx's default limit of 1 MiB. The rest is for its other fields. */
const MAX_REQUEST_BYTES = (1 << 20) - 4096;

/** Bytes, or text that is stored as UTF-8. The client copies bytes, so the caller can reuse its buffer. */
export type Data = string | Uint8Array;

/** What records and messages have in common. */
export interface Envelope {
  /** Records with the same key keep their order. An absent key differs from an empty one. */
  key?: Data | null;
  /** An object, or a list if names repeat. The headers of a received record can be passed on as they are. */
  headers?: Readonly<Record<string, Data>> | readonly { key: string; value?: Data }[];
  /** A W3C trace context, which is stored as the header of that name. */
  traceparent?: string;
}

/** The optional parts of a record. */
export interface RecordFields extends Envelope {
  /** Milliseconds since the Unix epoch. Default: the broker's time. */
  timestampMs?: number | bigint;
}

/** The optional parts of a message for a queue. */
export interface MessageFields extends Envelope {
  /** How long the message stays invisible. Default: the queue's delay. */
  delayMs?: number;
  /** How long after sending the message expires. Default: the queue's time to live. */
  ttlMs?: number;
  /** Higher priorities are delivered first. Default: 0. */
  priority?: number;
  /** A second message with this id is not stored within the queue's deduplication window. */
  dedupId?: string;
}

/** The trace context of a received record or message. */
export interface Traced {
  /** The text of the `traceparent` header, if there is one. */
  traceparent: string | undefined;
}

/**
 * A record of a topic. Its offset and timestamp are `bigint`s. Its buffers can be views of a whole stored batch, so copy
 * those that you keep for long.
 */
export type ConsumedRecord = messages.ConsumedRecord & Traced;

/** A leased message of a queue. */
export type QueueMessage = queues.QueueMessage & Traced;

/** Returns the trace context for a record that has none. */
type Tracer = (() => string | undefined) | undefined;

/** A partition of a topic. */
export interface Place {
  topic: string;
  partition: number;
}

/** A valid record, whose key and value are still the caller's. */
export interface CheckedRecord {
  key: Data | undefined;
  value: Data | undefined;
  headers: Header[];
  timestampMs: number;
}

export function checkRecord(value: Data | null | undefined, fields: RecordFields, tracer: Tracer): CheckedRecord {
  const timestampMs = integer("timestampMs", Number(fields.timestampMs ?? 0), 0, Number.MAX_SAFE_INTEGER);
  const key = checkData("key", fields.key);
  const headers = toHeaders(fields, tracer);
  return { key, value: checkData("value", value), headers, timestampMs };
}

/** Builds a record for `Publish`. */
export function toRecord(data: Data | null | undefined, fields: RecordFields, tracer: Tracer): WireRecord {
  const { key, value, headers, timestampMs } = checkRecord(data, fields, tracer);
  return { key: copy(key), value: copy(value), headers, timestampMs: BigInt(timestampMs), offset: 0n };
}

/** Builds a message for `Send`. */
export function toMessage(body: Data, fields: MessageFields, tracer: Tracer): queues.OutgoingMessage {
  const delayMs = integer("delayMs", fields.delayMs, 0, Number.MAX_SAFE_INTEGER);
  return {
    body: toBytes("body", body) ?? Buffer.alloc(0),
    key: toBytes("key", fields.key),
    headers: toHeaders(fields, tracer),
    delayMs: delayMs === undefined ? undefined : BigInt(delayMs),
    ttlMs: BigInt(integer("ttlMs", fields.ttlMs ?? 0, 0, Number.MAX_SAFE_INTEGER)),
    priority: integer("priority", fields.priority ?? 0, 0, 255),
    dedupId: fields.dedupId ?? "",
  };
}

/** Adds `traceparent` to a received record or message. */
export function traced<T extends { headers: Header[] }>(received: T): T & Traced {
  return Object.assign(received, { traceparent: traceparentOf(received.headers) });
}

export function traceparentOf(headers: Header[]): string | undefined {
  return headers.find(isTraceparent)?.value?.toString();
}

export function positionOf({ topic, partition, offset }: messages.PartitionOffset): messages.PartitionOffset {
  return { topic, partition, offset };
}

export function describePlace({ topic, partition }: Place): string {
  return `topic ${topic}, partition ${partition}`;
}

/** Returns an upper bound of the encoded size of a record or message. */
export function sizeOf(item: {
  key?: Buffer;
  value?: Buffer;
  body?: Buffer;
  dedupId?: string;
  headers: Header[];
}): number {
  let size = WIRE_OVERHEAD_BYTES + (item.key?.length ?? 0) + ((item.value ?? item.body)?.length ?? 0);
  if (typeof item.dedupId === "string") size += Buffer.byteLength(item.dedupId);
  for (const { key, value } of item.headers) size += 48 + Buffer.byteLength(key) + (value?.length ?? 0);
  return size;
}

/** Removes and returns the first items that fit into one request, and at least one. */
export function takeRequest<T>(
  items: T[],
  size: (item: T) => number,
  maxItems = MAX_REQUEST_RECORDS,
  usedBytes = 0,
): T[] {
  let bytes = usedBytes;
  const end = items.findIndex(
    (item, index) => ((bytes += size(item)) > MAX_REQUEST_BYTES && index > 0) || index === maxItems,
  );
  return items.splice(0, end < 0 ? items.length : end);
}

function isTraceparent(header: Header): boolean {
  return header.key === "traceparent";
}

function toHeaders({ headers = [], traceparent }: Envelope, tracer: Tracer): Header[] {
  const list = headers instanceof Array ? headers : Object.entries(headers).map(([key, value]) => ({ key, value }));
  const encoded = list.map(({ key, value }) => ({ key: toText(key), value: toBytes("header value", value) }));
  const context = traceparent ?? (encoded.some(isTraceparent) ? undefined : tracer?.());
  if (!context) return encoded;
  return [...encoded.filter((header) => !isTraceparent(header)), { key: "traceparent", value: Buffer.from(context) }];
}

/** A program in JavaScript can pass a number as a header's name. */
function toText(name: unknown): string {
  return String(name);
}

function toBytes(name: string, data: unknown): Buffer | undefined {
  return copy(checkData(name, data));
}

function copy(data: Data | undefined): Buffer | undefined {
  return data === undefined ? undefined : Buffer.from(data);
}

function checkData(name: string, data: unknown): Data | undefined {
  if (data === undefined || data === null) return undefined;
  if (typeof data === "string" || isUint8Array(data)) return data;
  throw invalid(`invalid ${name} of type ${typeof data}: use a string, a Buffer or a Uint8Array`);
}
