// The program that the conformance suite drives. The pages in sdk/conformance describe its roles and events.
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, Reject, TidemillError } from "tidemill";
import type { Client, ConsumedRecord, Gap, Published, Traced } from "tidemill";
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
  retry?: boolean;
  reject?: boolean;
  concurrency?: number;
  lease_ms?: number;
  from: string;
  to: string;
  transactional_id?: string;
  records: number;
  size: number;
  batch_size?: number;
  batch_wait_ms?: number;
  dead_letter_topic?: string;
  give_up_after_ms?: number;
  max_attempts?: number;
  name?: string;
  instance?: string;
  at_most_once?: boolean;
  cancel_on_loss?: boolean;
  slow_value?: string;
  slow_ms?: number;
  block?: boolean;
  fail_file?: string;
  crash_value?: string;
  prefetch?: number;
  report_starts?: boolean;
  report_counters?: boolean;
  commands?: boolean;
  paused?: number[];
  fail_text?: string;
  offset?: number;
  since_ms?: number;
  latest?: boolean;
  until_end?: boolean;
  limit?: number;
  phase?: "publish" | "consume";
  warmup?: number;
  starts?: (number | null)[];
  forward_to?: string;
  grow_value?: string;
  grow_size?: number;
  atomic?: boolean;
  unobserved?: boolean;
  until_ms?: number;
  report_caught_up?: boolean;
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

function valueFields({ key, traceparent }: { key?: Buffer } & Traced, bytes: Buffer) {
  const space = bytes.indexOf(" ");
  const value = bytes.toString("utf8", 0, space < 0 ? bytes.length : space);
  return { key: key?.toString(), value, size: bytes.length, traceparent };
}

function shouldFail(value: string): boolean {
  return value === args.fail_value && failures++ < (args.fail_times ?? Infinity);
}

function failure(value: string): Error {
  return new (args.reject ? Reject : Error)(args.fail_text ?? `cannot handle ${value}`);
}

function recordFields(record: ConsumedRecord) {
  const { topic, partition, offset, position, timestampMs: timestamp_ms } = record;
  return { topic, partition, offset, position, timestamp_ms, ...valueFields(record, record.value ?? Buffer.alloc(0)) };
}

function onGap({ topic, partition }: Gap): Promise<void> {
  return emit("gap", { topic, partition });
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
  // Node.js would otherwise end the process at a failure that comes before the closing.
  if (args.unobserved) process.on("unhandledRejection", (error) => console.error(error));
  if (args.flood_queue) void flood(client, args.flood_queue, closing.signal);
  await publishLines(client);
  closing.abort();
  if (limited || args.unobserved) await emit("closed", { ok: await close() });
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
  const atomic: { id: number; key: string | null; value: string }[] = [];
  for await (const line of lines()) {
    const { id, key, value, size, idempotency_key } = JSON.parse(line) as {
      id: number;
      key: string | null;
      value: string;
      size?: number;
      idempotency_key?: string;
    };
    if (args.atomic) {
      atomic.push({ id, key, value: value.padEnd(size ?? 0) });
      continue;
    }
    const report = (error: unknown) => emitFailure(id, error);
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
    const options = { key, traceparent: args.traceparent };
    const result = args.queue
      ? client.send(args.queue, bytes, options)
      : client.publish(args.topic, bytes, { ...options, partition: args.partition, idempotencyKey: idempotency_key });
    bytes.fill(0);
    if (!args.unobserved) void result.then((written) => emitWritten(id, written), report);
  }
  if (atomic.length === 0) return;
  const records = atomic.map(({ key, value }) => ({ key, value, traceparent: args.traceparent }));
  await client.publishAtomic(args.topic, records, { partition: args.partition }).then(
    (results) => Promise.all(results.map((written, index) => emitWritten(atomic[index]?.id, written))),
    (error: unknown) => Promise.all(atomic.map(({ id }) => emitFailure(id, error))),
  );
}

function emitWritten(id: number | undefined, { partition, offset }: Published): Promise<void> {
  return emit("result", { id, outcome: "written", partition, offset });
}

function emitFailure(id: number, error: unknown): Promise<void> {
  return emit("result", { id, outcome: TidemillError.from(error).outcome, ...errorFields(error) });
}

