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
  partitions?: number;
  settings?: Record<string, string>;
  keep_existing?: boolean;
  wait_for_creation?: boolean;
  close_timeout_ms?: number;
  flood_queue?: string;
  exit_without_close?: boolean;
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
const waitForCreation = args.wait_for_creation;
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
  const closing = new AbortController();
  const close = (): Promise<boolean> => {
    closing.abort();
    return client.close({ timeoutMs: args.close_timeout_ms }).then(
      () => true,
      () => false,
    );
  };
  const limited = args.close_timeout_ms !== undefined;
  // The time limit must also end a wait for room.
  if (limited) signal.addEventListener("abort", () => void close());
  if (args.flood_queue) void flood(client, args.flood_queue, closing.signal);
  await publishLines(client);
  closing.abort();
  if (limited) await emit("closed", { ok: await close() });
}

async function flood(client: Client, queue: string, stop: AbortSignal): Promise<void> {
  const body = Buffer.alloc(1 << 20, "x");
  while (
    (await client.waitForRoom({ queue }).then(
      () => true,
      () => false,
    )) &&
    !stop.aborted
  ) {
    client.send(queue, body).catch(() => undefined);
    await emit("flooded");
  }
}

async function publishLines(client: Client): Promise<void> {
  const destination = args.queue ? { queue: args.queue } : { topic: args.topic };
  let buffer = Buffer.alloc(0);
  for await (const line of lines()) {
    const { id, key, value, size } = JSON.parse(line) as {
      id: number;
      key: string | null;
      value: string;
      size?: number;
    };
    const report = (error: unknown) =>
      emit("result", { id, outcome: TidemillError.from(error).outcome, ...errorFields(error) });
    try {
      await client.waitForRoom(destination);
    } catch (error) {
      await report(error);
      continue;
    }
    const length = Math.max(size ?? 0, Buffer.byteLength(value));
    if (buffer.length < length) buffer = Buffer.alloc(length);
    const bytes = buffer.subarray(0, length).fill(" ");
    bytes.write(value);
    const options = { key, partition: args.partition, traceparent: args.traceparent };
    const result = args.queue ? client.send(args.queue, bytes, options) : client.publish(args.topic, bytes, options);
    bytes.fill(0);
    void result.then(({ partition, offset }) => emit("result", { id, outcome: "written", partition, offset }), report);
  }
}

function consume(client: Client): Promise<void> {
  return client.consume(
    args.pattern ? { pattern: args.pattern } : args.topics,
    {
      group: args.group,
      waitForCreation,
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
  const options = { concurrency: args.concurrency, leaseMs: args.lease_ms, waitForCreation, signal };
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
  const options = { group: args.group, transactionalId: args.transactional_id, waitForCreation, signal };
  return client.transform(args.from, options, ({ key, value }) => [{ topic: args.to, key, value }]);
}

async function create(client: Client): Promise<void> {
  const options = { partitions: args.partitions, settings: args.settings, keepExisting: args.keep_existing };
  await (args.queue ? client.createQueue(args.queue, options) : client.createTopic(args.topic, options));
  await emit("created");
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
    await client.waitForRoom({ topic: args.topic });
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
  const role = new Map(Object.entries({ publish, consume, work, transform, create, errors, bench })).get(args.role);
  if (!role) throw new Error(`unknown role ${args.role}`);
  process.on("SIGTERM", () => stopping.abort());
  await emit("ready");
  const client = connect({ deliveryTimeoutMs: args.delivery_timeout_ms });
  try {
    await role(client);
  } finally {
    if (!args.exit_without_close && args.close_timeout_ms === undefined) await client.close();
    process.stdin.destroy();
  }
}

main().catch((error: unknown) => {
  process.exitCode = 1;
  return emit("error", errorFields(error));
});
