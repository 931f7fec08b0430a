"""Commits a stream's progress while the handler continues."""

import asyncio
import time

from ._connection import LAST_COMMIT_TIMEOUT, REQUEST_TIMEOUT, Connection
from ._errors import Error
from ._retry import is_renewal, retry, warn_of_last_commit
from ._stop import cancel, wait_for_event
from ._stream import Batch, Stream
from .v1.messages_pb2 import CommitProgressRequest, CommitRequest

PROGRESS_INTERVAL = 1.0


async def commit(connection: Connection, batch: Batch, handled: int, timeout: float = REQUEST_TIMEOUT) -> Error | None:
    """Commit that many records of a response. If a partition is refused, return an error that asks for a new stream."""
    if handled == batch.size:
        whole = CommitRequest(token=batch.response.token)
        response = await connection.call(lambda s: s.messages.Commit(whole, timeout=timeout))
    else:
        part = CommitProgressRequest(token=batch.response.token, pending=batch.pending(handled))
        response = await connection.call(lambda s: s.messages.CommitProgress(part, timeout=timeout))
    for refused in response.refused:
        text = f"cannot commit partition {refused.partition} of {refused.topic}: {refused.error.message}"
        return Error(refused.error.code, text, retryable=True)
    return None


class Committer:
    """Has one commit in flight. A token covers the earlier responses, so it always commits the newest position."""

    def __init__(self, connection: Connection, stream: Stream) -> None:
        self._connection, self._stream = connection, stream
        self._current: Batch | None = None
        self._finished: Batch | None = None
        self._committed: tuple[Batch, int] | None = None
        self._due = asyncio.Event()
        self._task = asyncio.create_task(self._run())

    def begin(self, batch: Batch) -> None:
        """Follow the progress within this response."""
        if batch.response.token:
            self._current = batch

    def finish(self, batch: Batch) -> None:
        """Commit this response soon."""
        if batch.response.token:
            self._finished = batch
            self._due.set()

    async def close(self) -> None:
        """Commit the final position if possible."""
        await cancel(self._task)
        deadline = time.monotonic() + LAST_COMMIT_TIMEOUT
        try:
            await retry(lambda: self._commit(max(deadline - time.monotonic(), 1)), deadline=deadline)
        except Error as error:
            # The broker renews a stream when it has all commits, even if the response to the last is still on its way.
            if not is_renewal(self._stream.error):
                warn_of_last_commit(error)

    async def _run(self) -> None:
        try:
            while True:
                await wait_for_event(self._due, PROGRESS_INTERVAL)
                await retry(lambda: self._commit(REQUEST_TIMEOUT))
        except Error as error:
            self._stream.end(error)
        finally:
            self._stream.end()

    async def _commit(self, timeout: float) -> None:
        batch = self._current if self._current and self._current.handled else self._finished or self._current
        if batch is None or (position := (batch, batch.handled)) == self._committed:
            return
        refusal = await commit(self._connection, *position, timeout)
        self._committed = position
        if refusal:
            self._stream.end(refusal)
