import type { Connection } from "./connection.js";
import type { Record as WireRecord } from "./gen/tidemill/v1/common.js";
import { MessagesService, type PublishResult } from "./gen/tidemill/v1/messages.js";
import { QueuesService, type OutgoingMessage, type SendResult } from "./gen/tidemill/v1/queues.js";
import { Lane, type Target } from "./lane.js";
import { sizeOf } from "./records.js";
import { Condition } from "./waiting.js";

const MAX_HELD_BYTES = 32 << 20;

/** Where a record is stored. The offset is -1 if a retry found the record written and its offset is no longer known. */
export type Published = Omit<PublishResult, "error">;

/** Where a message is stored, and its id. */
export type Sent = Omit<SendResult, "error">;

/** The lanes of a client, and the memory that they share. */
export class Producer {
  private readonly topics = new Map<string, Lane<WireRecord, Published>>();
  private readonly queues = new Map<string, Lane<OutgoingMessage, Sent>>();
  private readonly room = new Condition();
  private heldBytes = 0;

  constructor(private readonly connection: Connection) {}

  publish(topic: string, partition: number | undefined, record: WireRecord, signal?: AbortSignal): Promise<Published> {
    const { connection } = this;
    const name = `${partition ?? ""}/${topic}`;
    const lane =
      this.topics.get(name) ??
      this.open(this.topics, name, {
        topic,
        queue: "",
        write(records, publisher, limits) {
          const request = { topic, records, publisher, partition, idempotencyKey: "", atomic: false };
          return connection.call(MessagesService.publish, request, limits);
        },
      });
    return lane.add(record, this.hold(sizeOf(record)), signal);
  }

  send(queue: string, message: OutgoingMessage, signal?: AbortSignal): Promise<Sent> {
    const { connection } = this;
    const lane =
      this.queues.get(queue) ??
      this.open(this.queues, queue, {
        topic: "",
        queue,
        write: (messages, publisher, limits) =>
          connection.call(QueuesService.send, { queue, messages, publisher }, limits),
      });
    return lane.add(message, this.hold(sizeOf(message)), signal);
  }

  waitForRoom(): Promise<void> {
    return this.room.until(() => this.heldBytes < MAX_HELD_BYTES);
  }

  async flush(): Promise<void> {
    await Promise.all([...this.topics.values(), ...this.queues.values()].map((lane) => lane.flush()));
  }

  private hold(bytes: number): number {
    this.heldBytes += bytes;
    return bytes;
  }

  private open<Item, Result>(
    lanes: Map<string, Lane<Item, Result>>,
    name: string,
    target: Target<Item, Result>,
  ): Lane<Item, Result> {
    const freed = (bytes: number): void => {
      this.heldBytes -= bytes;
      this.room.notify();
    };
    const lane = new Lane(this.connection, target, { freed, unused: () => lanes.delete(name) });
    lanes.set(name, lane);
    return lane;
  }
}
