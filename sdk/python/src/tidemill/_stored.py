"""Decodes stored record batches, which have the format of Kafka's RecordBatch v2."""

import gzip
import io
import struct
import zlib
from collections.abc import Iterator

from ._errors import Error
from ._records import Row
from .v1.common_pb2 import COMPRESSION_GZIP, COMPRESSION_NONE

type StoredBatch = tuple[int, bytes, int, int]
"""A batch's base offset, a buffer, and where the batch starts and ends in that."""

CODECS = (COMPRESSION_NONE, COMPRESSION_GZIP)
MAX_DECOMPRESSED_BYTES = 64 << 20

# The length, the magic number, the attributes, the base and the max timestamp, and the record count.
_HEADER = struct.Struct(">8xi4xb4xH4xqq14xi")
_BEFORE_LENGTH = 12
_CODEC_BITS, _APPEND_TIME = 7, 8


def decode_batch(place: str, batch: StoredBatch, start: int, end: int) -> Iterator[Row]:
    """Yield the records from the offset `start` to before `end`. `place` names the partition in an error.

    This loop is most of a consumer's CPU time, so it reads most varints inline. They stay zigzag-encoded until they
    are used: an even number is twice its value, and 1 is a length that means null.
    """
    base_offset, data, at, stop = batch
    try:
        length, magic, attributes, base_time, max_time, count = _HEADER.unpack_from(data, at)
        if magic != 2 or length != stop - at - _BEFORE_LENGTH or stop - at < _HEADER.size or count < 0:
            raise ValueError("its header is invalid")
        data, at, stop = _records_of(data, at + _HEADER.size, stop, attributes & _CODEC_BITS)
        has_append_time = attributes & _APPEND_TIME
        for _ in range(count):
            if (size := data[at]) < 128:
                at += 1
            elif (high := data[at + 1]) < 128:
                size, at = size - 128 + (high << 7), at + 2
            elif (top := data[at + 2]) < 128:
                size, at = size - 128 + (high - 128 << 7) + (top << 14), at + 3
            else:
                size, at = varint(data, at)
            record_end = at + (size >> 1)

            # The record's attributes are skipped.
            if (elapsed := data[at + 1]) < 128:
                at += 2
            else:
                elapsed, at = varint(data, at + 1)

            if (delta := data[at]) < 128:
                at += 1
            elif (high := data[at + 1]) < 128:
                delta, at = delta - 128 + (high << 7), at + 2
            else:
                delta, at = varint(data, at)

            key: bytes | None
            if (length := data[at]) & 129:
                key, at = _field(data, at)
            else:
                key = data[at + 1 : (at := at + 1 + (length >> 1))]

            value: bytes | None
            if not (length := data[at]) & 129:
                value = data[at + 1 : (at := at + 1 + (length >> 1))]
            elif length & 129 == 128 and (high := data[at + 1]) < 128:
                value = data[at + 2 : (at := at + 2 + (length - 128 >> 1) + (high << 6))]
            elif length & 129 == 128 and (top := data[at + 2]) < 128:
                value = data[at + 3 : (at := at + 3 + (length - 128 >> 1) + (high - 128 << 6) + (top << 13))]
            else:
                value, at = _field(data, at)

            if data[at]:
                headers, at = _headers(data, at)
            else:
                headers, at = (), at + 1

            if at != record_end or at > stop or (size | delta) & 1:
                raise ValueError("a record's length or offset is invalid")
            if start <= (offset := base_offset + (delta >> 1)) < end:
                timestamp = max_time if has_append_time else base_time + (elapsed >> 1 ^ -(elapsed & 1))
                yield offset, key, value, headers, timestamp, offset
        if at != stop:
            raise ValueError("it has bytes after its last record")
    except (ValueError, IndexError, struct.error, OSError, EOFError, zlib.error) as error:
        reason = "it ends too early" if isinstance(error, IndexError | struct.error) else error
        raise Error("INVALID_BATCH", f"the batch at {place}@{base_offset} is malformed: {reason}") from None


def _records_of(data: bytes, at: int, stop: int, codec: int) -> tuple[bytes, int, int]:
    """Return a buffer with the uncompressed records, and where they start and end in it."""
    # A batch that compaction has emptied has nothing to decompress.
    if codec == COMPRESSION_NONE or at == stop:
        return data, at, stop
    if codec != COMPRESSION_GZIP:
        raise ValueError(f"it has the compression {codec}, which the client did not ask for")
    parts, size = [], 0
    with gzip.GzipFile(fileobj=io.BytesIO(data[at:stop])) as members:
        while part := members.read(1 << 18):
            parts.append(part)
            if (size := size + len(part)) > MAX_DECOMPRESSED_BYTES:
                raise ValueError(f"it decompresses to more than {MAX_DECOMPRESSED_BYTES} bytes")
    return b"".join(parts), 0, size


def varint(data: bytes | memoryview, at: int) -> tuple[int, int]:
    """Return an unsigned number of variable length, and the position after it."""
    number = shift = 0
    while (byte := data[at]) >= 128:
        number, shift, at = number | (byte - 128) << shift, shift + 7, at + 1
        if shift > 63:
            raise ValueError("a number is too long")
    return number | byte << shift, at + 1


def _field(data: bytes, at: int) -> tuple[bytes | None, int]:
    length, at = varint(data, at)
    if length == 1:
        return None, at
    if length & 1 or (end := at + (length >> 1)) > len(data):
        raise ValueError("the length of a key, value or header is invalid")
    return data[at:end], end


def _headers(data: bytes, at: int) -> tuple[tuple[tuple[str, bytes | None], ...], int]:
    count, at = varint(data, at)
    if count & 1:
        raise ValueError("the number of headers is negative")
    headers = []
    for _ in range(count >> 1):
        name, at = _field(data, at)
        value, at = _field(data, at)
        if name is None:
            raise ValueError("a header has no name")
        headers.append((name.decode(errors="replace"), value))
    return tuple(headers), at
