import assert from "node:assert/strict";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import { Reject } from "tidemill";
import { CommitResponse, ConsumeResponse } from "tidemill/v1/messages";
import type { ConsumeRequest, MessagesServer, PublishRequest } from "tidemill/v1/messages";
import { confirm, LIMITED, Log, openServer, refusal, type Scope } from "./broker.js";

type Stream = Parameters<MessagesServer["consume"]>[0];
const group = "g";

/** Returns a response with one record for each `[partition, offset]`. */
function response(token: string, ...records: [number, bigint][]): ConsumeResponse {
  const headers = ["own", "tidemill-priority"].map((key) => ({ key, value: Buffer.from("1") }));
  return ConsumeResponse.create({
    token: Buffer.from(token),
    records: records.map(([partition, offset]) => ({
      topic: "t",
      partition,
      offset,
      value: Buffer.from("v"),
      headers,
    })),
  });
}

/** Serves only the methods of version 0.4.0. The events are the commits, and whatever the test adds. */
async function openOld(t: Scope, methods: Partial<MessagesServer> = {}) {
  const [streams, events] = [new Log<Stream>(), new Log<string>()];
  const opened = await openServer(t, {
    consume: streams.add,
    commit({ request }, respond) {
      events.add(`commit ${String(request.token)}`);
      respond(null, CommitResponse.create({ refused: String(request.token) === "stale" ? [{ topic: "t" }] : [] }));
    },
    commitProgress({ request }, respond) {
      events.add(`commit before ${request.pending.map(({ partition, offset }) => `${partition}/${offset}`).join()}`);
      respond(null, CommitResponse.create());
    },
    ...methods,
  });
  return { ...opened, streams, events };
}

test("lists come from one response, and the library writes the dead letter", LIMITED, async (t) => {
  const letters: PublishRequest[] = [];
  const { client, warnings, streams, events } = await openOld(t, {
    publish(call, respond) {
      letters.push(call.request);
      confirm(call, respond);
    },
  });
  const lists: string[] = [];
  void client.consumeBatches("t", { group, batchSize: 2, concurrency: 2, deadLetterTopic: "dead" }, (records) => {
    lists.push(records.map(({ offset }) => offset).join(""));
    for (const { value } of records) value?.fill(0);
    if (records.some(({ offset }) => offset === 1n)) throw new Reject("bad");
  });
  (await streams.at(0)).write(response("a", [0, 0n], [0, 1n], [0, 2n], [1, 5n], [1, 6n]));
  await events.find((event) => event === "commit a");
  assert.deepEqual(lists, ["01", "0", "1", "2", "56"]);
  const { value, headers = [] } = letters[0]?.records[0] ?? {};
  assert.deepEqual([letters.length, letters[0]?.topic, String(value)], [1, "dead", "v"]);
  assert.equal(
    headers.map(({ key, value }) => `${key.replace("tidemill-", "")}=${String(value)}`).join(" "),
    "own=1 origin-queue=g origin-topic=t origin-partition=0 origin-offset=1 deliveries=1 dead-letter-reason=rejected last-error=bad",
  );
  assert.match(warnings[0] ?? "", /concurrency is ignored/);
});

test("a consumer waits at a paused partition until it is resumed or a partition is revoked", LIMITED, async (t) => {
  const { client, warnings, streams, events } = await openOld(t);
  client.pause(group, "t", 1);
  void client.consume("t", { group }, ({ partition }) => events.add(`handle ${partition}`));
  const first = await streams.at(0);
  first.write(response("a", [0, 0n], [1, 0n]));
  await events.at(1);
  first.write(ConsumeResponse.create({ revoked: [{ topic: "t" }] }));
  (await streams.at(1)).write(response("b", [2, 0n], [1, 0n]));
  await events.at(3);
  client.resume(group, "t");
  await events.at(5);
  const waits = "commit before 1/0";
  assert.deepEqual(events.items, ["handle 0", waits, "handle 2", waits, "handle 1", "commit b"]);
  assert.equal(warnings.length, 1);
});

test("at most once, each record is committed first, and a refused one is not handled", LIMITED, async (t) => {
  const { client, streams, events } = await openOld(t);
  void client.consume(
    "t",
    { group, atMostOnce: true },
    ({ offset }) => (events.add(`handle ${offset}`), assert.fail()),
  );
  const stream = await streams.at(0);
  for (const each of [response("a", [0, 0n]), response("stale", [0, 1n])]) stream.write(each);
  await streams.at(1);
  assert.deepEqual([stream.request.maxRecords, events.items], [1, ["commit a", "handle 0", "commit stale"]]);
});

test("a reader drops other partitions and resumes, but cannot find the end", LIMITED, async (t) => {
  const { client, streams } = await openOld(t);
  await assert.rejects(client.read("t", { untilEnd: true }).next(), { code: "UNSUPPORTED", message: /0\.5\.0/ });
  const records = client.read("t", { partition: 1, start: "latest" });
  const [first, second] = [records.next(), records.next()];
  const stream = await streams.at(0);
  stream.write(response("", [0, 3n], [1, 7n]));
  assert.equal((await first).value?.offset, 7n);
  stream.emit("error", refusal(status.UNAVAILABLE, "NOT_READY", "", 0n));
  const { offsets, startAt }: ConsumeRequest = (await streams.at(1)).request;
  assert.deepEqual([stream.request.startAt?.latest, typeof startAt?.timestampMs], [true, "bigint"]);
  assert.deepEqual(
    offsets.map(({ offset }) => offset),
    [4n, 8n],
  );
  await client.close();
  assert.equal((await second).done, true);
});
