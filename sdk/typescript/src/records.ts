import { isUint8Array } from "node:util/types";
import { integer, invalid } from "./errors.js";
import type { Header, Record as WireRecord } from "./gen/tidemill/v1/common.js";
import type * as messages from "./gen/tidemill/v1/messages.js";
import type * as queues from "./gen/tidemill/v1/queues.js";
import { checkOptions, isProperties, type OptionNames } from "./options.js";

/** The most records in a `Publish` request, or outputs in a stream's request. */
export const MAX_LIST_RECORDS = 100_000;
/** The most messages in a `Send` request. */
export const MAX_REQUEST_RECORDS = 10_000;
/** What the client needs for each record that it holds, apart from the record's bytes. */
export const RECORD_OVERHEAD_BYTES = 192;
/** The most that the tags, lengths and numbers of a record or message take in a request. */
export const WIRE_OVERHEAD_BYTES = 48;
/** A request stays below nginx's default limit of 1 MiB. The rest is for its other fields. */
const MAX_REQUEST_BYTES = (1 << 20) - 4096;

const TRACE_HEADERS = new Set(["traceparent", "tracestate", "baggage"]);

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

/** A record together with its value. */
export interface RecordWithValue extends RecordFields {
  /** `null` is a tombstone, which deletes the key in a compacted topic. */
  value: Data | null;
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

const ENVELOPE_FIELDS: OptionNames<Envelope> = { key: true, headers: true, traceparent: true };
const HEADER_FIELDS: OptionNames<Header> = { key: true, value: true };
export const RECORD_FIELDS: OptionNames<RecordFields> = { ...ENVELOPE_FIELDS, timestampMs: true };
export const VALUE_FIELDS: OptionNames<RecordWithValue> = { ...RECORD_FIELDS, value: true };
export const MESSAGE_FIELDS: OptionNames<MessageFields> = {
  ...ENVELOPE_FIELDS,
  delayMs: true,
  ttlMs: true,
  priority: true,
  dedupId: true,
};

/** The trace context of a received record or message. */
export interface Traced {
  /** The text of the `traceparent` header, if there is one. */
  traceparent: string | undefined;
}

/**
 * A record of a topic. Its offset and timestamp are `bigint`s. Its buffers can be views of a whole stored batch, so copy
 * those that you keep for long.
 */
export interface ConsumedRecord extends Omit<messages.ConsumedRecord, "value">, Traced {
  /** Identifies the record in its partition. A redriven record keeps the offset and the time of its original. */
  offset: bigint;
  /** Only a record that a program builds itself can lack this. See {@link DeliveredRecord.position}. */
  position?: bigint;
  /** `null` for a tombstone, which deletes its key in a compacted topic. */
  value: Buffer | null;
}

/** A record that comes from the library, and therefore has a position. */
export interface DeliveredRecord extends ConsumedRecord {
  /** Where it was read, for seeking and for storing progress. It is the offset, unless the record was redriven. */
  position: bigint;
}

/** A leased message of a queue. */
export type QueueMessage = queues.QueueMessage & Traced;

/** Returns the trace context for a record that has none. */
export type Tracer = (() => string | undefined) | undefined;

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

/** @param context - The headers of a trace context, which the record gets unless it has a `traceparent`. */
export function checkRecord(
  value: Data | null,
  fields: RecordFields,
  tracer: Tracer,
  context?: readonly Header[],
): CheckedRecord {
  const timestampMs = integer("timestampMs", Number(fields.timestampMs ?? 0), 0, Number.MAX_SAFE_INTEGER);
  const key = optionalData("key", fields.key);
  const headers = toHeaders(fields, tracer, context);
  return { key, value: checkValue(value), headers, timestampMs };
}

/** Builds a record for `Publish`. */
export function toRecord({ key, value, headers, timestampMs }: CheckedRecord): WireRecord {
  return { key: copy(key), value: copy(value), headers, timestampMs: BigInt(timestampMs), offset: 0n };
}

/** Builds a message for `Send`. */
export function toMessage(
  body: Data,
  fields: MessageFields,
  tracer: Tracer,
  context?: readonly Header[],
): queues.OutgoingMessage {
  const delayMs = integer("delayMs", fields.delayMs, 0, Number.MAX_SAFE_INTEGER);
  return {
    body: Buffer.from(checkData("body", body)),
    key: toBytes("key", fields.key),
    headers: toHeaders(fields, tracer, context),
    delayMs: delayMs === undefined ? undefined : BigInt(delayMs),
    ttlMs: BigInt(integer("ttlMs", fields.ttlMs ?? 0, 0, Number.MAX_SAFE_INTEGER)),
    priority: integer("priority", fields.priority ?? 0, 0, 255),
    dedupId: fields.dedupId ?? "",
  };
}

/** Converts a record that the broker has decoded. */
export function toConsumed({ topic, partition }: Place, record: WireRecord): DeliveredRecord {
  const { offset, key, value = null, headers, timestampMs } = record;
  const traceparent = traceparentOf(headers);
  return { topic, partition, offset, position: offset, key, value, headers, timestampMs, traceparent };
}

/** Adds `traceparent` to a received message. */
export function traced(received: queues.QueueMessage): QueueMessage {
  return Object.assign(received, { traceparent: traceparentOf(received.headers) });
}

export function traceparentOf(headers: Header[]): string | undefined {
  return headers.find(isTraceparent)?.value?.toString();
}

/** Returns the W3C headers, which an output inherits. */
export function traceContextOf(headers: Header[]): Header[] {
  return headers.filter(({ key }) => TRACE_HEADERS.has(key));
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
export function takeRequest<T>(items: T[], size: (item: T) => number, maxItems = MAX_REQUEST_RECORDS): T[] {
  let bytes = 0;
  const end = items.findIndex(
    (item, index) => ((bytes += size(item)) > MAX_REQUEST_BYTES && index > 0) || index === maxItems,
  );
  return items.splice(0, end < 0 ? items.length : end);
}

function isTraceparent(header: Header): boolean {
  return header.key === "traceparent";
}

function toHeaders({ headers = [], traceparent }: Envelope, tracer: Tracer, context?: readonly Header[]): Header[] {
  const encoded = headers instanceof Array ? headers.map(toHeader) : toHeaderList(headers);
  if (context?.length && traceparent === undefined && !encoded.some(isTraceparent))
    encoded.push(...context.filter(({ key }) => !encoded.some((header) => header.key === key)));
  const parent = traceparent ?? (encoded.some(isTraceparent) ? undefined : tracer?.());
  if (!parent) return encoded;
  return [...encoded.filter((header) => !isTraceparent(header)), { key: "traceparent", value: Buffer.from(parent) }];
}

function toHeader(header: { key: unknown; value?: unknown }): Header {
  checkOptions("a header", header, HEADER_FIELDS);
  const { key, value } = header;
  if (typeof key !== "string") throw invalid(`invalid header key of type ${typeof key}: use a string`);
  return { key, value: toBytes("header value", value) };
}

export function toHeaderList(headers: unknown): Header[] {
  if (!isProperties(headers)) throw invalid("invalid headers: use an object, or an array of { key, value }");
  return Object.entries(headers).map(([key, value]) => ({ key, value: toBytes("header value", value) }));
}

function toBytes(name: string, data: unknown): Buffer | undefined {
  return copy(optionalData(name, data));
}

function copy(data: Data | undefined): Buffer | undefined {
  return data === undefined ? undefined : Buffer.from(data);
}

/** A mistyped property is `undefined`, and must not delete a key. */
function checkValue(value: unknown): Data | undefined {
  if (value !== undefined) return optionalData("value", value);
  throw invalid("invalid value undefined: use a string, a Buffer or a Uint8Array, or null for a tombstone");
}

function optionalData(name: string, data: unknown): Data | undefined {
  return data === undefined || data === null ? undefined : checkData(name, data);
}

function checkData(name: string, data: unknown): Data {
  if (typeof data === "string" || isUint8Array(data)) return data;
  const what = data === undefined || data === null ? String(data) : `of type ${typeof data}`;
  throw invalid(`invalid ${name} ${what}: use a string, a Buffer or a Uint8Array`);
}
