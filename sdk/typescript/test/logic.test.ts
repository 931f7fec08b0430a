import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Metadata, status } from "@grpc/grpc-js";
import { fallbackDelayMs } from "#internal/lease";
import { takeRequest, toRecord } from "#internal/records";
import { Room } from "#internal/room";
import { resolveSettings } from "#internal/settings";
import { connect, TidemillError } from "tidemill";
import { ConsumedRecord } from "tidemill/v1/messages";
import { ReleaseRequest } from "tidemill/v1/queues";

test("arguments take precedence over variables, and a token turns TLS on", () => {
  assert.equal(resolveSettings({}, {}).tls, false);
  const env = { TIDEMILL_SERVER: "http://a:1, [::1]:2", TIDEMILL_TOKEN_FILE: "file" };
  const { servers, tls, token, tokenFile } = resolveSettings({ token: "t" }, env);
  assert.deepEqual([servers, tls, token, tokenFile], [["a:1", "[::1]:2"], true, "t", undefined]);
});

test("only an https server without credentials uses the mounted files", (t) => {
  const mounted = mkdtempSync(join(tmpdir(), "tidemill-"));
  t.after(() => rmSync(mounted, { recursive: true }));
  writeFileSync(join(mounted, "token"), "t");
  const tokenFile = (server: string, env = {}) => resolveSettings({ server }, env, mounted).tokenFile;
  assert.equal(tokenFile("https://a:1"), join(mounted, "token"));
  assert.equal(tokenFile("a:1"), undefined);
  assert.equal(tokenFile("https://a:1", { TIDEMILL_CA_FILE: "ca" }), undefined);
});

test("an invalid setting is named, and a token is not printed", () => {
  assert.throws(() => connect({ server: "host" }), /invalid server "host": use host:port/);
  assert.throws(() => connect({ deliveryTimeoutMs: 0.5 }), /invalid deliveryTimeoutMs 0.5/);
  assert.throws(() => connect({ closeTimeoutMs: -1 }), /invalid closeTimeoutMs -1/);
  assert.throws(() => connect({ certFile: "c" }), /both certFile .* and keyFile/);
  assert.throws(() => connect({ token: "se\ncret" }), /: invalid token: use printable ASCII/);
});

test("a status without details is retryable only if it comes from the transport", () => {
  const convert = (code: status) => {
    const error = TidemillError.from({ code, details: "text", metadata: new Metadata() });
    return [error.code, error.retryable];
  };
  assert.deepEqual(convert(status.INTERNAL), ["NOT_READY", true]);
  assert.deepEqual(convert(status.DEADLINE_EXCEEDED), ["DEADLINE_EXCEEDED", true]);
  assert.deepEqual(convert(status.UNIMPLEMENTED), ["UNSUPPORTED", false]);
});

test("a request has at most 4 MiB and 10,000 records, but at least one", () => {
  const sizes = [5 << 20, 3 << 20, 1 << 20, ...Array<number>(10_001).fill(1)];
  const counts = [1, 2, 3, 4].map(() => takeRequest(sizes, (size) => size).length);
  assert.deepEqual(counts, [1, 2, 10_000, 1]);
});

test("a record's own trace context takes precedence over the client's", () => {
  const contexts = (fields: object) => toRecord("", fields, () => "client").headers.map(({ value }) => String(value));
  assert.deepEqual(contexts({}), ["client"]);
  assert.deepEqual(contexts({ headers: { traceparent: "header" } }), ["header"]);
  assert.deepEqual(contexts({ headers: { traceparent: "header" }, traceparent: "own" }), ["own"]);
});

test("callers get room one at a time, and a full destination leaves some for the others", async () => {
  const room = new Room();
  const admitted: string[] = [];
  const add = async (label: string, name: string, mebibytes: number): Promise<void> => {
    await room.wait(name);
    room.hold(name, mebibytes << 20);
    admitted.push(label);
  };
  void Promise.all(["a1", "a2", "a3", "a4"].map((label) => add(label, "a", 16)));
  await setImmediate();
  void Promise.all([add("b1", "b", 1), add("b2", "b", 1), add("c", "c", 31), add("d", "d", 1)]);
  await setImmediate();
  assert.deepEqual(admitted.splice(0), ["a1", "a2", "b1", "c"]);
  room.free("a", 32 << 20);
  await setImmediate();
  assert.deepEqual(admitted, ["a3", "d"]);
});

test("the delay of a failing message doubles up to 30 seconds", () => {
  assert.deepEqual([1, 2, 9, 10, 2 ** 32].map(fallbackDelayMs), [100n, 200n, 25_600n, 30_000n, 30_000n]);
});

test("a request that was written for version 0.4.0 needs no newer field", () => {
  const request: ReleaseRequest = { queue: "q", receipts: [], error: "", notStarted: true };
  assert.deepEqual(ReleaseRequest.decode(ReleaseRequest.encode(request).finish()), ReleaseRequest.create(request));
});

test("offsets keep all 63 bits", () => {
  const offset = 2n ** 63n - 1n;
  assert.equal(ConsumedRecord.decode(ConsumedRecord.encode(ConsumedRecord.create({ offset })).finish()).offset, offset);
});
