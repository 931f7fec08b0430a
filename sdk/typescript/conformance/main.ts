// The program that the conformance suite drives. sdk/conformance/README.md describes its roles and events.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, Reject, TidemillError, type Client, type Traced } from "tidemill";
import { MessagesClient } from "tidemill/v1/messages";

/** Each role uses some of these. */
interface Arguments {
  role: string;
  topic: string;
  topics: string[];
  pattern?: string;
  queue?: string;
  group: string;
  partition?: number;
  delivery_timeout_ms?: number;
  traceparent?: string;
  handler_ms?: number;
  fail_value?: string;
  fail_times?: number;
  skip?: boolean;
  reject?: boolean;
  concurrency?: number;
  lease_ms?: number;
  from: string;
  to: string;
  transactional_id: string;
  records: number;
  size: number;
}

const args = JSON.parse(process.argv[2] ?? "{}") as Arguments;
const stopping = new AbortController();
const { signal } = stopping;
let failures = 0;

/** Resolves when the line has left the process. A `bigint` is written as a JSON number, with all its digits. */
function emit(event: string, fields: Record<string, unknown> = {}): Promise<void> {
  const members = Object.entries<unknown>({ event, ...fields }).map(
    ([name, value]) => `"${name}":${typeof value === "bigint" ? value.toString() : JSON.stringify(value ?? null)}`,
  );
  return new Promise((resolve) => process.stdout.write(`{${members.join(",")}}\n`, () => resolve()));
}

function errorFields(error: unknown): Record<string, unknown> {
  const { code, subcode, retryable, message } = TidemillError.from(error);
  return { code, subcode, retryable, message };
}

function valueFields({ key, traceparent }: { key?: Buffer } & Traced, bytes: Buffer = Buffer.alloc(0)) {
  const space = bytes.indexOf(" ");
  const value = bytes.toString("utf8", 0, space < 0 ? bytes.length : space);
  return { key: key?.toString(), value, size: bytes.length, traceparent };
}

function shouldFail(value: string): boolean {
  return value === args.fail_value && failures++ < (args.fail_times ?? Infinity);
}

function lines(): AsyncIterable<string> {
  return createInterface({ input: process.stdin, signal });
}

async function publish(client: Client): Promise<void> {
  for await (const line of lines()) {
    const { id, key, value, size } = JSON.parse(line) as {
      id: number;
      key: string | null;
      value: string;
      size?: number;
    };
    const bytes = Buffer.alloc(Math.max(size ?? 0, Buffer.byteLength(value)), " ");
    bytes.write(value);
    const options = { key, partition: args.partition, traceparent: args.traceparent };
    await client.waitForRoom();
    const result = args.queue ? client.send(args.queue, bytes, options) : client.publish(args.topic, bytes, options);
    void result.then(
      ({ partition, offset }) => emit("result", { id, outcome: "written", partition, offset }),
      (error: unknown) => emit("result", { id, outcome: TidemillError.from(error).outcome, ...errorFields(error) }),
    );
  }
}

function consume(client: Client): Promise<void> {
  return client.consume(
    args.pattern ? { pattern: args.pattern } : args.topics,
    {
      group: args.group,
      signal,
      onError: args.skip ? () => "skip" : undefined,
      onGap: ({ topic, partition }) => emit("gap", { topic, partition }),
    },
    async (record) => {
      const { topic, partition, offset } = record;
      const fields = { topic, partition, offset, ...valueFields(record, record.value) };
      if (args.handler_ms) await sleep(args.handler_ms);
      const fail = shouldFail(fields.value);
      await emit(fail ? "failed" : "handled", fields);
      if (fail) throw new Error(`cannot handle ${fields.value}`);
    },
  );
}

function work(client: Client): Promise<void> {
  const options = { concurrency: args.concurrency, leaseMs: args.lease_ms, signal };
  return client.work(args.queue ?? "", options, async (message, lost) => {
    const fields = { id: message.id, deliveries: message.deliveries, ...valueFields(message, message.body) };
    await emit("started", fields);
    try {
      if (args.handler_ms) await sleep(args.handler_ms, undefined, { signal: lost });
    } catch (error) {
      await emit("cancelled", fields);
      throw error;
    }
    const fail = shouldFail(fields.value);
    await emit(fail ? "failed" : "handled", fields);
    if (fail) throw new (args.reject ? Reject : Error)(`cannot handle ${fields.value}`);
  });
}

function transform(client: Client): Promise<void> {
  const options = { group: args.group, transactionalId: args.transactional_id, signal };
  return client.transform(args.from, options, ({ key, value }) => [{ topic: args.to, key, value }]);
}

async function errors(client: Client): Promise<void> {
  const messages = client.stub(MessagesClient);
  for await (const name of lines()) {
    const error = await new Promise<{ code: number } | null>((resolve) =>
      messages.commit({ token: Buffer.from(name) }, resolve),
    );
    await emit("status", { name, grpc: error?.code ?? 0, ...(error && errorFields(error)) });
  }
}

async function bench(client: Client): Promise<void> {
  const value = Buffer.alloc(args.size, "x");
  const failed: unknown[] = [];
  const onFailure = (error: unknown): number => failed.push(error);
  const started = performance.now();
  for (let index = 0; index < args.records && failed.length === 0; index++) {
    await client.waitForRoom();
    client.publish(args.topic, value, { key: `key-${index}` }).catch(onFailure);
  }
  await client.flush();
  if (failed.length > 0) throw failed[0];
  const published = performance.now();
  let count = 0;
  await client.consume(args.topic, { group: args.group, signal }, () => {
    if (++count === args.records) stopping.abort();
  });
  const rate = (ms: number): number => Math.round((args.records * 1000) / ms);
  await emit("rate", { publish: rate(published - started), consume: rate(performance.now() - published) });
}

async function main(): Promise<void> {
  const role = new Map(Object.entries({ publish, consume, work, transform, errors, bench })).get(args.role);
  if (!role) throw new Error(`unknown role ${args.role}`);
  process.on("SIGTERM", () => stopping.abort());
  await emit("ready");
  const client = connect({ deliveryTimeoutMs: args.delivery_timeout_ms });
  try {
    await role(client);
  } finally {
    await client.close();
    process.stdin.destroy();
  }
}

main().catch((error: unknown) => {
  process.exitCode = 1;
  return emit("error", errorFields(error));
});
