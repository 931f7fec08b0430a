import { unescape } from "node:querystring";
import { baggageEntryMetadataFromString, createTraceState, isSpanContextValid } from "@opentelemetry/api";
import { propagation, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import type { BaggageEntry, Context, SpanContext } from "@opentelemetry/api";
import type { Header } from "./gen/tidemill/v1/common.js";
import type { Traced } from "./records.js";

/** A W3C trace context. Only a version after 00 can have more fields. */
const TRACEPARENT = /^(?!ff|00.{54})[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(?:-|$)/;
/** W3C's limit for the baggage header. */
const MAX_BAGGAGE_LENGTH = 8192;

/** Returns the headers for a context, from the program's propagator, or else W3C's trace context and baggage. */
export function inject(context: Context): Record<string, string> {
  const headers: Record<string, string> = {};
  if (hasPropagator()) {
    propagation.inject(context, headers);
    return headers;
  }
  const span = trace.getSpanContext(context);
  const all = {
    traceparent: formatSpan(span),
    tracestate: span?.traceState?.serialize(),
    baggage: formatBaggage(context),
  };
  for (const [name, text] of Object.entries(all)) if (text) headers[name] = text;
  return headers;
}

/** Returns the context in the headers of a record or message, without anything of the active one. */
export function extract({ headers, traceparent }: Traced & { headers: Header[] }): Context {
  const carrier = Object.fromEntries(headers.map(({ key, value }) => [key, value?.toString()]));
  carrier.traceparent = traceparent;
  if (hasPropagator()) return propagation.extract(ROOT_CONTEXT, carrier);
  const span = parseSpan(traceparent, carrier.tracestate);
  const context = span ? trace.setSpanContext(ROOT_CONTEXT, span) : ROOT_CONTEXT;
  if (!carrier.baggage || carrier.baggage.length > MAX_BAGGAGE_LENGTH) return context;
  return propagation.setBaggage(context, propagation.createBaggage(parseBaggage(carrier.baggage)));
}

export function formatSpan(span: SpanContext | undefined): string | undefined {
  if (!span || !isSpanContextValid(span)) return undefined;
  return `00-${span.traceId}-${span.spanId}-${(span.traceFlags & 0xff).toString(16).padStart(2, "0")}`;
}

/** OpenTelemetry's default has no fields, and passes nothing on. Its API package has no other propagator. */
function hasPropagator(): boolean {
  return propagation.fields().length > 0;
}

function parseSpan(header: string | undefined, state: string | undefined): SpanContext | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(header ?? "") ?? [];
  if (!traceId || !spanId || !flags) return undefined;
  // eslint-disable-next-line @typescript-eslint/no-deprecated -- Its replacement is in the SDK, which would be a further dependency.
  const traceState = state ? createTraceState(state) : undefined;
  const span = { traceId, spanId, traceFlags: parseInt(flags, 16), traceState, isRemote: true };
  return isSpanContextValid(span) ? span : undefined;
}

function formatBaggage(context: Context): string | undefined {
  const members = propagation
    .getBaggage(context)
    ?.getAllEntries()
    .map(
      ([name, { value, metadata }]) => `${encode(name)}=${encode(value)}${metadata ? `;${metadata.toString()}` : ""}`,
    );
  return members?.join(",");
}

function encode(text: string): string {
  return encodeURIComponent(text.toWellFormed());
}

function parseBaggage(header: string): Record<string, BaggageEntry> {
  const entries = header.split(",").flatMap((member) => {
    const [, name, value, properties] = /^([^=;]+)=([^;]*)(?:;(.*))?$/.exec(member) ?? [];
    if (name === undefined || value === undefined) return [];
    const metadata = properties ? baggageEntryMetadataFromString(properties) : undefined;
    return [[unescape(name.trim()), { value: unescape(value.trim()), metadata }] as const];
  });
  return Object.fromEntries(entries);
}
