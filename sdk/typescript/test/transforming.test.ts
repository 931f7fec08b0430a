import assert from "node:assert/strict";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import { Reject, TidemillError } from "tidemill";
import { RecordList } from "tidemill/v1/messages";
import { latch, LIMITED, Log, refusal } from "./broker.js";
import { assigned, CONFIRMED, delivery, openSessions, type Session } from "./session.js";

const group = "g";

/** Returns the outputs and dead letters that the stream has received. Each must be covered by its update's progress. */
function written(session: Session): string[] {
  return session.updates.items.flatMap(({ outputs, deadLetters, processed = 0n }) => {
    const offsets = [...outputs.flatMap(({ sources }) => sources), ...deadLetters.map(({ offset }) => offset)];
    assert.ok(offsets.every((offset) => offset < processed));
    const records = outputs.flatMap(({ topic, records, sources }) =>
      RecordList.decode(records).records.map(({ value }, index) => `${topic} ${String(value)} from ${sources[index]}`),
    );
    return [...records, ...deadLetters.map(({ offset, error }) => `letter ${offset}: ${error}`)];
  });
}

test("outputs and dead letters travel with the progress", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const output = (value: string | Buffer) => ({ topic: "out", value });
  const results = [
    [output("dropped"), output(Buffer.alloc(15 << 20))],
    [output("a"), output("b")],
  ];
  void client.transform("t", { group, deadLetterTopic: "dead" }, ({ offset }) => {
    if (offset === 1n) throw new Reject("bad");
    return results.shift() ?? [];
  });
  const session = await sessions.at(0);
  const givenUp = { ...delivery(0, 2, 3), records: [], deadLetter: true, pendingLetter: { offset: 2n, error: "late" } };
  session.start({
    assigned: assigned(0),
    deliveries: [delivery(0, 0, 2), givenUp, { ...delivery(0, 3, 4), records: [] }],
  });
  await session.update(0, { processed: 4n });
  assert.deepEqual(written(session), ["out a from 0", "out b from 0", "letter 1: bad", "letter 2: late"]);
  session.send({ committedOutputs: 2n, committedDeadLetters: 2n });
  await client.close();
  assert.partialDeepStrictEqual(client.counters(), { published: 2, handled: 1, handlerFailures: 2, deadLetters: 2 });
});

test("large outputs are split between records", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  void client.transform("t", { group }, () => [{ topic: "out", value: Buffer.alloc(3 << 20) }]);
  const session = await sessions.at(0);
  session.start({ assigned: assigned(0), deliveries: [delivery(0, 0, 8)] });
  await session.update(0, { processed: 8n });
  const sources = session.requests.items.map(({ updates }) =>
    updates.flatMap(({ outputs }) => outputs[0]?.sources ?? []).join(),
  );
  assert.deepEqual(sources.filter(Boolean), ["0", "1", "2", "3", "4", "5", "6", "7"]);
});

test("a resumption drops the outputs that it covers", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const [calls, [blocked, release]] = [new Log<bigint>(), latch()];
  void client.transform("t", { group }, async ({ offset }) => {
    calls.add(offset);
    if (offset === 1n) await blocked;
    return [{ topic: "out", value: "v" }];
  });
  const first = await sessions.at(0);
  first.send({ ...CONFIRMED, assigned: assigned(0), deliveries: [delivery(0, 0, 2)] });
  await calls.at(1);
  first.end(refusal(status.UNAVAILABLE, "NOT_READY", "", 0n));
  const second = await sessions.at(1);
  release();
  second.start({});
  await second.update(0, { processed: 2n });
  assert.deepEqual(written(second), ["out v from 1"]);
});

test("a refused output is a failure of its input", LIMITED, async (t) => {
  const { client, sessions, warnings } = await openSessions(t);
  const failures: unknown[] = [];
  const onError = (error: unknown, _: unknown, attempt: number): "retry" => (
    failures.push(TidemillError.from(error).code, attempt),
    "retry"
  );
  void client.transform("t", { group, deadLetterTopic: "dead", maxAttempts: 3, onError }, () => [
    { topic: "out", value: "v" },
  ]);
  const session = await sessions.at(0);
  session.start({
    assigned: assigned(1),
    lost: [2n],
    lossReasons: [{ assignment: 2n, reason: "an output was refused" }],
  });
  const refused = { offset: 0n, attempt: 3, error: { code: "KEY_REQUIRED", message: "no key" } };
  session.send({ assigned: [{ ...assigned(0)[0], refused }], deliveries: [delivery(0, 0, 2)] });
  await session.update(0, { processed: 2n });
  assert.deepEqual(written(session).sort(), ["letter 0: no key (KEY_REQUIRED)", "out v from 1"]);
  assert.deepEqual(failures, ["KEY_REQUIRED", 3]);
  assert.match(String(warnings[0]), /an output was refused/);
});

test("a chosen start drops the earlier deliveries, and a failed choice stops the consumer", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const calls: bigint[] = [];
  const onAssigned = (_topic: string, _partition: number, offset: bigint): bigint => offset - 7n;
  const consuming = client.consume("t", { group, onAssigned }, ({ offset }) => calls.push(offset));
  const session = await sessions.at(0);
  session.start({ assigned: [{ ...assigned(0)[0], offset: 9n }], deliveries: [delivery(0, 9, 10)] });
  await session.update(0, { seek: 2n });
  session.send({ deliveries: [delivery(0, 10, 11), delivery(0, 2, 3, 1n)] });
  await session.update(0, { processed: 3n });
  session.send({ assigned: assigned(1), deliveries: [delivery(1, 0, 1)] });
  await assert.rejects(consuming, /invalid offset -7/);
  assert.deepEqual(calls, [2n]);
});

test("a broker must confirm each mode", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const calls = [
    client.transform("t", { group }, () => []),
    client.consume("t", { group, onAssigned: () => 0n }, () => undefined),
    client.read("t", { untilTime: new Date() }).next(),
  ].map((call) => assert.rejects(call, { code: "UNSUPPORTED" }));
  for (const index of calls.keys()) (await sessions.at(index)).send({ ...CONFIRMED, supportsModes: false });
  await Promise.all(calls);
});
