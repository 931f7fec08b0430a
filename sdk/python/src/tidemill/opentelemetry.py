"""Continues OpenTelemetry traces through topics and queues. Install it with the extra `opentelemetry`.

It uses the global tracer provider and propagator. The wrappers accept the handlers of both clients.
"""

import inspect
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import wraps
from typing import Any

from opentelemetry import context, propagate, trace
from opentelemetry.context import Context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from ._records import Message, Output, Record, with_defaults
from ._tracing import EndSpan

__all__ = ["trace_batches", "trace_jobs", "trace_records", "trace_transform", "trace_writes", "traceparent"]

_tracer = trace.get_tracer("tidemill")


def trace_writes(destination: str) -> tuple[dict[str, str], EndSpan]:
    """Start the producer span of one record or message. Pass this function to `connect` as `tracing`."""
    span = _start("send", trace.SpanKind.PRODUCER, destination, context.get_current(), {})
    headers: dict[str, str] = {}
    propagate.inject(headers, trace.set_span_in_context(span))

    def end(error: BaseException | None) -> None:
        if error is not None:
            span.record_exception(error)
            span.set_status(trace.StatusCode.ERROR, str(error))
        span.end()

    return headers, end


def traceparent() -> str | None:
    """Return the W3C trace context of the current span, if there is one, for the option of this name."""
    carrier: dict[str, str] = {}
    TraceContextTextMapPropagator().inject(carrier)
    return carrier.get("traceparent")


def trace_records[R](handler: Callable[[Record], R]) -> Callable[[Record], R]:
    """Wrap a handler of `consume`, so that each call runs in a span that continues the record's trace."""
    return _wrap(handler, _process_record)


def trace_transform[R](handler: Callable[[Record], R]) -> Callable[[Record], R]:
    """Like `trace_records` for a handler of `transform`. The outputs carry the call's span."""

    def propagate_to(outputs: Iterable[Output]) -> list[Output]:
        headers: dict[str, str] = {}
        propagate.inject(headers)
        return [replace(output, headers=with_defaults(output.headers, headers)) for output in outputs]

    return _wrap(handler, _process_record, propagate_to)


def trace_batches[R](handler: Callable[[list[Record]], R]) -> Callable[[list[Record]], R]:
    """Wrap a handler of `consume_batches`. A list has no single parent, so its span links to the records' traces."""

    def start(records: list[Record]) -> Context:
        origins = (trace.get_current_span(_origin(record)).get_span_context() for record in records)
        links = {(origin.trace_id, origin.span_id): trace.Link(origin) for origin in origins if origin.is_valid}
        own = _partition(records[0]) | {"messaging.batch.message_count": len(records)}
        return _process(records[0].topic, Context(), own, list(links.values()))

    return _wrap(handler, start)


def trace_jobs[R](queue: str, handler: Callable[[Message], R]) -> Callable[[Message], R]:
    """Wrap a handler of `work`, so that each call continues the message's trace. `queue` only labels the spans."""
    return _wrap(handler, lambda message: _process(queue, _origin(message), {"messaging.message.id": message.id}))


def _partition(record: Record) -> dict[str, Any]:
    return {"messaging.destination.partition.id": str(record.partition)}


def _origin(item: Record | Message) -> Context:
    """Return the publisher's context. Without one it is empty, because the consumer's own span is unrelated."""
    carrier = {name: value.decode(errors="replace") for name, value in item.headers if value is not None}
    return propagate.extract(carrier, Context())


def _process_record(record: Record) -> Context:
    return _process(record.topic, _origin(record), _partition(record) | {"messaging.tidemill.offset": record.offset})


def _process(source: str, parent: Context, own: dict[str, Any], links: list[trace.Link] | None = None) -> Context:
    """Start a consumer span, and return a context with it and with the parent's baggage."""
    return trace.set_span_in_context(_start("process", trace.SpanKind.CONSUMER, source, parent, own, links), parent)


def _start(
    operation: str,
    kind: trace.SpanKind,
    name: str,
    parent: Context,
    own: dict[str, Any],
    links: list[trace.Link] | None = None,
) -> trace.Span:
    attributes = {
        "messaging.system": "tidemill",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": name,
    }
    return _tracer.start_span(f"{operation} {name}", parent, kind, attributes | own, links)


@contextmanager
def _using(own: Context, *, end: bool) -> Iterator[None]:
    token = context.attach(own)
    try:
        with trace.use_span(trace.get_current_span(own), end_on_exit=end):
            yield
    finally:
        context.detach(token)


def _wrap[T](
    handler: Callable[[T], Any], start: Callable[[T], Context], convert: Callable[[Any], Any] = lambda result: result
) -> Callable[[T], Any]:
    async def finish(own: Context, result: Awaitable[object]) -> object:
        with _using(own, end=True):
            return convert(await result)

    def call(argument: T) -> Any:
        own, result = start(argument), None
        try:
            with _using(own, end=False):
                result = handler(argument)
                # A lambda can return a coroutine too.
                return finish(own, result) if inspect.isawaitable(result) else convert(result)
        finally:
            if not inspect.isawaitable(result):
                trace.get_current_span(own).end()

    async def call_async(argument: T) -> Any:
        return await call(argument)

    return wraps(handler)(call_async if inspect.iscoroutinefunction(handler) else call)
