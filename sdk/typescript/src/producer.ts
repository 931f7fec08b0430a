import type { Connection } from "./connection.js";
import { closeLimit } from "./errors.js";
import { forgetAtExit, reportAtExit } from "./exit.js";
import type { OutgoingMessage } from "./gen/tidemill/v1/queues.js";
import { Lane } from "./lane.js";
import type { EncodedRecord } from "./record-encoder.js";
import { sizeOf, type CheckedRecord } from "./records.js";
import { nameOf, Room } from "./room.js";
import { queueTarget, TopicTarget, type Published, type Sent } from "./targets.js";
import { withOutcome, type Target } from "./write-request.js";

/** The lanes of a client, and the memory that they share. */
export class Producer {
  private readonly topics = new Map<string, Lane<EncodedRecord, Published, TopicTarget>>();
  private readonly queues = new Map<string, Lane<OutgoingMessage, Sent>>();
  readonly room = new Room();

  constructor(private readonly connection: Connection) {}

  publish(
    topic: string,
    partition: number | undefined,
    record: CheckedRecord,
    signal?: AbortSignal,
  ): Promise<Published> {
    const name = `${partition ?? ""}/${topic}`;
    const lane =
      this.topics.get(name) ??
      this.open(this.topics, name, nameOf({ topic }), new TopicTarget(this.connection, topic, partition));
    const encoded = lane.target.encoder.encode(record);
    return lane.add(encoded, encoded.end - encoded.start, signal);
  }

  send(queue: string, message: OutgoingMessage, signal?: AbortSignal): Promise<Sent> {
    const lane =
      this.queues.get(queue) ?? this.open(this.queues, queue, nameOf({ queue }), queueTarget(this.connection, queue));
    return lane.add(message, sizeOf(message), signal);
  }

  async flush(): Promise<void> {
    await Promise.all(this.lanes().map((lane) => lane.flush()));
  }

  unconfirmed(): number {
    return this.lanes().reduce((count, lane) => count + lane.unconfirmed(), 0);
  }

  /** Fails all records, and the callers that wait for room, at the time limit of `close`. Returns the records' numbers. */
  abandon(): { notWritten: number; unknown: number } {
    this.room.refuseWaiters(withOutcome(closeLimit("there was no room for the record"), false));
    const doubts = this.lanes().flatMap((lane) => lane.abandon());
    const unknown = doubts.filter(Boolean).length;
    return { notWritten: doubts.length - unknown, unknown };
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
    const held = (bytes: number): void => {
      if (this.room.isEmpty) reportAtExit(this);
      this.room.hold(destination, bytes);
    };
    const freed = (bytes: number): void => {
      this.room.free(destination, bytes);
      if (this.room.isEmpty) forgetAtExit(this);
    };
    const lane = new Lane<Item, Result, To>(this.connection, target, { held, freed, unused: () => lanes.delete(name) });
    lanes.set(name, lane);
    return lane;
  }
}
