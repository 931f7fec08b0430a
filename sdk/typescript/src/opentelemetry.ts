/**
 * Continues OpenTelemetry traces through topics and queues. It needs the package `@opentelemetry/api`, and uses the
 * tracer provider, the context manager and the propagator that the program has registered. Without a propagator, it
 * uses W3C's trace context and baggage.
 * @packageDocumentation
 */

import { context, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import type { Attributes, Context, Link, Span } from "@opentelemetry/api";
import { describe, isInstance } from "./errors.js";
import { extract, formatSpan, inject } from "./propagation.js";
import { toHeaderList, type ConsumedRecord, type QueueMessage } from "./records.js";
import type { WriteSpan } from "./settings.js";
import type { OutputRecord, Outputs } from "./transformation.js";

/** Starts a producer span for a write, whose context the record carries. Pass this function to `connect` as `tracer`. */
export function traceSends(destination: string): WriteSpan {
  const options = { kind: SpanKind.PRODUCER, attributes: attributesOf("send", destination) };
  const span = trace.getTracer("tidemill").startSpan(`send ${destination}`, options);
  return {
    headers: inject(trace.setSpan(context.active(), span)),
    end(error) {
      if (error) recordFailure(span, error);
      span.end();
    },
  };
}

/** Returns the trace context of the active span. As the option of `connect`, it passes on only that, and starts no span. */
export function traceparent(): string | undefined {
  return formatSpan(trace.getActiveSpan()?.spanContext());
}

/** Wraps a handler of `consume`, so that each call runs in a span that continues the record's trace. */
export function traceRecords<Rest extends unknown[], Result, Input extends ConsumedRecord = ConsumedRecord>(
  handler: (record: Input, ...rest: Rest) => Result,
): (record: Input, ...rest: Rest) => Promise<Awaited<Result>> {
  return (record, ...rest) => {
    const attributes = { "messaging.tidemill.offset": Number(record.offset) };
    return inSpan(record, attributes, extract(record), [], () => handler(record, ...rest));
  };
}

/** Wraps a transformation as {@link traceRecords} does. The outputs without a `traceparent` carry its span. */
export function traceTransform<Rest extends unknown[], Input extends ConsumedRecord = ConsumedRecord>(
  transformation: (record: Input, ...rest: Rest) => Outputs,
): (record: Input, ...rest: Rest) => Promise<OutputRecord[]> {
  return traceRecords(async (record: Input, ...rest: Rest) => {
    const own = Object.entries(inject(context.active()));
    return (await transformation(record, ...rest)).map((output) => {
      const given = output.headers ?? [];
      const headers = given instanceof Array ? given : toHeaderList(given);
      const lacks = (name: string): boolean => !headers.some(({ key }) => key === name);
      if (output.traceparent !== undefined || !lacks("traceparent")) return output;
      const added = own.filter(([key]) => lacks(key)).map(([key, value]) => ({ key, value }));
      return { ...output, headers: [...headers, ...added] };
    });
  });
}

/** Wraps a handler of `consumeBatches`. A list has no single parent, so its span has links to the records' traces. */
export function traceBatches<Rest extends unknown[], Result, Input extends ConsumedRecord = ConsumedRecord>(
  handler: (records: Input[], ...rest: Rest) => Result,
): (records: Input[], ...rest: Rest) => Promise<Awaited<Result>> {
  return (records, ...rest) => {
    const spans = records.flatMap((record) => trace.getSpanContext(extract(record)) ?? []);
    const links = [...new Map(spans.map((span) => [span.spanId, { context: span }])).values()];
    const attributes = { "messaging.batch.message_count": records.length };
    return inSpan(records[0], attributes, ROOT_CONTEXT, links, () => handler(records, ...rest));
  };
}

/** Wraps a handler of `work`, so that each call runs in a span that continues the message's trace. */
export function traceJobs<Rest extends unknown[], Result>(
  handler: (message: QueueMessage, ...rest: Rest) => Result,
): (message: QueueMessage, ...rest: Rest) => Promise<Awaited<Result>> {
  return (message, ...rest) => {
    const attributes = { "messaging.message.id": message.id };
    return inSpan(message, attributes, extract(message), [], () => handler(message, ...rest));
  };
}

function attributesOf(operation: string, destination: string | undefined): Attributes {
  return {
    "messaging.system": "tidemill",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": destination,
  };
}

function recordFailure(span: Span, error: unknown): void {
  span.recordException(isInstance(error, Error) ? error : describe(error));
  span.setStatus({ code: SpanStatusCode.ERROR, message: describe(error) });
}

/** @param parent - It replaces the active context, which is that of whoever started the consumer. */
function inSpan<Result>(
  source: { topic: string; partition: number } | undefined,
  own: Attributes,
  parent: Context,
  links: Link[],
  call: () => Result,
): Promise<Awaited<Result>> {
  const attributes = {
    ...attributesOf("process", source?.topic),
    "messaging.destination.partition.id": source?.partition.toString(),
    ...own,
  };
  const [name, options] = [`process ${source?.topic ?? ""}`, { kind: SpanKind.CONSUMER, attributes, links }];
  return trace.getTracer("tidemill").startActiveSpan(name, options, parent, async (span): Promise<Awaited<Result>> => {
    try {
      return await call();
    } catch (error) {
      recordFailure(span, error);
      throw error;
    } finally {
      span.end();
    }
  });
}
