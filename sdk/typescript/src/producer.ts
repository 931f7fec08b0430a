import type { Connection } from "./connection.js";
import { closeLimit } from "./errors.js";
import { forgetAtExit, reportAtExit } from "./exit.js";
import type { Record as WireRecord } from "./gen/tidemill/v1/common.js";
import { MessagesService, type PublishResult } from "./gen/tidemill/v1/messages.js";
import { QueuesService, type OutgoingMessage, type SendResult } from "./gen/tidemill/v1/queues.js";
import { Lane, withOutcome, type Target } from "./lane.js";
import { sizeOf } from "./records.js";
import { nameOf, Room } from "./room.js";

/** Where a record is stored. The offset is -1 if a retry found the record written and its offset is no longer known. */
export type Published = Omit<PublishResult, "error">;

/** Where a message is stored, and its id. */
export type Sent = Omit<SendResult, "error">;

/** The lanes of a client, and the memory that they share. */
export class Producer {
  private readonly topics = new Map<string, Lane<WireRecord, Published>>();
  private readonly queues = new Map<string, Lane<OutgoingMessage, Sent>>();
  readonly room = new Room();

  constructor(private readonly connection: Connection) {}

  publish(topic: string, partition: number | undefined, record: WireRecord, signal?: AbortSignal): Promise<Published> {
    const { connection } = this;
    const name = `${partition ?? ""}/${topic}`;
    const lane =
      this.topics.get(name) ??
      this.open(this.topics, name, nameOf({ topic }), {
        topic,
        queue: "",
        write(records, publisher, limits) {
          const request = { topic, records, publisher, partition, idempotencyKey: "", atomic: false };
          return connection.call(MessagesService.publish, request, limits);
        },
      });
    return lane.add(record, sizeOf(record), signal);
  }

  send(queue: string, message: OutgoingMessage, signal?: AbortSignal): Promise<Sent> {
    const { connection } = this;
    const lane =
      this.queues.get(queue) ??
      this.open(this.queues, queue, nameOf({ queue }), {
        topic: "",
        queue,
        write: (messages, publisher, limits) =>
          connection.call(QueuesService.send, { queue, messages, publisher }, limits),
      });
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

  private lanes(): (Lane<WireRecord, Published> | Lane<OutgoingMessage, Sent>)[] {
    return [...this.topics.values(), ...this.queues.values()];
  }

  private open<Item, Result>(
    lanes: Map<string, Lane<Item, Result>>,
    name: string,
    destination: string,
    target: Target<Item, Result>,
  ): Lane<Item, Result> {
    const held = (bytes: number): void => {
      if (this.room.isEmpty) reportAtExit(this);
      this.room.hold(destination, bytes);
    };
    const freed = (bytes: number): void => {
      this.room.free(destination, bytes);
      if (this.room.isEmpty) forgetAtExit(this);
    };
    const lane = new Lane(this.connection, target, { held, freed, unused: () => lanes.delete(name) });
    lanes.set(name, lane);
    return lane;
  }
}
