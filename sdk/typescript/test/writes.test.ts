import assert from "node:assert/strict";
import { test } from "node:test";
import { status } from "@grpc/grpc-js";
import { PublishResponse, type MessagesServer, type PublishRequest } from "tidemill/v1/messages";
import { LIMITED, openServer, refusal } from "./broker.js";
import { assigned, delivery, openSessions } from "./session.js";

const deny: MessagesServer["publishBatch"] = (_, respond) =>
  respond(refusal(status.PERMISSION_DENIED, "PERMISSION_DENIED"));

/** Refuses the first attempt, leaves the second in doubt, and confirms the third. */
function flaky(requests: PublishRequest[]): MessagesServer["publish"] {
  const failures = ["NOT_READY", "OUTCOME_UNKNOWN"].map((code) => refusal(status.UNAVAILABLE, code, "", 0n));
  return ({ request }, respond) =>
    respond(failures[requests.push(request) - 1] ?? null, PublishResponse.create({ results: [{ offset: 7n }] }));
}

test("a write with an idempotency key is repeated unchanged, and closing waits for it", LIMITED, async (t) => {
  const requests: PublishRequest[] = [];
  const { client } = await openServer(t, { publish: flaky(requests) });
  const written = client.publish("t", "v", { idempotencyKey: "k" });
  await client.close();
  assert.deepEqual([client.counters().published, (await written).offset, requests[0]?.idempotencyKey], [1, 7n, "k"]);
  assert.deepEqual(requests, Array(3).fill(requests[0]));
});

test("an atomic write is not repeated after doubt", LIMITED, async (t) => {
  const requests: PublishRequest[] = [];
  const { client } = await openServer(t, { publish: flaky(requests) });
  await assert.rejects(client.publishAtomic("t", [{ value: "a" }, { value: "b" }]), { outcome: "unknown" });
  await assert.rejects(client.publishAtomic("t", []), { code: "INVALID_ARGUMENT", outcome: "not_written" });
  assert.deepEqual([requests.length, client.counters().publishFailures], [2, 2]);
});

test("flushing and closing report only the failures that nobody observed", LIMITED, async (t) => {
  const { client } = await openServer(t, { publishBatch: deny });
  const observed = assert.rejects(client.publish("t", "a"));
  void client.publish("t", "b");
  void client.publish("t", "c");
  await assert.rejects(client.flush(), { code: "PERMISSION_DENIED", message: /not checked: 2,/ });
  await Promise.all([observed, client.flush()]);
  void client.publish("t", "d", { partition: -1 });
  await assert.rejects(client.close(), { code: "INVALID_ARGUMENT", message: /not checked: 1,/ });
});

test("a failed write in a handler's list is the handler's failure", LIMITED, async (t) => {
  const { client, sessions } = await openSessions(t, { publishBatch: deny });
  const consuming = client.consume("t", { group: "g", onError: () => "stop" }, () => [client.publish("copy", "v")]);
  const session = await sessions.at(0);
  session.start({ assigned: assigned(0), deliveries: [delivery(0, 0, 1)] });
  await assert.rejects(consuming, { code: "PERMISSION_DENIED" });
  assert.ok(session.updates.items.every(({ processed }) => processed === undefined));
});
