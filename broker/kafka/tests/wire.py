"""Requests in the flexible encoding, for APIs that the client libraries do not offer."""

import io
import struct

from cluster import wait_until
from test_protocol import Connection

FIND_COORDINATOR, METADATA = 10, 3


def length(n):
    """Encode a compact length."""
    n, out = n + 1, b""
    while n > 127:
        n, out = n >> 7, out + bytes([n & 127 | 128])
    return out + bytes([n])


def encode(layout, value):
    """Encode by a layout: "str", "bytes", "id", a struct format, [element] for an array, or a tuple of fields."""
    if value is None:
        return b"\0"
    if isinstance(layout, tuple):
        return b"".join(encode(*field) for field in zip(layout, value, strict=True)) + b"\0"
    if isinstance(layout, list):
        return length(len(value)) + b"".join(encode(layout[0], element) for element in value)
    if layout == "bytes":
        return length(len(value)) + value
    if layout == "str":
        return length(len(value.encode())) + value.encode()
    return value if layout == "id" else struct.pack(">" + layout, value)


def decode(layout, data):
    """Decode by a layout as for `encode`."""
    if isinstance(layout, tuple):
        fields = tuple(decode(field, data) for field in layout)
        assert data.read(1) == b"\0"
        return fields
    if layout == "id":
        return data.read(16)
    if isinstance(layout, str) and len(layout) == 1:
        return struct.unpack(">" + layout, data.read(struct.calcsize(layout)))[0]
    n, shift = 0, 0
    while (byte := data.read(1)[0]) > 127:
        n, shift = n | (byte & 127) << shift, shift + 7
    n = (n | byte << shift) - 1
    if n < 0:
        return None
    if isinstance(layout, list):
        return [decode(layout[0], data) for _ in range(n)]
    return data.read(n) if layout == "bytes" else data.read(n).decode()


class Flexible(Connection):
    def request(self, api, *values):
        """Send a request of `api`, which is its key, its version and both layouts, and return the response's fields."""
        key, version, request, response = api
        data = io.BytesIO(self.call(key, version, b"\0" + encode(request, values))[1:])
        fields = decode(response, data)
        assert data.read() == b""
        return fields


def coordinator(cluster, key, kind=0):
    """Connect to the coordinator of a group, or of a transactional id if `kind` is 1."""
    api = (FIND_COORDINATOR, 6, ("b", ["str"]), ("i", [("str", "i", "str", "i", "h", "str")]))
    connection, found = Flexible(cluster.kafka), []

    def find():
        found[:] = connection.request(api, kind, [key])[1][0]
        return found[4] == 0

    wait_until("a coordinator", find)
    return Flexible(f"{found[2]}:{found[3]}")


def describe_topic(cluster, name=None, topic_id=bytes(16)):
    """Return the error, the name, the id and the partitions of a topic."""
    partition = ("h", "i", "i", "i", ["i"], ["i"], ["i"])
    response = ("i", [("i", "str", "i", "str")], "str", "i", [("h", "str", "id", "?", [partition], "i")])
    api = (METADATA, 12, ([("id", "str")], "?", "?"), response)
    error, name, topic_id, _, partitions, _ = Flexible(cluster.kafka).request(api, [(topic_id, name)], False, False)[4][
        0
    ]
    return error, name, topic_id, partitions
