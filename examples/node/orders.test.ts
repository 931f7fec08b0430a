// Tests an application against a temporary Tidemill. TIDEMILL_BIN names the binary, or else it must be on the PATH.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "tidemill";
import { startCluster } from "tidemill/testing";

test("an order reaches its consumer", { timeout: 300_000 }, async (t) => {
  const cluster = await startCluster();
  const client = connect({ server: cluster.server });
  t.after(() => client.close().finally(cluster.stop));
  await client.createTopic("orders");
  await client.publish("orders", "book", { key: "alice" });

  const stop = new AbortController();
  const received: string[] = [];
  await client.consume("orders", { group: "billing", signal: stop.signal }, ({ key, value }) => {
    received.push(`${key}:${value}`);
    stop.abort();
  });
  assert.deepEqual(received, ["alice:book"]);
});
