"""Decodes the responses of ConsumeStream, and leaves large batches where they are.

Protobuf would copy each batch twice: into its own memory, and from there into a `bytes` object.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple, cast

from google.protobuf.message import Message

from ._stored import StoredBatch, varint
from .v1.consumer_pb2 import FetchedBatch
from .v1.messages_pb2 import ConsumeStreamResponse, PartitionDelivery

# Copying a smaller batch is faster than finding it in Python.
MIN_BYTES = 32 << 10
# A delivery whose batches stay in the response keeps all of that in memory, which may be this many times its own size.
MAX_KEPT = 4
# Protobuf's wire types. The only other one in use is a varint.
_LENGTH_DELIMITED = 2
_FIXED_BYTES = {1: 8, 5: 4}


class Response(NamedTuple):
    """A response without its large batches."""

    message: ConsumeStreamResponse
    batches: list[list[StoredBatch]]
    """For each of the first deliveries, the batches that precede those in `message`."""


def decode_response(data: bytes) -> Response:
    """Decode a ConsumeStreamResponse."""
    response = Response(ConsumeStreamResponse(), [])
    view, smallest = memoryview(data), max(MIN_BYTES, len(data) // MAX_KEPT)
    for outer in _large(
        view, (0, len(data)), response.message, ConsumeStreamResponse.DELIVERIES_FIELD_NUMBER, smallest
    ):
        delivery = response.message.deliveries.add()
        response.batches.append(batches := [])
        for inner in _large(view, outer, delivery, PartitionDelivery.BATCHES_FIELD_NUMBER, MIN_BYTES):
            rest = FetchedBatch()
            # If a field is repeated in the encoding, its last value counts.
            start, end = max(_large(view, inner, rest, FetchedBatch.BATCH_FIELD_NUMBER, 0), default=(0, 0))
            batches.append((rest.base_offset, data, start, end))
    return response


def _large(
    data: memoryview, bounds: tuple[int, int], message: Message, number: int, smallest: int
) -> Iterator[tuple[int, int]]:
    """Yield the bounds of a field's values, up to the first small one. Merge all other bytes into `message`."""
    # Protobuf takes any buffer, although its type says bytes.
    merge = cast("Callable[[memoryview], int]", message.MergeFromString)
    at, end = bounds
    merged = at
    while end - at > smallest:
        tag, after_tag = varint(data, at)
        if (kind := tag & 7) in _FIXED_BYTES:
            at = after_tag + _FIXED_BYTES[kind]
            continue
        value, start = varint(data, after_tag)
        stop = start + value if kind == _LENGTH_DELIMITED else start
        if tag == number << 3 | _LENGTH_DELIMITED:
            if value < smallest or stop > end:
                break
            merge(data[merged:at])
            yield start, stop
            merged = stop
        at = stop
    merge(data[merged:end])
