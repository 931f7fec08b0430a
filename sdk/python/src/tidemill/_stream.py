"""One Consume stream of a transformation, and how far its records have been handled."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

from ._connection import Connection, Stubs
from ._errors import Error
from ._records import Record, decode_record
from ._retry import stream_closed
from ._stop import Stop, cancel, wait_for_event
from .v1.messages_pb2 import ConsumeRequest, ConsumeResponse


class Batch:
    """A response. The thread that runs the handler advances `handled`, and the event loop reads it."""

    def __init__(self, response: ConsumeResponse) -> None:
        self.response = response
        self.size = len(response.records)
        self.handled = 0

    def remaining(self, ended: Stop) -> Iterator[Record]:
        """Yield the unhandled records. Each counts as handled when the next one is requested."""
        for raw in self.response.records[self.handled :]:
            if ended.is_set():
                return
            yield decode_record(raw)
            self.handled += 1

    def current(self) -> Record:
        """Return the first unhandled record."""
        return decode_record(self.response.records[self.handled])


class Stream:
    """Reads ahead of the handler to notice failures and revocations. The broker's window limits how far."""

    def __init__(self) -> None:
        self.ended = Stop()
        """Set when no further record of this stream may be handled."""
        self.error: Error | None = None
        self._responses: deque[ConsumeResponse] = deque()
        self._arrived = asyncio.Event()

    def end(self, error: Error | None = None) -> None:
        """Handle no further record. The first reason counts."""
        if not self.ended.is_set():
            self.error = error
            self.ended.set()

    def is_revoking(self) -> bool:
        """Return whether a rebalance waits for records that have not been handled yet."""
        return any(response.revoked for response in self._responses)

    async def next(self) -> Batch | None:
        """Return the next response, or None once the stream has ended."""
        # Lets commits run even if the handler never waits.
        await asyncio.sleep(0)
        while not self._responses and not self.ended.is_set():
            await wait_for_event(self._arrived)
        return None if self.ended.is_set() else Batch(self._responses.popleft())

    async def _read(self, connection: Connection, request: ConsumeRequest) -> None:
        async def receive(stubs: Stubs) -> None:
            call = stubs.messages.Consume(request)
            try:
                async for response in call:
                    self._responses.append(response)
                    self._arrived.set()
            finally:
                call.cancel()

        try:
            await connection.call(receive)
            self.end(stream_closed())
        except Error as error:
            self.end(error)
        finally:
            self.end()


@asynccontextmanager
async def open_stream(connection: Connection, request: ConsumeRequest, stop: Stop) -> AsyncIterator[Stream]:
    """Stay in the group until the block ends, even after a stop, so that the last commit is accepted."""
    stream, loop = Stream(), asyncio.get_running_loop()
    reader = loop.create_task(stream._read(connection, request))
    try:
        with stop._calling(stream.end), stream.ended._calling(lambda: loop.call_soon_threadsafe(stream._arrived.set)):
            yield stream
    finally:
        stream.end()
        await cancel(reader)
