"""A Kafka client that sends exactly one request for each call, and does not look at records."""

import socket
import struct
from collections.abc import Sequence
from typing import Any, Self

from cluster import WAIT_LIMIT_SECONDS, CheckError

LATEST, LARGEST_TIMESTAMP = -1, -3
# The defaults of Kafka's Java consumer.
RESPONSE_BYTES, PARTITION_BYTES = 50 << 20, 1 << 20
# Of a batch's header: its base offset, its length after these two fields, and its last offset's delta.
BATCH = struct.Struct(">qi11xi")


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(items: Sequence[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


class Connection:
    """A connection to a broker that owns all partitions."""

    def __init__(self, address: str) -> None:
        host, _, port = address.partition(":")
        self.socket = socket.create_connection((host, int(port)), WAIT_LIMIT_SECONDS)
        self.input = self.socket.makefile("rb")
        self.buffer = memoryview(bytearray(2 * RESPONSE_BYTES))
        # The part of the last response that has not been parsed.
        self.rest = self.buffer[:0]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.input.close()
        self.socket.close()

    def call(self, api: int, version: int, body: bytes) -> None:
        request = struct.pack(">hhi", api, version, 0) + string("bench") + body
        self.socket.sendall(struct.pack(">i", len(request)) + request)
        size = int.from_bytes(self.input.read(4))
        if size < 4 or self.input.readinto(self.buffer[:size]) != size:
            raise CheckError(f"the broker sent no whole response to a request of API {api}")
        self.rest = self.buffer[4:size]

    def skip(self, size: int) -> memoryview:
        skipped, self.rest = self.rest[:size], self.rest[size:]
        return skipped

    def take(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(layout, self.skip(struct.calcsize(layout)))

    def offset_at(self, topic: str, timestamp: int, *, committed: bool = False) -> int:
        """Look up an offset of partition 0 with ListOffsets v7, the first version with `LARGEST_TIMESTAMP`."""
        # This version has compact strings and arrays, and tags. Short lengths take one byte.
        name = bytes([len(topic) + 1]) + topic.encode()
        partition = struct.pack(">iiq", 0, -1, timestamp)
        self.call(2, 7, b"\0" + struct.pack(">i?", -1, committed) + b"\2" + name + b"\2" + partition + b"\0\0\0")
        error, offset = self.take(f">6x{len(name)}x5xh8xq")
        if error or offset < 0:
            raise CheckError(f"ListOffsets of {topic} at {timestamp} returned error {error} and offset {offset}")
        return int(offset)

    def committed_end(self, topic: str) -> int:
        return self.offset_at(topic, LATEST, committed=True)

    def replay(self, topic: str, partitions: Sequence[int]) -> int:
        """Read these partitions from their start to their end with Fetch v11, and return the number of records."""
        offsets, records = dict.fromkeys(partitions, 0), 0
        while offsets:
            wanted = [struct.pack(">iiqqi", p, -1, offset, -1, PARTITION_BYTES) for p, offset in offsets.items()]
            header = struct.pack(">iiiibii", -1, 500, 1, RESPONSE_BYTES, 0, 0, -1)
            self.call(1, 11, header + array([string(topic) + array(wanted)]) + array([]) + string(""))
            if error := self.take(">4xh4x")[0]:
                raise CheckError(f"Fetch of {topic} returned error {error}")
            for _ in range(self.take(f">4x{len(string(topic))}xi")[0]):
                partition, error, end, aborted = self.take(">ihq16xi")
                if error:
                    raise CheckError(f"Fetch of {topic}, partition {partition}, returned error {error}")
                self.skip(16 * max(aborted, 0))
                batches = self.skip(max(self.take(">4xi")[0], 0))
                offsets[partition] = offset_after(batches, offsets[partition])
                if offsets[partition] == end:
                    records += offsets.pop(partition)
        return records


def offset_after(batches: memoryview, offset: int) -> int:
    """Return the offset after the last whole batch. Fails if the batches leave out an offset from `offset` on."""
    at = 0
    while at + BATCH.size <= len(batches):
        base, length, last_delta = BATCH.unpack_from(batches, at)
        at += 12 + length
        if at > len(batches):
            break
        if not base <= offset <= base + last_delta:
            raise CheckError(f"a fetch returned the offsets {base} to {base + last_delta} instead of {offset}")
        offset = base + last_delta + 1
    return offset
