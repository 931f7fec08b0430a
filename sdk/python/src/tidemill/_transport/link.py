"""One HTTP/2 connection to a server."""

import asyncio
import math
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import cast

import grpc
import hpack

from .._credentials import Credentials
from .._retry import WAITING_LOG_INTERVAL, log
from . import frames
from .call import Call
from .frames import NUMBER, frame

# What the server may send on a stream before the application has read it.
STREAM_WINDOW = 4 << 20
CONNECTION_WINDOW = 16 << 20
MAX_FRAME_BYTES = 1 << 20
MAX_HEADER_BYTES = 1 << 20
PING_AFTER = 10.0
PING_TIMEOUT = 10.0
# A client that was dropped without closing must not keep its socket for ever.
IDLE_TIMEOUT = 600.0
_RESET_CODES = {frames.CANCEL: grpc.StatusCode.CANCELLED, frames.ENHANCE_YOUR_CALM: grpc.StatusCode.RESOURCE_EXHAUSTED}


@dataclass(slots=True)
class _Stream:
    number: int
    call: Call
    window: int
    """What the client may still send."""
    received: int = 0
    """What the server has sent since its last credit."""
    sent_end: bool = False
    closed: bool = False


class Link(asyncio.BufferedProtocol):
    """Carries calls until it is retired. It runs in the library's loop."""

    def __init__(
        self,
        server: str,
        authority: str,
        credentials: Credentials,
        resubmit: Callable[[Call], object],
        on_retired: Callable[[Link], object],
    ) -> None:
        self.server, self._authority, self._credentials = server, authority, credentials
        self._resubmit, self._on_retired = resubmit, on_retired
        self.context = credentials.context()
        self.retired = False
        self.failure: str | None = None
        self.settled = asyncio.Event()
        """Set when the server's first settings have arrived, or the connection has failed."""
        self._socket: asyncio.Transport | None = None
        self._input, self._filled = memoryview(bytearray(frames.HEADER.size + MAX_FRAME_BYTES)), 0
        self._block, self._block_start = bytearray(), (0, 0)
        self._decoder = hpack.Decoder(MAX_HEADER_BYTES)
        self._streams: dict[int, _Stream] = {}
        self._calls: dict[Call, _Stream] = {}
        self._queued: dict[Call, None] = {}
        self._next_stream, self._max_streams, self._max_frame = 1, frames.MAX_NUMBER, frames.DEFAULT_FRAME_SIZE
        self._window = self._initial_window = frames.DEFAULT_WINDOW
        self._received = 0
        self._heard_at = self._used_at = self._pinged_at = time.monotonic()
        self._warned_at = -math.inf
        self._timer: asyncio.TimerHandle | None = None

    def start(self, call: Call) -> None:
        """Send a request as soon as the server allows another stream."""
        call.carrier = self
        self._queued[call] = None
        self._open_streams()
        self._warn_of_queued_calls()

    def update(self, call: Call) -> None:
        """Act on new outgoing messages, on messages that were read, or on the request's end."""
        if (stream := self._calls.get(call)) is None:
            if call.status:
                self._queued.pop(call, None)
        elif call.status:
            if not (stream.closed and stream.sent_end):
                self._write(frame(frames.RST_STREAM, 0, stream.number, NUMBER.pack(frames.CANCEL)))
            self._remove(stream)
        else:
            self._send(stream)
            self._grant(stream)

    def retire(self) -> None:
        """Take no further calls, and close after the running ones."""
        if not self.retired:
            self.retired = True
            self._on_retired(self)
            queued, self._queued = self._queued, {}
            for call in queued:
                call.carrier = None
                self._resubmit(call)
        if not self._streams:
            self.close(grpc.StatusCode.UNAVAILABLE, "the server closed the connection")

    def close(self, code: grpc.StatusCode, details: str) -> None:
        """End all calls with this status, and close the socket."""
        if self.failure is not None:
            return
        self.failure = details
        if self._timer:
            self._timer.cancel()
        if self._socket:
            self._socket.abort()
        self.retire()
        for call in list(self._calls):
            call.end(code, details)
        self.settled.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the preface."""
        self._socket = cast(asyncio.Transport, transport)
        settings = {
            frames.ENABLE_PUSH: 0,
            frames.INITIAL_WINDOW_SIZE: STREAM_WINDOW,
            frames.MAX_FRAME_SIZE: MAX_FRAME_BYTES,
            frames.MAX_HEADER_LIST_SIZE: MAX_HEADER_BYTES,
        }
        opening = frame(frames.SETTINGS, 0, 0, b"".join(frames.SETTING.pack(*pair) for pair in settings.items()))
        credit = frame(frames.WINDOW_UPDATE, 0, 0, NUMBER.pack(CONNECTION_WINDOW - frames.DEFAULT_WINDOW))
        self._write(frames.PREFACE + opening + credit)

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail the running calls."""
        self._socket = None
        self._fail(str(exc or "") or "the server closed it")

    def get_buffer(self, sizehint: int) -> memoryview:
        """Return the free part of the input buffer."""
        return self._input[self._filled :]

    def buffer_updated(self, nbytes: int) -> None:
        """Act on what has arrived, and keep the rest at the start of the input buffer."""
        self._heard_at = time.monotonic()
        try:
            rest = self._receive_frames(self._input[: self._filled + nbytes])
        except (ValueError, struct.error, hpack.HPACKError) as error:
            return self._fail(f"invalid HTTP/2: {error}")
        self._filled = len(rest)
        self._input[: self._filled] = rest

    def _receive_frames(self, data: memoryview) -> memoryview | bytes:
        """Act on each complete frame, and on the start of a DATA frame. Return what the next bytes continue."""
        while len(data) >= frames.HEADER.size and self.failure is None:
            length_and_kind, flags, number = frames.HEADER.unpack_from(data)
            length, kind, number = length_and_kind >> 8, length_and_kind & 0xFF, number & frames.MAX_NUMBER
            if length > MAX_FRAME_BYTES:
                raise ValueError("a frame is too large; the server may speak another protocol, or need TLS")
            payload = data[frames.HEADER.size : frames.HEADER.size + length]
            if missing := length - len(payload):
                if kind != frames.DATA or flags & frames.PADDED:
                    break
                # The frame is split in two, so that its bytes need not be moved within the buffer.
                self._receive(kind, 0, number, payload)
                return frames.HEADER.pack(missing << 8 | kind, flags, number)
            self._receive(kind, flags, number, payload)
            data = data[frames.HEADER.size + length :]
        return data if self.failure is None else b""

    def _receive(self, kind: int, flags: int, number: int, payload: memoryview) -> None:
        stream = self._streams.get(number)
        if not self.settled.is_set() and kind != frames.SETTINGS:
            raise ValueError("the first frame has no settings")
        if kind == frames.DATA:
            self._receive_data(stream, flags, payload)
        elif kind in (frames.HEADERS, frames.CONTINUATION):
            self._receive_headers(kind, flags, number, payload)
        elif kind == frames.WINDOW_UPDATE:
            credit = NUMBER.unpack(payload)[0] & frames.MAX_NUMBER
            if stream:
                stream.window += credit
                self._send(stream)
            elif number == 0:
                self._window += credit
                self._send_all()
        elif kind == frames.RST_STREAM and stream:
            stream.closed = stream.sent_end = True
            if (reason := NUMBER.unpack(payload)[0]) == frames.REFUSED_STREAM:
                self._refused(stream)
            else:
                code = _RESET_CODES.get(reason, grpc.StatusCode.INTERNAL)
                stream.call.end(code, f"{self.server} reset the stream with the HTTP/2 error {reason}")
        elif kind == frames.SETTINGS and not flags & frames.ACK:
            self._receive_settings(dict(frames.SETTING.iter_unpack(payload)))
        elif kind == frames.PING and not flags & frames.ACK:
            self._write(frame(frames.PING, frames.ACK, 0, payload))
        elif kind == frames.GOAWAY:
            last = NUMBER.unpack_from(payload)[0] & frames.MAX_NUMBER
            self.retire()
            for unseen in [stream for stream in self._streams.values() if stream.number > last]:
                self._refused(unseen)
        elif kind == frames.PUSH_PROMISE:
            raise ValueError("the server pushed a stream")

    def _receive_data(self, stream: _Stream | None, flags: int, payload: memoryview) -> None:
        self._received += len(payload)
        if self._received >= CONNECTION_WINDOW // 4:
            self._write(frame(frames.WINDOW_UPDATE, 0, 0, NUMBER.pack(self._received)))
            self._received = 0
        if stream is None:
            return
        stream.received += len(payload)
        if stream.received > STREAM_WINDOW:
            raise ValueError("the server exceeded a stream's window")
        if stream.call.receive_data(frames.unpadded(flags, payload)):
            self._credentials.worked()
        if flags & frames.END_STREAM:
            stream.closed = True
            stream.call.end(grpc.StatusCode.INTERNAL, "the response ended without a status")
        self._grant(stream)

    def _receive_headers(self, kind: int, flags: int, number: int, payload: memoryview) -> None:
        if kind == frames.HEADERS:
            self._block_start = number, flags
            self._block[:] = frames.unpadded(flags, payload)[5 if flags & frames.HAS_PRIORITY else 0 :]
        elif number != self._block_start[0] or len(self._block) + len(payload) > MAX_HEADER_BYTES:
            raise ValueError("the headers are too large, or belong to another stream")
        else:
            self._block += payload
        if not flags & frames.END_HEADERS:
            return
        # Even the headers of a cancelled call change the decoder's table.
        decoded = self._decoder.decode(bytes(self._block), raw=True)
        headers = [(name.decode(errors="replace"), value.decode(errors="replace")) for name, value in decoded]
        # The server checks a certificate only when the connection opens, so a replaced one needs a new connection.
        if ("grpc-status", "16") in headers and self._credentials.context() is not self.context:
            self.retire()
        if stream := self._streams.get(number):
            stream.closed = bool(self._block_start[1] & frames.END_STREAM)
            stream.call.receive_headers(headers, stream.closed)

    def _receive_settings(self, settings: dict[int, int]) -> None:
        self._write(frame(frames.SETTINGS, frames.ACK, 0))
        self._max_streams = settings.get(frames.MAX_CONCURRENT_STREAMS, self._max_streams)
        self._max_frame = settings.get(frames.MAX_FRAME_SIZE, self._max_frame)
        if not frames.DEFAULT_FRAME_SIZE <= self._max_frame < 1 << 24:
            raise ValueError(f"the frame size {self._max_frame} is out of range")
        change = settings.get(frames.INITIAL_WINDOW_SIZE, self._initial_window) - self._initial_window
        self._initial_window += change
        for stream in self._streams.values():
            stream.window += change
        self._send_all()
        self._open_streams()
        if not self.settled.is_set():
            self.settled.set()
            self._keep_alive()

    def _open_streams(self) -> None:
        while self._queued and len(self._streams) < self._max_streams:
            del self._queued[call := next(iter(self._queued))]
            if call.status:
                continue
            stream = _Stream(self._next_stream, call, self._initial_window)
            self._streams[stream.number] = self._calls[call] = stream
            self._next_stream += 2
            scheme = "https" if self.context else "http"
            headers = [
                (":method", "POST"),
                (":scheme", scheme),
                (":path", call.method),
                (":authority", self._authority),
            ]
            headers += call.headers()
            if token := self._credentials.token():
                headers.append(("authorization", f"Bearer {token}"))
            self._send(stream, frames.header_frames(stream.number, headers))
            if self._next_stream > frames.MAX_NUMBER:
                self.retire()

    def _warn_of_queued_calls(self) -> None:
        if self._queued and (now := time.monotonic()) - self._warned_at >= WAITING_LOG_INTERVAL:
            self._warned_at = now
            text = "%d requests wait, because %s allows only %d at once on a connection: "
            text += "end some streams, or use another client for them"
            log.warning(text, len(self._queued), self.server, self._max_streams)

    def _send_all(self) -> None:
        for stream in list(self._streams.values()):
            self._send(stream)

    def _send(self, stream: _Stream, headers: bytes = b"") -> None:
        """Write what the windows allow."""
        # Another thread sets `written` after its last message, so it must be read first.
        call, written, output = stream.call, stream.call.written, [headers] if headers else []
        while call.outgoing and not stream.sent_end and (room := min(self._window, stream.window, self._max_frame)) > 0:
            part, rest = call.outgoing[0][:room], call.outgoing[0][room:]
            if rest:
                call.outgoing[0] = rest
            else:
                call.outgoing.popleft()
            self._window -= len(part)
            stream.window -= len(part)
            stream.sent_end = written and not call.outgoing
            output.append(frame(frames.DATA, frames.END_STREAM if stream.sent_end else 0, stream.number, part))
        if written and not call.outgoing and not stream.sent_end:
            stream.sent_end = True
            output.append(frame(frames.DATA, frames.END_STREAM, stream.number))
        if output:
            self._write(b"".join(output))
            call.sent = True
            call.changed()

    def _grant(self, stream: _Stream) -> None:
        """Renew the server's credit, unless the application is behind."""
        call = stream.call
        call.throttled = stream.received >= STREAM_WINDOW // 2
        if call.throttled and not call.incoming and not call.status:
            self._write(frame(frames.WINDOW_UPDATE, 0, stream.number, NUMBER.pack(stream.received)))
            call.throttled, stream.received = False, 0

    def _refused(self, stream: _Stream) -> None:
        if stream.call.rewind():
            self._remove(stream)
            self._resubmit(stream.call)
        else:
            stream.call.end(grpc.StatusCode.UNAVAILABLE, f"{self.server} refused the stream")

    def _remove(self, stream: _Stream) -> None:
        del self._streams[stream.number], self._calls[stream.call]
        self._used_at = time.monotonic()
        if self.retired:
            self.retire()
        else:
            self._open_streams()

    def _keep_alive(self) -> None:
        now = time.monotonic()
        if self._pinged_at > self._heard_at:
            return self._fail(f"it did not answer a ping within {PING_TIMEOUT:g} seconds")
        if not self._streams and now - self._used_at > IDLE_TIMEOUT:
            return self.retire()
        self._warn_of_queued_calls()
        if (delay := self._heard_at + PING_AFTER - now) <= 0:
            self._write(frame(frames.PING, 0, 0, bytes(8)))
            self._pinged_at, delay = now, PING_TIMEOUT
        self._timer = asyncio.get_running_loop().call_later(delay, self._keep_alive)

    def _fail(self, reason: str) -> None:
        self.close(grpc.StatusCode.UNAVAILABLE, f"the connection to {self.server} failed: {reason}")

    def _write(self, data: bytes) -> None:
        if self._socket and self.failure is None and not self._socket.is_closing():
            self._socket.write(data)