/** Returns the options that a consumer and a transformation share. */
function memberOptions() {
  const onError = async (error: unknown, { offset }: ConsumedRecord, attempt: number) => {
    if (args.role === "transform") await emit("callback", { offset, attempt, message: String(error) });
    return args.skip ? ("skip" as const) : ("retry" as const);
  };
  return {
    group: args.group,
    concurrency: args.concurrency,
    deadLetterTopic: args.dead_letter_topic,
    giveUpAfterMs: args.give_up_after_ms,
    maxAttempts: args.max_attempts,
    name: args.name,
    instance: args.instance,
    waitForCreation,
    signal,
    onError: args.skip || args.retry ? onError : undefined,
    onGap,
  };
}

async function onAssigned(topic: string, partition: number, offset: bigint): Promise<bigint | undefined> {
  await emit("assigned", { topic, partition, offset });
  const start = args.starts?.[partition];
  return typeof start === "number" ? BigInt(start) : undefined;
}

/** Crashes or fails if the arguments ask for that. */
async function misbehave(all: ReturnType<typeof recordFields>[]): Promise<void> {
  if (all.some(({ value }) => value === args.crash_value)) process.exit(42);
  if (args.fail_file !== undefined && existsSync(args.fail_file)) {
    await emit("failed", all[0]);
    throw new Error(args.fail_text ?? `${args.fail_file} exists`);
  }
  const bad = all.find(({ value }) => value === args.fail_value);
  if (bad && shouldFail(bad.value)) {
    await emit("failed", bad);
    throw failure(bad.value);
  }
}

async function consume(client: Client): Promise<void> {
  const topics = args.pattern ? { pattern: args.pattern } : args.topics;
  const options = {
    ...memberOptions(),
    batchSize: args.batch_size,
    batchWaitMs: args.batch_wait_ms,
    atMostOnce: args.at_most_once,
    cancelOnLoss: args.cancel_on_loss,
    onAssigned: args.starts && onAssigned,
  };
  let running = 0;
  let slowValue = args.slow_value;
  const handle = async (records: ConsumedRecord[], lost?: AbortSignal): Promise<unknown> => {
    const all = records.map(recordFields);
    const start = {
      topic: all[0]?.topic,
      partition: all[0]?.partition,
      offset: all[0]?.offset,
      position: all[0]?.position,
    };
    const slow = all.some(({ value }) => value === slowValue);
    if (slow) slowValue = undefined;
    const sleepMs = slow ? args.slow_ms : args.handler_ms;
    running++;
    try {
      if (args.report_starts) await emit("started", { ...start, running });
      try {
        if (slow && args.block) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, sleepMs ?? 0);
        else if (sleepMs) await sleep(sleepMs, undefined, { signal: lost });
      } catch (error) {
        await emit("cancelled", start);
        throw error;
      }
      await misbehave(all);
      const batch = args.batch_size === undefined ? undefined : emit("batch", { ...start, count: all.length });
      await Promise.all([batch, ...all.map((fields) => emit("handled", fields))]);
      const { forward_to: to } = args;
      return to && records.map(({ key, value }) => client.publish(to, value, { key }));
    } finally {
      running--;
    }
  };
  if (args.paused?.length) client.pause(args.group, args.topics[0] ?? "", ...args.paused);
  const consuming =
    args.batch_size === undefined
      ? client.consume(topics, options, (record, lost?: AbortSignal) => handle([record], lost))
      : client.consumeBatches(topics, options, handle);
  await Promise.race([consuming, args.commands ? obey(client).then(() => consuming) : consuming]);
}

async function obey(client: Client): Promise<void> {
  for await (const line of lines()) {
    const { command, topic, partitions } = JSON.parse(line) as {
      command: "pause" | "resume";
      topic: string;
      partitions?: number[];
    };
    client[command](args.group, topic, ...(partitions ?? []));
    await emit(`${command}d`);
  }
}

async function read(client: Client): Promise<void> {
  const start = args.since_ms === undefined ? (args.latest ? "latest" : undefined) : new Date(args.since_ms);
  const offset = args.offset === undefined ? undefined : BigInt(args.offset);
  const options = { start, partition: args.partition, offset, untilEnd: args.until_end, onGap, signal } as const;
  const untilTime = args.until_ms === undefined ? undefined : new Date(args.until_ms);
  const onCaughtUp = args.report_caught_up ? () => emit("caught_up") : undefined;
  let count = 0;
  for await (const record of client.read(args.topic, { ...options, untilTime, onCaughtUp })) {
    const headers = record.headers.map(({ key, value }) => [key, value?.toString() ?? null]);
    await emit("record", { ...recordFields(record), headers });
    if (++count === args.limit) break;
  }
  await emit("end");
}

