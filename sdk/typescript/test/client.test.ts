import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { compileFunction } from "node:vm";
import { connect, Reject, RetryLater, type Client, type ConsumedRecord, type OutputRecord } from "tidemill";
import { startCluster } from "tidemill/testing";

/** Consumes `count` records, and then stops in order. */
async function take(client: Client, topic: string, group: string, count: number): Promise<ConsumedRecord[]> {
  const records: ConsumedRecord[] = [];
  const stop = new AbortController();
  await client.consume(topic, { group, signal: stop.signal }, (record) => {
    if (records.push(record) === count) stop.abort();
  });
  return records;
}

const values = (records: ConsumedRecord[]) => records.map(({ value }) => String(value));

async function stored(client: Client, topic: string): Promise<string[]> {
  const records = [];
  for await (const record of client.read(topic, { untilEnd: true })) records.push(record);
  return values(records);
}

/** Runs the README's code block that contains this text, with the variables that it uses. */
async function runExample(text: string, variables: Record<string, unknown>): Promise<void> {
  const readme = readFileSync(new URL("../README.md", import.meta.resolve("tidemill")), "utf8");
  const code = readme.matchAll(/```js\n(.*?)```/gs).find(([block]) => block.includes(text))?.[1];
  assert.ok(code, `the README has no example with ${text}`);
  const run = compileFunction(`return (async () => {${code}})()`, Object.keys(variables)) as (
    ...values: unknown[]
  ) => unknown;
  await run(...Object.values(variables));
}

