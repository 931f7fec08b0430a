// The broker's side of ConsumeStream, which a test drives step by step.
import type { ServerDuplexStream, StatusObject } from "@grpc/grpc-js";
import { ConsumeStreamResponse, type ConsumeStreamRequest, type MessagesServer } from "tidemill/v1/messages";
import type { PartitionUpdate } from "tidemill/v1/messages";
import { latch, Log, openServer, type Scope } from "./broker.js";

type Response = NonNullable<Parameters<typeof ConsumeStreamResponse.create>[0]>;

/** The first response of a stream on which handlers may start. */
export const CONFIRMED = {
  resumable: true,
  givesUp: true,
  supportsModes: true,
  resumeToken: Buffer.from("token"),
  confirmed: true,
};

/** Returns assignments of topic `t`, whose ids are their partitions plus 1. */
export function assigned(...partitions: number[]): NonNullable<Response["assigned"]> {
  return partitions.map((partition) => ({ id: BigInt(partition + 1), topic: "t", partition }));
}

/** Returns a delivery of decoded records for one of those assignments. */
export function delivery(partition: number, from: number, to: number, rewinds = 0n) {
  const records = Array.from({ length: to - from }, (_, index) => ({ offset: BigInt(from + index) }));
  return { assignment: BigInt(partition + 1), offset: BigInt(from), nextOffset: BigInt(to), records, rewinds };
}

/** One stream. */
export class Session {
  readonly requests = new Log<ConsumeStreamRequest>();
  readonly updates = new Log<PartitionUpdate>();
  readonly cancelled: Promise<void>;
  /** What the stream ends with when the client closes its side. Default: OK. */
  lastStatus: StatusObject | undefined;
  private confirming: NodeJS.Timeout | undefined;

  constructor(private readonly call: ServerDuplexStream<ConsumeStreamRequest, ConsumeStreamResponse>) {
    const [cancelled, onCancel] = latch();
    this.cancelled = cancelled;
    call.on("cancelled", onCancel).on("end", () => this.end(this.lastStatus));
    call.on("data", (request: ConsumeStreamRequest) => {
      this.requests.add(request);
      request.updates.forEach(this.updates.add);
    });
  }

  /** Confirms the member now and then once a second, as a broker does. */
  start(response: Response): void {
    this.send({ ...CONFIRMED, ...response });
    this.confirming = setInterval(() => this.send({ confirmed: true }), 1000).unref();
    void this.cancelled.then(() => clearInterval(this.confirming));
  }

  send(response: Response): void {
    this.call.write(ConsumeStreamResponse.create(response));
  }

  end(status?: StatusObject): void {
    clearInterval(this.confirming);
    if (status) this.call.emit("error", status);
    else this.call.end();
  }

  /** Waits for an update of the partition that has these fields. */
  update(partition: number, fields: Partial<PartitionUpdate>): Promise<PartitionUpdate> {
    const wanted = Object.entries({ ...fields, assignment: BigInt(partition + 1) });
    return this.updates.find((update) =>
      wanted.every(([name, value]) => update[name as keyof PartitionUpdate] === value),
    );
  }

  /** Waits until the client has applied all earlier responses, by moving an empty partition to it and away again. */
  async roundTrip(partition: number): Promise<void> {
    this.send({ assigned: assigned(partition), revoked: [BigInt(partition + 1)] });
    await this.update(partition, {});
  }
}

/** Returns a client of a new server, and the streams that it opens. */
export async function openSessions(t: Scope, methods: Partial<MessagesServer> = {}) {
  const sessions = new Log<Session>();
  const opened = await openServer(t, { consumeStream: (call) => sessions.add(new Session(call)), ...methods });
  return { ...opened, sessions };
}