function work(client: Client): Promise<void> {
  const { concurrency, prefetch, name } = args;
  const options = { concurrency, prefetch, name, leaseMs: args.lease_ms, waitForCreation, signal };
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
    if (fail) throw failure(fields.value);
  });
}

function transform(client: Client): Promise<void> {
  const options = { ...memberOptions(), transactionalId: args.transactional_id };
  return client.transform(args.from, options, async (record) => {
    const fields = recordFields(record);
    if (args.handler_ms) await sleep(args.handler_ms);
    await misbehave([fields]);
    const value = fields.value === args.grow_value ? String(record.value).padEnd(args.grow_size ?? 0) : record.value;
    return [{ topic: args.to, key: record.key, value }];
  });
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

/** Starts to measure, and returns a function that returns the rate of `records` and the CPU time for each. */
function measure(): () => { rate: number; cpu_us: number } {
  if (args.phase) void emit("measuring");
  const [started, cpu] = [performance.now(), process.cpuUsage()];
  return () => {
    const { user, system } = process.cpuUsage(cpu);
    const rate = Math.round((args.records * 1000) / (performance.now() - started));
    return { rate, cpu_us: (user + system) / args.records };
  };
}

async function bench(client: Client): Promise<void> {
  const published = args.phase === "consume" ? undefined : await benchPublish(client, args.warmup ?? 0);
  const consumed = args.phase === "publish" ? undefined : await benchConsume(client, args.warmup ?? 0);
  const cpu = args.phase && { cpu_us: (published ?? consumed)?.cpu_us };
  await emit("rate", { publish: published?.rate ?? 0, consume: consumed?.rate ?? 0, ...cpu });
}

async function benchPublish(client: Client, warmup: number) {
  const value = Buffer.alloc(args.size, "x");
  const failed: unknown[] = [];
  const onFailure = (error: unknown): number => failed.push(error);
  const publishRange = async (from: number, to: number): Promise<void> => {
    for (let index = from; index < to && failed.length === 0; index++) {
      await client.waitForRoom({ topic: args.topic });
      client.publish(args.topic, value, { key: `key-${index}` }).catch(onFailure);
    }
    await client.flush();
    if (failed.length > 0) throw failed[0];
  };
  await publishRange(0, warmup);
  const result = measure();
  await publishRange(warmup, warmup + args.records);
  return result();
}

async function benchConsume(client: Client, warmup: number) {
  let count = 0;
  let result = warmup === 0 ? measure() : undefined;
  await client.consume(args.topic, { group: args.group, signal }, () => {
    if (++count === warmup) result = measure();
    if (count === warmup + args.records) stopping.abort();
  });
  return result?.();
}

async function benchWork(client: Client): Promise<void> {
  const last = new Map<string | undefined, number>();
  let [count, outOfOrder, rate] = [0, 0, 0];
  let result: ReturnType<typeof measure> | undefined;
  const options = { concurrency: args.concurrency, prefetch: args.prefetch, signal };
  await client.work(args.queue ?? "", options, async (message) => {
    result ??= measure();
    if (args.handler_ms) await sleep(args.handler_ms);
    const [key, number] = [message.key?.toString("latin1"), parseInt(message.body.toString("latin1", 0, 20), 10)];
    if (!(number > (last.get(key) ?? -1))) outOfOrder++;
    last.set(key, number);
    if (++count !== args.records) return;
    ({ rate } = result());
    stopping.abort();
  });
  await emit("rate", { work: rate, out_of_order: outOfOrder });
}

function reportCounters(client: Client): Promise<void> {
  const snakeCase = (name: string): string => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const counters = Object.entries<number>({ ...client.counters() });
  return emit("counters", Object.fromEntries(counters.map(([name, count]) => [snakeCase(name), count])));
}

async function main(): Promise<void> {
  const roles = { publish, consume, read, work, transform, create, errors, bench, bench_work: benchWork };
  const role = new Map(Object.entries(roles)).get(args.role);
  if (!role) throw new Error(`unknown role ${args.role}`);
  process.on("SIGTERM", () => stopping.abort());
  await emit("ready");
  const client = connect({ deliveryTimeoutMs: args.delivery_timeout_ms });
  try {
    await role(client);
  } finally {
    if (!args.exit_without_close && !args.unobserved && args.close_timeout_ms === undefined) await client.close();
    process.stdin.destroy();
  }
  if (args.report_counters) await reportCounters(client);
}

main().catch((error: unknown) => {
  process.exitCode = 1;
  console.error(error);
  return emit("error", errorFields(error));
});
