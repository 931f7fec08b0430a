import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Client } from "tidemill";
import { startCluster } from "tidemill/testing";
import { LIMITED, openServer } from "./broker.js";

const group = "g";
const handler = (): never[] => [];
const refused = (message: RegExp) => ({ code: "INVALID_ARGUMENT", retryable: false, message });

/** Passes an argument that only a program in JavaScript could pass. */
// eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters
function untyped<Parameter>(value: unknown): Parameter {
  return value as Parameter;
}

/** Each method that returns a promise, and one of the options that it allows. */
const METHODS: [name: string, allowed: string, call: (client: Client, options: unknown) => Promise<unknown>][] = [
  ["publish", "timestampMs", (client, options) => client.publish("t", "v", untyped(options))],
  ["publishAtomic", "partition", (client, options) => client.publishAtomic("t", [{ value: "v" }], untyped(options))],
  ["send", "delayMs", (client, options) => client.send("q", "v", untyped(options))],
  ["waitForRoom", "queue", (client, options) => client.waitForRoom(untyped(options))],
  ["consume", "onError", (client, options) => client.consume("t", untyped(options), handler)],
  ["consumeBatches", "batchSize", (client, options) => client.consumeBatches("t", untyped(options), handler)],
  ["work", "leaseMs", (client, options) => client.work("q", untyped(options), handler)],
  ["transform", "transactionalId", (client, options) => client.transform("t", untyped(options), handler)],
  ["createTopic", "partitions", (client, options) => client.createTopic("t", untyped(options))],
  ["createQueue", "fifo", (client, options) => client.createQueue("q", untyped(options))],
  ["close", "timeoutMs", (client, options) => client.close(untyped(options))],
];

for (const [name, allowed, call] of METHODS) {
  test(`${name} refuses an unknown option, and options that are not an object`, LIMITED, async (t) => {
    const { client } = await openServer(t, {});
    const unknown = refused(new RegExp(`^unknown option "delay" of ${name}: use .*${allowed}`));
    for (const options of [{ delay: 600_000 }, { delay: null }, Object.create({ delay: 1 }) as object])
      await assert.rejects(call(client, options), unknown);
    const invalid = refused(new RegExp(`^invalid options of ${name}: use an object with .*${allowed}`));
    for (const options of [null, "key", 5000, handler, [], new Map([["delay", 1]])])
      await assert.rejects(call(client, options), invalid);
  });
}

test("connect, read and startCluster refuse an unknown option", LIMITED, async (t) => {
  const { client } = await openServer(t, {});
  assert.throws(() => connect(untyped({ brokers: "a:1" })), refused(/"brokers" of connect: use .*server/));
  assert.throws(() => client.read("t", untyped({ from: 0n })), refused(/"from" of read: use .*offset/));
  await assert.rejects(startCluster(untyped({ secure: true })), refused(/invalid binary/));
});

test("an option of another method is refused", LIMITED, async (t) => {
  const { client } = await openServer(t, {});
  const transforming = { group, atMostOnce: true };
  const calls: [Promise<unknown>, RegExp][] = [
    [
      client.publish("t", "v", untyped({ delayMs: 1 })),
      /"delayMs" of publish: use headers, idempotencyKey, key, .* or traceparent/,
    ],
    [client.send("q", "v", untyped({ partition: 0 })), /"partition" of send/],
    [client.consume("t", { group, batchSize: 10 }, handler), /"batchSize" of consume:/],
    [client.transform("t", transforming, handler), /"atMostOnce" of transform/],
    [client.createTopic("t", untyped({ fifo: true })), /"fifo" of createTopic/],
  ];
  await Promise.all(calls.map(([call, message]) => assert.rejects(call, refused(message))));
});

test("nested objects are checked too", LIMITED, async (t) => {
  const { client } = await openServer(t, {});
  const calls: [Promise<unknown>, RegExp][] = [
    [client.publish("t", "v", untyped({ headers: [{ name: "h" }] })), /"name" of a header: use key or value/],
    [client.send("q", "v", untyped({ headers: [{ value: "v" }] })), /invalid header key of type undefined/],
    [client.publish("t", "v", untyped({ headers: new Map([["h", "v"]]) })), /invalid headers: use an object/],
    [client.consume(untyped({ regex: "t.*" }), { group }, handler), /"regex" of the topics: use pattern/],
    [client.consume(untyped(/t.*/), { group }, handler), /invalid pattern: use a string/],
    [client.createTopic("t", untyped({ settings: new Map([["retention.ms", "1"]]) })), /invalid settings/],
    [client.waitForRoom(untyped({ topic: "t", queue: "q" })), /invalid destination/],
  ];
  await Promise.all(calls.map(([call, message]) => assert.rejects(call, refused(message))));
});

test("undefined is refused as a value, but not as an option", LIMITED, async (t) => {
  const { client } = await openServer(t, {});
  const unwritten = (message: RegExp) => ({ ...refused(message), outcome: "not_written" });
  await assert.rejects(client.publish("t", untyped(undefined), { key: "k" }), unwritten(/undefined: .* or null for/));
  await assert.rejects(client.send("q", untyped(undefined)), unwritten(/invalid body undefined/));
  await assert.rejects(client.send("q", untyped(null)), unwritten(/invalid body null/));
  await client.publish("t", "v", untyped({ key: undefined, headers: undefined, delay: undefined }));
  assert.equal(client.counters().published, 1);
});
