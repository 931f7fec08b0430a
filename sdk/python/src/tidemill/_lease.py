"""One leased message, from its arrival until it is settled."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from functools import partial

from ._connection import REQUEST_TIMEOUT, Connection, Stubs
from ._errors import Error, Reject, Retry
from ._options import milliseconds
from ._records import Message, decode_message
from ._retry import log, retry
from .v1 import queues_pb2 as pb

# Even after a short lease has run out, an acknowledgement can still succeed and save a delivery.
MIN_SETTLE_TIME = 5.0
# A lease can last for hours, and a worker that stops should not wait that long for a broker.
MAX_SETTLE_TIME = 120.0
# On a queue without a backoff, a message that always fails would return at once and keep all others waiting.
FIRST_FALLBACK_DELAY_MS = 100
MAX_FALLBACK_DELAY_MS = 30_000


def fallback_delay_ms(deliveries: int) -> int:
    """Return the delay after a failure, which doubles with each earlier delivery."""
    return min(FIRST_FALLBACK_DELAY_MS << min(max(deliveries - 1, 0), 16), MAX_FALLBACK_DELAY_MS)


class Lease:
    """Extends itself until it is closed, and cancels the handler if it is lost."""

    def __init__(self, connection: Connection, queue: str, raw: pb.QueueMessage, lease_ms: int) -> None:
        self.message = decode_message(raw)
        self._connection, self._queue, self._receipts, self._lease_ms = connection, queue, [raw.receipt], lease_ms
        self._handler: asyncio.Future[object] | None = None
        self._failure: BaseException | None = None
        self._ends = time.monotonic() + lease_ms / 1000
        self._expiry = asyncio.get_running_loop().call_later(lease_ms / 1000, self._lose, "it has run out")
        self._keeper = asyncio.create_task(self._keep())

    async def work(self, handler: Callable[[Message], Awaitable[object]]) -> bool:
        """Run the handler, and acknowledge the message if it succeeds. Return whether it is acknowledged."""
        if self.message.cancelled.is_set():
            return False
        self._handler = running = asyncio.ensure_future(handler(self.message))
        await asyncio.wait([running])
        self._handler = None
        failure = asyncio.CancelledError("the handler was cancelled") if running.cancelled() else running.exception()
        if self.message.cancelled.is_set():
            return False
        self._failure = failure
        if failure is None:
            request = pb.AcknowledgeRequest(queue=self._queue, receipts=self._receipts)
            return await self._settle(lambda s: s.queues.Acknowledge(request, timeout=REQUEST_TIMEOUT))
        return False

    async def report_failure(self) -> None:
        """Release or reject the message if its handler has failed."""
        if (failure := self._failure) is None:
            return
        if isinstance(failure, Reject | Retry):
            text = str(failure)
        else:
            log.warning("the handler failed on message %s of %s", self.message.id, self._queue, exc_info=failure)
            text = f"{type(failure).__name__}: {failure}"
        text = text[:1024].encode(errors="replace").decode()
        if isinstance(failure, Reject):
            reject = pb.RejectRequest(queue=self._queue, receipts=self._receipts, error=text)
            await self._settle(lambda s: s.queues.Reject(reject, timeout=REQUEST_TIMEOUT))
        else:
            delay_ms = milliseconds("delay", failure.delay) if isinstance(failure, Retry) else None
            release = pb.ReleaseRequest(queue=self._queue, receipts=self._receipts, error=text, delay_ms=delay_ms)
            release.fallback_delay_ms = fallback_delay_ms(self.message.deliveries)
            await self._settle(lambda s: s.queues.Release(release, timeout=REQUEST_TIMEOUT))

    async def give_back(self) -> None:
        """Release the message without counting this delivery."""
        request = pb.ReleaseRequest(queue=self._queue, receipts=self._receipts, not_started=True)
        await self._settle(lambda s: s.queues.Release(request, timeout=REQUEST_TIMEOUT))

    def close(self) -> None:
        """Stop extending the lease, and cancel the handler if it still runs."""
        self._keeper.cancel()
        self._expiry.cancel()
        if self._handler:
            self.message.cancelled.set()
            self._handler.cancel()
            self._handler = None

    async def _settle(self, send: Callable[[Stubs], Awaitable[pb.SettleResponse]]) -> bool:
        self.close()
        deadline = min(max(self._ends, time.monotonic() + MIN_SETTLE_TIME), time.monotonic() + MAX_SETTLE_TIME)
        try:
            response = await retry(partial(self._connection.call, send), deadline=deadline)
        except Error as error:
            if not error.retryable:
                raise
            log.warning("cannot settle message %s of %s: %s", self.message.id, self._queue, error)
            return False
        for refused in response.refused:
            log.warning("cannot settle message %s of %s: %s", self.message.id, self._queue, refused.error.message)
        return not response.refused

    async def _keep(self) -> None:
        duration = self._lease_ms / 1000
        request = pb.ExtendRequest(queue=self._queue, receipts=self._receipts, lease_ms=self._lease_ms)

        async def extend(stubs: Stubs) -> tuple[float, pb.SettleResponse]:
            return time.monotonic(), await stubs.queues.Extend(request, timeout=min(duration, REQUEST_TIMEOUT))

        while True:
            await asyncio.sleep(self._ends - duration * 2 / 3 - time.monotonic())
            try:
                sent, response = await retry(partial(self._connection.call, extend))
            except Error as error:
                return log.warning("cannot extend the lease of message %s: %s", self.message.id, error)
            if response.refused:
                return self._lose(response.refused[0].error.message)
            self._ends = sent + duration
            self._expiry.cancel()
            left = self._ends - time.monotonic()
            self._expiry = asyncio.get_running_loop().call_later(left, self._lose, "it has run out")

    def _lose(self, reason: str) -> None:
        log.warning("lost the lease of message %s of %s: %s", self.message.id, self._queue, reason)
        self.message.cancelled.set()
        self.close()
