import type { Connection } from "./connection.js";
import { writeDirect, type DirectWrite } from "./direct-write.js";
import { closeLimit } from "./errors.js";
import { forgetAtExit, reportAtExit } from "./exit.js";
import type { PublishRequest } from "./gen/tidemill/v1/messages.js";
import type { OutgoingMessage } from "./gen/tidemill/v1/queues.js";
import { Lane } from "./lane.js";
import { UnobservedFailures, type PendingWrite } from "./pending-write.js";
import type { EncodedRecord } from "./record-encoder.js";
import { RECORD_OVERHEAD_BYTES, sizeOf, type CheckedRecord } from "./records.js";
import { nameOf, Room } from "./room.js";
import { queueTarget, TopicTarget, type Published, type Sent } from "./targets.js";
import { Entry, withOutcome, type Target } from "./write-request.js";

/** The lanes of a client, and the memory that they share. */
export class Producer {
  private readonly topics = new Map<string, Lane<EncodedRecord, Published, TopicTarget>>();
  private readonly queues = new Map<string, Lane<OutgoingMessage, Sent>>();
  /** The requests outside the lanes, with the promises of their ends. */
  private readonly direct = new Map<DirectWrite, Promise<void>>();
  readonly room = new Room();
  readonly failures = new UnobservedFailures();

  constructor(private readonly connection: Connection) {}

  publish(
    topic: string,
    partition: number | undefined,
    record: CheckedRecord,
    pending: PendingWrite<Published>,
    signal?: AbortSignal,
  ): void {
    const name = `${partition ?? ""}/${topic}`;
    const lane =
      this.topics.get(name) ??
      this.open(this.topics, name, nameOf({ topic }), new TopicTarget(this.connection, topic, partition));
    const encoded = lane.target.encoder.encode(record);
    lane.add(encoded, encoded.end - encoded.start, pending, signal);
  }

  publishDirect(
    request: PublishRequest,
    pending: Pick<PendingWrite<Published[]>, "resolve" | "reject">,
    signal?: AbortSignal,
  ): void {
    const { connection } = this;
    const destination = nameOf({ topic: request.topic });
    const size = request.records.reduce((sum, record) => sum + sizeOf(record) + RECORD_OVERHEAD_BYTES, 0);
    const deadline = performance.now() + connection.settings.deliveryTimeoutMs;
    const entry: DirectWrite = new Entry(request, size, deadline, connection.counters, pending, request.records.length);
    entry.watch(signal);
    this.hold(destination, size);
    const ended = writeDirect(connection, entry).then(() => {
      this.direct.delete(entry);
      this.free(destination, size);
    });
    this.direct.set(entry, ended);
  }

  send(queue: string, message: OutgoingMessage, pending: PendingWrite<Sent>, signal?: AbortSignal): void {
    const lane =
      this.queues.get(queue) ?? this.open(this.queues, queue, nameOf({ queue }), queueTarget(this.connection, queue));
    lane.add(message, sizeOf(message), pending, signal);
  }

  flush(): Promise<void> {
    return this.failures.reportAfter(
      Promise.all([...this.lanes().map((lane) => lane.flush()), ...this.direct.values()]),
    );
  }

  unconfirmed(): number {
    const direct = this.openDirect().reduce((count, entry) => count + entry.records, 0);
    return this.lanes().reduce((count, lane) => count + lane.unconfirmed(), direct);
  }

  /** Fails all records, and the callers that wait for room, at the time limit of `close`. Returns the records' numbers. */
  abandon(): { notWritten: number; unknown: number } {
    this.room.refuseWaiters(withOutcome(closeLimit("there was no room for the record"), false));
    const doubts = [
      ...this.lanes().flatMap((lane) => lane.abandon()),
      ...this.openDirect().flatMap((entry) => Array<boolean>(entry.records).fill(entry.abandon())),
    ];
    const unknown = doubts.filter(Boolean).length;
    return { notWritten: doubts.length - unknown, unknown };
  }

  private openDirect(): DirectWrite[] {
    return [...this.direct.keys()].filter((entry) => entry.isOpen);
  }

  private hold(destination: string, bytes: number): void {
    if (this.room.isEmpty) reportAtExit(this);
    this.room.hold(destination, bytes);
  }

  private free(destination: string, bytes: number): void {
    this.room.free(destination, bytes);
    if (this.room.isEmpty) forgetAtExit(this);
  }

  private lanes(): (Lane<EncodedRecord, Published> | Lane<OutgoingMessage, Sent>)[] {
    return [...this.topics.values(), ...this.queues.values()];
  }

  private open<Item, Result, To extends Target<Item, Result>>(
    lanes: Map<string, Lane<Item, Result, To>>,
    name: string,
    destination: string,
    target: To,
  ): Lane<Item, Result, To> {
    const held = (bytes: number): void => this.hold(destination, bytes);
    const freed = (bytes: number): void => this.free(destination, bytes);
    const lane = new Lane<Item, Result, To>(this.connection, target, { held, freed, unused: () => lanes.delete(name) });
    lanes.set(name, lane);
    return lane;
  }
}
