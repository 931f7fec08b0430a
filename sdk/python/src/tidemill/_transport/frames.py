"""The framing of HTTP/2 (RFC 9113), as far as a client needs it."""

import struct
from collections.abc import Iterable

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADER = struct.Struct(">IBI")
"""A frame's length and type in one number, its flags, and its stream."""
NUMBER = struct.Struct(">I")
SETTING = struct.Struct(">HI")

DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
ACK, END_STREAM, END_HEADERS, PADDED, HAS_PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20
ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE, MAX_HEADER_LIST_SIZE = range(2, 7)
REFUSED_STREAM, CANCEL, ENHANCE_YOUR_CALM = 7, 8, 11

DEFAULT_WINDOW = 65_535
DEFAULT_FRAME_SIZE = 16_384
MAX_NUMBER = (1 << 31) - 1


def frame(kind: int, flags: int, stream: int, payload: bytes | memoryview = b"") -> bytes:
    """Encode a frame."""
    return HEADER.pack(len(payload) << 8 | kind, flags, stream) + payload


def header_frames(stream: int, headers: Iterable[tuple[str, str]]) -> bytes:
    """Encode a request's headers as literals that are never indexed. hpack's encoder would log the token."""
    # The block first sets the size of its table to 0. A server that has lowered HEADER_TABLE_SIZE insists on that.
    block = b"\x20" + b"".join(b"\x10" + _string(name) + _string(value) for name, value in headers)
    frames = b""
    for start in range(0, len(block), DEFAULT_FRAME_SIZE):
        end = start + DEFAULT_FRAME_SIZE
        flags = END_HEADERS if end >= len(block) else 0
        frames += frame(CONTINUATION if start else HEADERS, flags, stream, block[start:end])
    return frames


def unpadded(flags: int, payload: memoryview) -> memoryview:
    """Remove the padding of a DATA or HEADERS frame."""
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise ValueError("a frame is shorter than its padding")
    return payload[1 : len(payload) - payload[0]]


def _string(text: str) -> bytes:
    raw = text.encode()
    if (length := len(raw)) < 127:
        return bytes([length]) + raw
    prefix, length = [127], length - 127
    while length > 127:
        prefix.append(length & 127 | 128)
        length >>= 7
    return bytes([*prefix, length]) + raw
