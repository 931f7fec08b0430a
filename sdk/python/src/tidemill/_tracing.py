"""Runs each write in a span of the client's `tracing` function."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from ._encoding import Encoder, Outgoing
from ._records import Bytes, Headers, Output, with_defaults

type EndSpan = Callable[[BaseException | None], None]
type Tracing = Callable[[str], tuple[Mapping[str, str], EndSpan]]
"""Starts a span for a topic or queue. It returns the record's headers, and a function for the write's error or None."""


class Traced(tuple[Any, ...]):
    """An Outgoing whose spans end with its result."""

    end: EndSpan


class TracingEncoder:
    """Has the methods of an Encoder."""

    def __init__(self, encoder: Encoder, tracing: Tracing) -> None:
        self._encoder, self._tracing = encoder, tracing

    def record(self, topic: str, value: Bytes | None, **options: Any) -> Outgoing:
        """Encode a record for a topic."""
        return self._traced(partial(self._one, self._encoder.record, topic, value, options))

    def message(self, queue: str, body: Bytes, **options: Any) -> Outgoing:
        """Encode a message for a queue."""
        return self._traced(partial(self._one, self._encoder.message, queue, body, options))

    def atomic(self, records: Iterable[Output], partition: int | None) -> Outgoing:
        """Encode the records of an atomic publish."""

        def encode(spans: list[EndSpan]) -> Outgoing:
            traced = [replace(own, headers=self._start(own.topic, own.headers, spans)) for own in records]
            return self._encoder.atomic(traced, partition)

        return self._traced(encode)

    def _one(
        self, encode: Callable[..., Outgoing], name: str, value: object, options: dict[str, Any], spans: list[EndSpan]
    ) -> Outgoing:
        headers = options.get("headers") or ()
        if traceparent := options.get("traceparent"):
            headers = with_defaults(headers, {"traceparent": traceparent})
        return encode(name, value, **options | {"headers": self._start(name, headers, spans)})

    def _start(self, name: str, headers: Headers, spans: list[EndSpan]) -> Headers:
        context, end = self._tracing(name)
        spans.append(end)
        return with_defaults(headers, context)

    @staticmethod
    def _traced(encode: Callable[[list[EndSpan]], Outgoing]) -> Outgoing:
        spans: list[EndSpan] = []

        def end(error: BaseException | None) -> None:
            for end_span in spans:
                end_span(error)

        try:
            traced = Traced(encode(spans))
        except BaseException as error:
            end(error)
            raise
        traced.end = end
        return traced
