import assert from "node:assert/strict";
import { test } from "node:test";
import { context, propagation, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { connect } from "tidemill";
import { traceBatches, traceJobs, traceparent, traceRecords, traceSends, traceTransform } from "tidemill/opentelemetry";
import { startCluster } from "tidemill/testing";
import { ConsumedRecord } from "tidemill/v1/messages";
import { latch, LIMITED } from "./broker.js";

const exporter = new InMemorySpanExporter();
const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
const tracer = trace.getTracer("test");

async function takeSpans() {
  await provider.forceFlush();
  const spans = exporter.getFinishedSpans();
  exporter.reset();
  return spans;
}

test("one trace runs from a publisher through a consumer to a worker", LIMITED, async (t) => {
  const cluster = await startCluster();
  const client = connect({ server: cluster.server, tracer: traceSends });
  t.after(() => Promise.all([cluster.stop(), client.close()]));
  await Promise.all([client.createTopic("orders"), client.createQueue("invoices")]);
  const origin = await tracer.startActiveSpan(
    "checkout",
    {},
    propagation.setBaggage(context.active(), propagation.createBaggage({ tenant: { value: "a b" } })),
    async (span) => {
      await client.publish("orders", "paid");
      return span.spanContext();
    },
  );
  const [[worked, onJob], [listed, onList]] = [latch(), latch()];
  let tenant: string | undefined;
  const forward = traceRecords(() => client.send("invoices", "invoice"));
  await Promise.all([
    client.consume("orders", { group: "billing" }, forward),
    client.consumeBatches("orders", { group: "loader" }, traceBatches(onList)),
    client.work(
      "invoices",
      {},
      traceJobs(() => {
        tenant = propagation.getActiveBaggage()?.getEntry("tenant")?.value;
        onJob();
      }),
    ),
    Promise.all([worked, listed]).then(() => client.close()),
  ]);

  const spans = await takeSpans();
  const childOf = (id?: string) => spans.find((span) => span.parentSpanContext?.spanId === id);
  const chain = [];
  for (let span = childOf(origin.spanId); span; span = childOf(span.spanContext().spanId))
    chain.push(`${SpanKind[span.kind]} ${span.name}`);
  assert.deepEqual(chain, [
    "PRODUCER send orders",
    "CONSUMER process orders",
    "PRODUCER send invoices",
    "CONSUMER process invoices",
  ]);
  assert.deepEqual(
    childOf(undefined)?.links.map((link) => link.context.spanId),
    [childOf(origin.spanId)?.spanContext().spanId],
  );
  assert.equal(tenant, "a b");
});

test("outputs carry the span of their transformation, in the format of the program's propagator", async (t) => {
  const transform = traceTransform(() => [{ topic: "out", value: "v" }]);
  const parent = (spanId = "") => `00-${"a".repeat(32)}-${spanId}-01`;
  const headers = [{ key: "tracestate", value: Buffer.from("a=b") }];
  const input = { ...ConsumedRecord.create({ headers }), value: null, traceparent: parent("b".repeat(16)) };
  const [output] = await transform(input);
  const [span] = await takeSpans();
  assert.deepEqual(output?.headers, [
    { key: "traceparent", value: parent(span?.spanContext().spanId) },
    { key: "tracestate", value: "a=b" },
  ]);

  t.after(() => propagation.disable());
  propagation.setGlobalPropagator({
    fields: () => ["own"],
    extract: (base) => base,
    inject: (_, carrier, setter) => setter.set(carrier, "own", "id"),
  });
  assert.deepEqual((await transform(input))[0]?.headers, [{ key: "own", value: "id" }]);
  await takeSpans();
});

test("a failure marks its span, and an invalid header starts a new trace", async () => {
  const valid = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  const headers = [undefined, "trace", `${valid}-more`, valid.replace("00", "ff"), valid.replaceAll("a", "0")];
  const fail = traceRecords((_, text: string) => assert.fail(text));
  assert.equal(traceparent(), undefined);
  await tracer.startActiveSpan("unrelated", async () => {
    for (const header of headers)
      await assert.rejects(
        fail({ ...ConsumedRecord.create(), value: null, traceparent: header }, "bad record"),
        /bad record/,
      );
  });
  assert.deepEqual(
    (await takeSpans()).map(({ parentSpanContext, status }) => [parentSpanContext, status]),
    headers.map(() => [undefined, { code: SpanStatusCode.ERROR, message: "bad record" }]),
  );
});
