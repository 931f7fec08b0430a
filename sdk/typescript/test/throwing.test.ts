import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { TidemillError } from "tidemill";
import { Queue, ReceiveResponse, type ReleaseRequest } from "tidemill/v1/queues";
import { LIMITED, Log, open, openServer, serve } from "./broker.js";
import { assigned, delivery, openSessions } from "./session.js";

const group = "g";

function refuseWith(thrown: unknown): () => never {
  return () => {
    throw thrown;
  };
}

const refuse = refuseWith(new Error("no text"));

function revokedProxy(): object {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  return proxy;
}

const THROWN: unknown[] = [
  undefined,
  null,
  Symbol("symbol"),
  Object.create(null),
  { toString: refuse },
  revokedProxy(),
  Object.defineProperty(new Error(), "message", { get: refuse }),
  Object.assign(new Error(), { message: Symbol("message") }),
  new AggregateError([new Error("refused")]),
  AbortSignal.abort().reason,
  new TidemillError("CANCELLED", "the handler's own request was aborted"),
];

/** Returns a handler that throws each of the values, and then succeeds. */
function throwing(values: unknown[]): () => never[] {
  const left = [...values];
  return () => {
    if (left.length > 0) throw left.shift();
    return [];
  };
}

/** Returns a handler that stops its consumer or worker, and then waits for the same signal. */
function abortedBy(stop: AbortController): () => Promise<never[]> {
  return () => {
    const waiting = setTimeout(3_600_000, [], { signal: stop.signal });
    stop.abort();
    return waiting;
  };
}

function queue(count: number, releases: Log<ReleaseRequest>): Parameters<typeof serve>[1] {
  const messages = Array.from({ length: count }, (_, index) => ({ receipt: String(index) }));
  return {
    describeQueue: (_, respond) => respond(null, Queue.create()),
    receiveStream: (stream) => stream.write(ReceiveResponse.create({ messages, leaseMs: 3_600_000 })),
    release({ request }, respond) {
      releases.add(request);
      respond(null, { refused: [] });
    },
  };
}

test("whatever a consumer's handler throws is a failure of its record", LIMITED, async (t) => {
  const errors: string[] = [];
  const { client, sessions } = await openSessions(t, {
    publishDeadLetter({ request }, respond) {
      errors.push(request.error);
      respond(null, { gone: false });
    },
  });
  void client.consume("t", { group, deadLetterTopic: "dead", maxAttempts: 1, cancelOnLoss: true }, throwing(THROWN));
  const session = await sessions.at(0);
  session.start({ assigned: assigned(0), deliveries: [delivery(0, 0, THROWN.length + 1)] });
  await session.update(0, { processed: BigInt(THROWN.length + 1) });
  assert.deepEqual([errors.filter(Boolean).length, client.counters().handled], [THROWN.length, 1]);
});

test("whatever a transformation throws is a failure of its record", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const seen: unknown[] = [];
  const onError = (error: unknown): "skip" => (seen.push(error), "skip");
  void client.transform("t", { group, transactionalId: "x", onError }, throwing(THROWN));
  const session = await sessions.at(0);
  session.start({ assigned: assigned(0), deliveries: [delivery(0, 0, THROWN.length + 1)] });
  await session.update(0, { processed: BigInt(THROWN.length + 1) });
  assert.ok(THROWN.every((thrown, index) => thrown === seen[index]));
  assert.equal(client.counters().handlerFailures, THROWN.length);
});

test("whatever a worker's handler throws releases its message", LIMITED, async (t) => {
  const releases = new Log<ReleaseRequest>();
  const { client } = await openServer(t, queue(THROWN.length, releases));
  void client.work("q", { prefetch: THROWN.length - 1 }, throwing(THROWN));
  await releases.at(THROWN.length - 1);
  assert.ok(releases.items.every(({ error, notStarted }) => error !== "" && !notStarted));
});

test("the caller gets whatever stops a consumer", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  for (const thrown of THROWN) {
    for (const onError of [(): "stop" => "stop", refuseWith(thrown)]) {
      const index = sessions.items.length;
      const seen = client
        .consume("t", { group, onError }, throwing([thrown]))
        .catch((error: unknown) => error === thrown);
      (await sessions.at(index)).start({ assigned: assigned(0), deliveries: [delivery(0, 0, 1)] });
      assert.equal(await seen, true);
    }
  }
});

test("the abort of a consumer's own signal is no failure", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t);
  const stop = new AbortController();
  const options = { group, deadLetterTopic: "dead", maxAttempts: 1, signal: stop.signal };
  const consuming = client.consume("t", options, abortedBy(stop));
  const session = await sessions.at(0);
  session.start({ assigned: assigned(0), deliveries: [delivery(0, 0, 1)] });
  await consuming;
  assert.deepEqual([session.updates.items, client.counters().handlerFailures], [[], 0]);
});

test("the abort of a worker's own signal returns the message uncounted", LIMITED, async (t) => {
  const [releases, stop] = [new Log<ReleaseRequest>(), new AbortController()];
  const { client } = await openServer(t, queue(1, releases));
  await client.work("q", { signal: stop.signal }, abortedBy(stop));
  assert.deepEqual([releases.items[0]?.notStarted, client.counters().handlerFailures], [true, 0]);
});

test("a logger that throws does not end a worker", LIMITED, async (t) => {
  const [releases, stop] = [new Log<ReleaseRequest>(), new AbortController()];
  const { client } = open(t, (await serve(t, queue(1, releases))).port, { logger: { warn: refuse } });
  const emitWarning = t.mock.method(process, "emitWarning", () => undefined);
  const working = client.work("q", { signal: stop.signal }, throwing([new Error("down")]));
  assert.equal((await releases.at(0)).error, "down");
  assert.match(String(emitWarning.mock.calls[0]?.arguments[0]), /down \(the logger failed: no text\)/);
  stop.abort();
  await working;
});

test("a handler that is no function is refused before it can fail for each message", LIMITED, async (t) => {
  const { client } = await openServer(t, {});
  const handler = JSON.parse("null") as () => never[];
  await assert.rejects(client.work("q", {}, handler), /invalid handler/);
  await assert.rejects(client.transform("t", { group, transactionalId: "x" }, handler), /invalid handler/);
});