test("a client of a real cluster", { timeout: 600_000 }, async (t) => {
  const cluster = await startCluster();
  const client = connect({ server: cluster.server });
  t.after(() => Promise.all([cluster.stop(), client.close()]));
  await client.createTopic("in", { settings: { "max.message.bytes": "4096" } });

  await t.test("fails only the invalid and the aborted record of a request", async () => {
    const refused = { outcome: "not_written", retryable: false };
    const [a, , , b, c] = await Promise.all([
      client.publish("in", "a", { traceparent: "trace" }),
      assert.rejects(client.publish("in", Buffer.alloc(8192)), { ...refused, code: "MESSAGE_TOO_LARGE" }),
      assert.rejects(client.publish("in", "x", { signal: AbortSignal.abort() }), { ...refused, code: "CANCELLED" }),
      client.publish("in", "b"),
      client.publish("in", "c"),
      assert.rejects(client.publish("missing", "x"), { ...refused, code: "UNKNOWN_TOPIC" }),
    ]);
    assert.deepEqual([a.offset, b.offset, c.offset], [0n, 1n, 2n]);
  });

  await t.test("commits exactly the handled records when it stops", async () => {
    assert.deepEqual(values(await take(client, "in", "g", 1)), ["a"]);
    const attempts: number[] = [];
    const onError = (_error: unknown, _record: unknown, attempt: number) =>
      attempts.push(attempt) < 2 ? "retry" : "stop";
    const failing = client.consume("in", { group: "g", onError }, ({ value }) => {
      if (String(value) === "c") throw new Error("bad record");
    });
    await assert.rejects(failing, /bad record/);
    assert.deepEqual(values(await take(client, "in", "g", 1)), ["c"]);
  });

  await t.test("transforms records, passes their trace context on, and gives bad ones up", async () => {
    await client.createTopic("out", { settings: { "max.message.bytes": "4096" } });
    await Promise.all([client.createTopic("lines"), client.createTopic("bad-lines")]);
    const headers = { traceparent: "trace", baggage: "a=b" };
    await Promise.all(["a", "rejected", "large", "b"].map((value) => client.publish("lines", value, { headers })));
    const stop = new AbortController();
    const options = { group: "t", deadLetterTopic: "bad-lines", maxAttempts: 2, signal: stop.signal };
    const [outputs] = await Promise.all([
      take(client, "out", "check", 2).finally(() => stop.abort()),
      client.transform("lines", options, ({ value }) => {
        if (String(value) === "rejected") throw new Reject("bad line");
        return [{ topic: "out", value: String(value) === "large" ? Buffer.alloc(8192) : String(value).toUpperCase() }];
      }),
    ]);
    assert.deepEqual(values(outputs), ["A", "B"]);
    assert.deepEqual(
      outputs[0]?.headers.map(({ value }) => String(value)),
      ["trace", "a=b"],
    );
    assert.deepEqual(values(await take(client, "bad-lines", "check-bad", 2)), ["rejected", "large"]);
    assert.equal(client.counters().deadLetters, 2);
  });

  await t.test("runs the README's examples", async () => {
    const topics = ["payments", "order-events", "entries", "clicks", "prices"];
    await Promise.all(topics.map((topic) => client.createTopic(topic)));
    for (let attempt = 0; attempt < 2; attempt++)
      await runExample("idempotencyKey:", { client, requestId: "1", body: "paid" });
    await runExample("publishAtomic(", { client });
    assert.deepEqual(
      [await stored(client, "payments"), await stored(client, "order-events")],
      [["paid"], ["placed", "reserved"]],
    );

    await Promise.all(["0", "1", "2"].map((value) => client.publish("entries", value)));
    // The second start is before the group's committed offset.
    for (const [start, expected] of [
      [2n, ["2"]],
      [1n, ["1", "2"]],
    ] as const) {
      const [own, records] = [connect({ server: cluster.server }), [] as ConsumedRecord[]];
      const store = (record: ConsumedRecord): void => void (records.push(record) === expected.length && own.close());
      await runExample("onAssigned:", { client: own, db: { nextPosition: () => start, store } });
      assert.deepEqual(values(records), expected);
    }

    for (const days of [2, 1, 0])
      await client.publish("clicks", `${days}`, { timestampMs: Date.now() - days * 86_400_000 });
    const clicks: ConsumedRecord[] = [];
    await runExample("untilTime:", {
      client,
      midnight: new Date(Date.now() - 43_200_000),
      count: clicks.push.bind(clicks),
    });
    assert.deepEqual(values(clicks), ["1"]);

    await client.publish("prices", "1", { key: "tea" });
    const [own, events] = [connect({ server: cluster.server }), [] as string[]];
    const markReady = () => (events.push("ready"), client.publish("prices", "2", { key: "tea" }));
    const update = (_: unknown, value: Buffer): void => void (events.push(String(value)) === 3 && own.close());
    await runExample("onCaughtUp:", { client: own, markReady, update });
    assert.deepEqual(events, ["1", "ready", "2"]);
  });

  await t.test("reads and writes a tombstone as null", async () => {
    await Promise.all([client.createTopic("table"), client.createTopic("copy")]);
    await Promise.all([client.publish("table", null, { key: "a" }), client.publish("table", "", { key: "b" })]);
    const stop = new AbortController();
    const options = { group: "c", transactionalId: "c", signal: stop.signal };
    const [outputs] = await Promise.all([
      take(client, "copy", "check-copy", 2).finally(() => stop.abort()),
      client.transform("table", options, ({ key, value }) => [{ topic: "copy", key, value }]),
    ]);
    assert.deepEqual(
      outputs.map(({ value }) => value),
      [null, Buffer.alloc(0)],
    );
  });

  await t.test("fails a transformation whose output has an unknown field or no value", async () => {
    const outputs: [object, RegExp][] = [
      [{ topic: "out", value: "v", partition: 0 }, /unknown option "partition" of an output: use .*topic/],
      [{ topic: "out", key: "k", value: undefined }, /invalid value undefined/],
      [{ value: "v" }, /invalid topic/],
    ];
    for (const [index, [output, message]] of outputs.entries()) {
      const options = { group: `bad-${index}`, onError: () => "stop" as const };
      await assert.rejects(
        client.transform("in", options, () => [output as OutputRecord]),
        { code: "INVALID_ARGUMENT", message },
      );
    }
  });

  await t.test("keeps the order of a FIFO key when a handler fails", async () => {
    await client.createQueue("jobs", { fifo: true, settings: { "queue.lease.ms": "300000" } });
    await Promise.all(["retry", "reject", "last"].map((body) => client.send("jobs", body, { key: "k" })));
    const seen: string[] = [];
    const stop = new AbortController();
    await client.work("jobs", { concurrency: 4, signal: stop.signal }, ({ body, deliveries }) => {
      seen.push(`${String(body)} ${deliveries}`);
      if (String(body) === "retry" && deliveries === 1) throw new RetryLater(0);
      if (String(body) === "reject") throw new Reject("bad message");
      if (String(body) === "last") stop.abort();
    });
    assert.deepEqual(seen, ["retry 1", "retry 2", "reject 1", "last 1"]);
  });

  await t.test("creates a queue on an existing topic", async () => {
    await assert.doesNotReject(client.createQueue("on-input", { settings: { "queue.topics": "in" } }));
    const options = { partitions: 2, settings: { "queue.topics": "in" } };
    await assert.rejects(client.createQueue("with-partitions", options), { code: "INVALID_ARGUMENT" });
  });

  await t.test("writes its records before it closes, and none afterwards", async () => {
    const [{ offset }] = await Promise.all([client.publish("in", "d"), client.close()]);
    assert.equal(offset, 3n);
    await assert.rejects(client.publish("in", "e"), { code: "CANCELLED", outcome: "not_written" });
  });
});
