"""Turns a transformation into a consumer's handler, which leaves its outputs with the assignment."""

import inspect
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from ._assignment import Assignment
from ._encoding import Encoder
from ._errors import Error
from ._outputs import Outputs
from ._records import Output, Record, with_defaults

MAX_OUTPUT_BYTES = 15 << 20
MAX_OUTPUTS = 100_000
TRACE_HEADERS = ("traceparent", "tracestate", "baggage")


def transforming(function: Callable[[Record], Any], encoder: Encoder, assignment: Assignment) -> Callable[..., Any]:
    """Return the handler for one turn of an assignment."""
    kept, refused = assignment.outputs, assignment.refused
    assert kept is not None

    async def keep_later(position: int, trace: dict[str, bytes | None], outputs: Awaitable[Iterable[Output]]) -> None:
        _keep(kept, encoder, position, trace, await outputs)

    def handle(record: Record) -> Awaitable[None] | None:
        # The function may change the record.
        position = record.position
        trace = {name: value for name, value in record.headers if name in TRACE_HEADERS}
        if refused is not None and refused.offset == position:
            raise Error.from_item(refused.error)
        result = function(record)
        if type(result) is not list and inspect.isawaitable(result):
            return keep_later(position, trace, result)
        _keep(kept, encoder, position, trace, result)
        return None

    return handle


def _keep(
    kept: Outputs, encoder: Encoder, position: int, trace: dict[str, bytes | None], outputs: Iterable[Output]
) -> None:
    encoded, room, size = [], 0, 0
    for output in outputs:
        if not isinstance(topic := output.topic, str) or not topic or not topic.isascii():
            raise ValueError(f"invalid topic {topic!r} of an output: it must be the name of a topic")
        headers = with_defaults(output.headers, trace) if trace else output.headers
        encoded.append(outgoing := encoder.record(topic, output.value, key=output.key, headers=headers))
        size += len(outgoing[1])
        room += outgoing[2]
        if size > MAX_OUTPUT_BYTES or len(encoded) > MAX_OUTPUTS:
            text = f"the outputs of one record exceed {MAX_OUTPUT_BYTES} bytes or {MAX_OUTPUTS} records"
            raise Error("MESSAGE_TOO_LARGE", text)
    if encoded:
        kept.add(position, room, encoded)
