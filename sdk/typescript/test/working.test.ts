import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue, ReceiveResponse, SettleResponse } from "tidemill/v1/queues";
import type { QueuesServer, ReceiveStreamRequest, ReleaseRequest } from "tidemill/v1/queues";
import { latch, LIMITED, Log, openServer, type Scope } from "./broker.js";

/** Serves a FIFO queue that delivers these messages at once. The first letter of a receipt is its key. */
async function openQueue(t: Scope, receipts: string[], methods: Partial<QueuesServer>) {
  const [requests, releases] = [new Log<ReceiveStreamRequest>(), new Log<ReleaseRequest>()];
  const messages = receipts.map((receipt) => ({ receipt, key: Buffer.from(receipt.slice(0, 1)) }));
  const opened = await openServer(t, {
    describeQueue: (_, respond) => respond(null, Queue.create({ fifo: true })),
    receiveStream: (stream) =>
      stream.on("data", requests.add).write(ReceiveResponse.create({ messages, leaseMs: 3_600_000 })),
    release({ request }, respond) {
      releases.add(request);
      respond(null, { refused: [] });
    },
    ...methods,
  });
  return { ...opened, requests, releases };
}

test("a handler is free before its acknowledgement, and later ones share a request", LIMITED, async (t) => {
  const acknowledgements = new Log<{ receipts: string[]; respond: (response: SettleResponse) => void }>();
  const { client, requests, releases } = await openQueue(t, ["a1", "b1", "c1", "c2"], {
    acknowledge: ({ request }, respond) =>
      acknowledgements.add({ ...request, respond: (response) => respond(null, response) }),
  });
  const calls = new Log<string>();
  void client.work("q", { prefetch: 3, name: "w" }, async ({ receipt }) => {
    if (receipt === "b1") await acknowledgements.at(0);
    calls.add(receipt);
  });
  await calls.at(2);
  (await acknowledgements.at(0)).respond({ refused: [] });
  const second = await acknowledgements.at(1);
  second.respond(SettleResponse.create({ refused: [{ index: 1, error: { code: "RECEIPT_EXPIRED" } }] }));
  const { receipts, notStarted } = await releases.at(0);
  assert.deepEqual(
    [calls.items, second.receipts, receipts, notStarted],
    [["a1", "b1", "c1"], ["b1", "c1"], ["c2"], true],
  );
  await requests.find(() => requests.items.reduce((sum, { credit }) => sum + credit, 0) === 8);
  assert.deepEqual([requests.items[0]?.credit, requests.items[0]?.workerName], [4, "w"]);
});

test("an acknowledgement brings the next message instead of a credit", LIMITED, async (t) => {
  const leased = (receipt: string) => ReceiveResponse.create({ messages: [{ receipt }], leaseMs: 3_600_000 });
  const stop = new AbortController();
  const [calls, leases]: [string[], unknown[]] = [[], []];
  const { client, releases } = await openQueue(t, [], {
    receiveStream: (stream) => stream.on("data", () => stream.write(leased("stream"))),
    acknowledge({ request }, respond) {
      const count = leases.push(request.receiveNext?.leaseMs);
      if (count === 3) stop.abort();
      respond(null, { refused: [], next: count === 2 ? undefined : leased(`next${count}`) });
    },
  });
  await client.work("q", { leaseMs: 60_000, signal: stop.signal }, ({ receipt }) => calls.push(receipt));
  const { receipts, notStarted } = await releases.at(0);
  assert.deepEqual(
    [calls, leases, receipts, notStarted],
    [["stream", "next1", "stream"], [60_000, 60_000, 60_000], ["next3"], true],
  );
});

test("a stop returns the prefetched messages while a handler runs", LIMITED, async (t) => {
  const { client, releases } = await openQueue(t, ["a1", "b1", "c1"], {});
  const stop = new AbortController();
  const [blocked, release] = latch();
  const working = client.work("q", { prefetch: 2, name: "w", signal: stop.signal }, async () => {
    stop.abort();
    await blocked;
    throw new Error("failed");
  });
  assert.deepEqual((await releases.at(0)).receipts, ["b1", "c1"]);
  release();
  await working;
  const { receipts, error, workerName } = await releases.at(1);
  assert.deepEqual([receipts, error, workerName, client.counters().handlerFailures], [["a1"], "failed", "w", 1]);
});
