import assert from "node:assert/strict";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import { LIMITED, Log, refusal } from "./broker.js";
import { assigned, delivery, openSessions } from "./session.js";
import { storedBatch } from "./stored-batch.js";

test("a reader resumes at its offsets and ends, and repeats nothing", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const offsets: bigint[] = [];
  const reading = (async () => {
    for await (const { offset } of client.read("t", { partition: 0, offset: 11n, untilEnd: true }))
      offsets.push(offset);
  })();
  const batches = [{ baseOffset: 10n, batch: storedBatch([0, 1, 3, 4].map((offsetDelta) => ({ offsetDelta }))) }];
  const first = await sessions.at(0);
  first.send({
    assigned: [{ ...assigned(0)[0], offset: 11n, end: 16n }],
    deliveries: [{ assignment: 1n, offset: 11n, nextOffset: 14n, batches }],
  });
  await first.update(0, { processed: 14n });
  first.end(refusal(status.UNAVAILABLE, "NOT_READY", "", 0n));

  const second = await sessions.at(1);
  const { consume, partitions, ends } = (await second.requests.at(0)).start ?? {};
  const at = (offset: bigint) => [{ topic: "t", partition: 0, offset }];
  assert.deepEqual([consume?.group, consume?.offsets, partitions, ends], ["", at(14n), [0], at(16n)]);
  second.send({ assigned: [{ ...assigned(0)[0], offset: 14n, end: 16n }], deliveries: [delivery(0, 14, 16)] });
  second.end();
  await reading;
  assert.deepEqual(offsets, [11n, 13n, 14n, 15n]);
});

test("closing an iterator or its client cancels the stream", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const waiting = client.read("t");
  const next = waiting.next();
  const first = await sessions.at(0);
  await Promise.all([waiting.return(), first.cancelled]);
  assert.equal((await next).done, true);

  const suspended = client.read("t");
  const record = suspended.next();
  const second = await sessions.at(1);
  second.send({ assigned: assigned(0), deliveries: [delivery(0, 0, 2)] });
  assert.partialDeepStrictEqual((await record).value, { offset: 0n, value: null });
  await Promise.all([client.close(), second.cancelled]);
  assert.equal((await suspended.next()).done, true);
});

test("a read to the end fails if it is stopped, stalls or loses its topic", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const [limits, real] = [new Log<() => void>(), setTimeout];
  t.mock.method(
    globalThis,
    "setTimeout",
    (run: () => void, ms: number) => (ms === 90_000 && limits.add(run), real(run, ms)),
  );
  const [stop, unreadable] = [new AbortController(), new Log<unknown>()];
  const partitions = [{ ...assigned(0)[0], end: 2n }];

  const stalled = client.read("t", { untilEnd: true, onUnreadable: unreadable.add }).next();
  (await sessions.at(0)).send({ assigned: partitions, failures: [{ error: { message: "a transaction is open" } }] });
  await unreadable.at(0);
  (await limits.at(0))();
  await assert.rejects(stalled, { code: "DEADLINE_EXCEEDED", message: /a transaction is open/ });

  const stopped = client.read("t", { untilEnd: true, signal: stop.signal });
  const first = stopped.next();
  (await sessions.at(1)).send({ assigned: partitions, deliveries: [delivery(0, 0, 2)] });
  await first;
  stop.abort();
  await assert.rejects(stopped.next(), { code: "CANCELLED" });

  const deleted = client.read("t", { untilEnd: true }).next();
  (await sessions.at(2)).send({ assigned: partitions, lost: [1n] });
  await assert.rejects(deleted, { code: "UNKNOWN_TOPIC" });
});
