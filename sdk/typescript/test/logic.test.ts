import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Metadata, status } from "@grpc/grpc-js";
import { fallbackDelayMs } from "#internal/lease";
import { Pauses } from "#internal/pauses";
import { checkRecord, takeRequest } from "#internal/records";
import { Room } from "#internal/room";
import { resolveSettings } from "#internal/settings";
import { errorText } from "#internal/text";
import { connect, TidemillError } from "tidemill";
import { ConsumedRecord } from "tidemill/v1/messages";
import { temporaryFolder } from "./broker.js";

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
  writeFileSync(join(mounted, "ca.crt"), "");
  const withText = resolveSettings({ server: "https://a:1" }, { TIDEMILL_CA: "text" }, mounted);
  assert.deepEqual([withText.ca, withText.caFile, withText.tokenFile], ["text", undefined, join(mounted, "token")]);
});

test("a mounted Secret wins over variables and yields to arguments", (t) => {
  const secret = temporaryFolder(t);
  const env = { TIDEMILL_SERVER: "env:1", TIDEMILL_CA_FILE: "env", TIDEMILL_CA: "text", TIDEMILL_TOKEN: "env" };
  const chosen = (options = {}) => {
    const { servers, ca, caFile, token, tokenFile } = resolveSettings(options, env, undefined, secret);
    return [...servers, caFile ?? ca, token, tokenFile];
  };
  writeFileSync(join(secret, "TIDEMILL_TOKEN"), "");
  assert.deepEqual(chosen(), ["env:1", "env", "env", undefined]);
  for (const name of ["SERVER", "CA", "TOKEN"]) writeFileSync(join(secret, `TIDEMILL_${name}`), "mounted:1\n");
  assert.deepEqual(chosen(), ["mounted:1", join(secret, "TIDEMILL_CA"), undefined, join(secret, "TIDEMILL_TOKEN")]);
  assert.deepEqual(chosen({ server: "own:1", caFile: "own", token: "own" }), ["own:1", "own", "own", undefined]);
  assert.equal(resolveSettings({ server: "demo:7450" }, {}, undefined, secret).tls, true);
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

test("a request has less than 1 MiB and 10,000 records, but at least one", () => {
  const sizes = [5 << 20, 768 << 10, 252 << 10, ...Array<number>(10_001).fill(1)];
  const counts = [1, 2, 3, 4].map(() => takeRequest(sizes, (size) => size).length);
  assert.deepEqual(counts, [1, 2, 10_000, 1]);
});

test("a record's own trace context takes precedence over the client's", () => {
  const contexts = (fields: object) =>
    checkRecord("", fields, () => "client").headers.map(({ value }) => String(value));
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

test("an error's text is valid UTF-8 of at most 1,024 bytes", () => {
  assert.equal(errorText(new Error("€".repeat(400))), "€".repeat(341));
  assert.equal(errorText("a\ud800"), "a\ufffd");
});

test("the last pause or resumption that covers a partition counts", () => {
  const pauses = new Pauses();
  const after = (partitions: number[], paused: boolean): number[] => {
    pauses.set("g", "t", partitions, paused);
    return [0, 1, 2].filter((partition) => pauses.has("g", { topic: "t", partition }));
  };
  assert.deepEqual([after([1], true), after([], true), after([0, 1], false)], [[1], [0, 1, 2], [2]]);
  assert.equal(pauses.has("other", { topic: "t", partition: 2 }), false);
  assert.deepEqual([after([0], true), after([], false)], [[0, 2], []]);
});

test("an invalid option of a consumer, reader or worker is named", async () => {
  const client = connect({ server: "127.0.0.1:1" });
  const [group, handler] = ["g", () => []];
  const calls: [Promise<void>, RegExp][] = [
    [client.consume("t", { group, concurrency: 0 }, handler), /concurrency 0: .* 1 to 10000/],
    [client.consume("t", { group, deadLetterTopic: "t" }, handler), /deadLetterTopic t: .*does not read/],
    [client.consume("t", { group, deadLetterTopic: "d", atMostOnce: true }, handler), /deadLetterTopic: .*atMostOnce/],
    [client.consume("t", { group, cancelOnLoss: true, atMostOnce: true }, handler), /cancelOnLoss: .*atMostOnce/],
    [client.consume("t", { group, maxAttempts: 3 }, handler), /maxAttempts: use it only with deadLetterTopic/],
    [client.consumeBatches("t", { group, batchWaitMs: 60_001 }, handler), /batchWaitMs 60001: .* 0 to 60000/],
    [client.work("q", { prefetch: -1 }, handler), /prefetch -1: .* 0 to 10000/],
  ];
  await Promise.all(calls.map(([call, message]) => assert.rejects(call, { code: "INVALID_ARGUMENT", message })));
  assert.throws(() => client.read("t", { offset: 1n }), /offset: use it only with partition/);
  assert.throws(() => client.read("t", { partition: 0, offset: -1n }), /invalid offset -1: use a bigint/);
  assert.throws(() => client.pause(group, "t", 0.5), /invalid partition 0.5/);
  await client.close();
});

test("offsets keep all 63 bits", () => {
  const offset = 2n ** 63n - 1n;
  assert.equal(ConsumedRecord.decode(ConsumedRecord.encode(ConsumedRecord.create({ offset })).finish()).offset, offset);
});
