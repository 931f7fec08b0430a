/**
 * The client library of Tidemill. Start with {@link connect}. The generated stubs are in `tidemill/v1/FILE`, and a
 * temporary cluster for tests is in `tidemill/testing`.
 * @packageDocumentation
 */

export { Client, connect } from "./client.js";
export type { AtomicOptions, CloseOptions, PublishOptions, QueueOptions, SendOptions, TopicOptions } from "./client.js";
export type { StubClass } from "./connection.js";
export type { BatchHandler, ConsumeOptions, ErrorAction, GroupOptions } from "./consume-options.js";
export type { CancellableHandler, RecordHandler, Topics } from "./consume-options.js";
export type { Counters } from "./counters.js";
export { TidemillError } from "./errors.js";
export type { ErrorFields, Outcome } from "./errors.js";
export { Reject, RetryLater } from "./lease.js";
export type { Gap, NoticeOptions } from "./notices.js";
export type { ReadOptions } from "./reader.js";
export type { ConsumedRecord, DeliveredRecord } from "./records.js";
export type { Data, Envelope, MessageFields, QueueMessage, RecordFields, RecordWithValue, Traced } from "./records.js";
export type { Destination } from "./room.js";
export type { ConnectOptions, Logger, WriteSpan } from "./settings.js";
export type { Published, Sent } from "./targets.js";
export type { OutputRecord, Outputs, Transformation, TransformOptions } from "./transformation.js";
export type { MessageHandler, WorkOptions } from "./worker.js";
