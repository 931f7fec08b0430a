"""Runs handlers for the messages of a queue."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine

from ._connection import REQUEST_TIMEOUT, Connection, Stubs
from ._durations import Duration, seconds
from ._errors import Error
from ._lease import Lease
from ._options import MAX_CONCURRENCY, check_range, member_name, milliseconds
from ._records import Message
from ._retry import Reopening, log, stream_closed
from ._settler import Settler
from ._stop import Stop, cancel, wait_for_event
from .v1.queues_pb2 import DescribeQueueRequest, ReceiveNext, ReceiveResponse, ReceiveStreamRequest

MAX_PREFETCH = 10_000
# A stopping worker reads on for this long if it has credit left. Otherwise, a message that is already on its way would
# stay leased to nobody.
DRAIN_TIME = 1.0


class Worker:
    """Holds at most `concurrency` plus `prefetch` messages, in chains whose messages run one after the other."""

    def __init__(
        self,
        connection: Connection,
        queue: str,
        handler: Callable[[Message], Awaitable[object]],
        concurrency: int,
        *,
        name: str = "",
        prefetch: int = 0,
        lease: Duration | None = None,
        wait_for_creation: bool = False,
        stop: Stop | None = None,
    ) -> None:
        check_range("concurrency", concurrency, 1, MAX_CONCURRENCY)
        check_range("prefetch", prefetch, 0, MAX_PREFETCH)
        if lease is not None and not 0 < seconds(lease) <= 12 * 3600:
            raise ValueError(f"invalid lease {lease}: it must be more than 0 seconds and at most 12 hours")
        self._connection, self._queue, self._handler = connection, queue, handler
        self._capacity, self._slots = concurrency + prefetch, asyncio.Semaphore(concurrency)
        self._settler = Settler(connection, queue, member_name(name), self._spawn, self)
        self._lease_ms, self.stop = milliseconds("lease", lease), stop
        self._fifo: bool | None = None
        self._held: set[Lease] = set()
        self._chains: dict[object, deque[Lease]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._freed = asyncio.Event()
        self._credit = 0
        self._exhausted = False
        """Whether a stream is open, and has used all its credit."""
        self._reopening = Reopening(wait_for_creation, connection.tally)
        self._failure: BaseException | None = None
        self._stopping = Stop()

    async def run(self, stop: Stop) -> None:
        """Work until the stop, or until an error that no retry can cure."""
        receiver = self._spawn(self._receive())
        try:
            with stop._calling(self._stopping.set):
                await self._stopping.wait()
            for chain in self._chains.values():
                self._spawn(self._give_back(self._unstarted(chain)))
                # A chain that waits for a handler must return its first message now, too.
                self._slots.release()
            if self._credit:
                await asyncio.wait([receiver], timeout=DRAIN_TIME)
            await cancel(receiver)
            while self._tasks:
                await asyncio.wait(self._tasks)
        finally:
            for task in self._tasks:
                task.cancel()
            for lease in self._held:
                lease.close()
        if self._failure:
            raise self._failure

    def wanted_next(self) -> ReceiveNext | None:
        """Let the next leases share an acknowledgement's write, unless the stream already waits for messages."""
        return ReceiveNext(lease_ms=self._lease_ms) if self._exhausted and not self._stopping.is_set() else None

    def accept(self, response: ReceiveResponse) -> None:
        """Take the messages from the stream or from an acknowledgement."""
        if response.read_error:
            log.warning("queue %s cannot read a partition: %s", self._queue, response.read_error)
        for raw in response.messages:
            self._hold(Lease(self._settler, raw, response.lease_ms))

    def _spawn(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        def finished(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()) is not None:
                self._failure = self._failure or error
                self._stopping.set()

        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(finished)
        return task

    async def _receive(self) -> None:
        while not self._stopping.is_set():
            try:
                if self._fifo is None:
                    self._fifo = await self._is_fifo()
                await self._connection.call(self._read)
                error = stream_closed()
            except Error as failure:
                error = failure
            if error.code == "UNKNOWN_QUEUE":
                # A new queue of this name can be of the other kind.
                self._fifo = None
            if not self._reopening.can_cure(error):
                self._failure = self._failure or error
                self._stopping.set()
            await self._reopening.pause(error, self._stopping)

    async def _is_fifo(self) -> bool:
        request = DescribeQueueRequest(name=self._queue)
        try:
            return (
                await self._connection.call(lambda s: s.queues.DescribeQueue(request, timeout=REQUEST_TIMEOUT))
            ).fifo
        except Error as error:
            if error.code != "PERMISSION_DENIED":
                raise
            # Keeping the order of each key is correct for any queue.
            return True

    async def _read(self, stubs: Stubs) -> None:
        self._freed = asyncio.Event()
        call = stubs.queues.ReceiveStream(self._grants(self._freed))
        try:
            async for response in call:
                self._reopening.reset()
                self._credit -= len(response.messages)
                self._exhausted = self._credit <= 0
                self.accept(response)
                if self._stopping.is_set() and self._credit <= 0:
                    return
        finally:
            call.cancel()
            self._credit = 0
            self._exhausted = False
            freed, self._freed = self._freed, asyncio.Event()
            freed.set()

    async def _grants(self, freed: asyncio.Event) -> AsyncIterator[ReceiveStreamRequest]:
        """Grant credit for the free capacity, until the stream that `freed` belongs to ends."""
        while freed is self._freed and not self._stopping.is_set():
            if (free := self._capacity - len(self._held) - self._credit) > 0:
                self._credit += free
                self._exhausted = False
                yield ReceiveStreamRequest(
                    queue=self._queue,
                    credit=free,
                    lease_ms=self._lease_ms,
                    allow_renewal=True,
                    worker_name=self._settler.worker_name,
                )
            else:
                await wait_for_event(freed)

    def _hold(self, lease: Lease) -> None:
        self._held.add(lease)
        key = lease.message.key if self._fifo and lease.message.key is not None else lease
        if self._stopping.is_set():
            self._spawn(self._give_back([lease]))
        elif key in self._chains:
            self._chains[key].append(lease)
        else:
            self._chains[key] = deque([lease])
            self._spawn(self._work(key))

    async def _work(self, key: object) -> None:
        """Run a chain. Its first message stays in it while it runs."""
        chain = self._chains[key]
        try:
            while chain and not self._stopping.is_set():
                async with self._slots:
                    if self._stopping.is_set():
                        break
                    succeeded = await chain[0].work(self._handler)
                if not (succeeded and await chain[0].acknowledge()):
                    # The later messages return first, while this lease still keeps them from other workers.
                    await self._give_back(self._unstarted(chain))
                    await chain[0].report_failure()
                    self._drop(chain.popleft())
                    break
                self._drop(chain.popleft())
        finally:
            del self._chains[key]
        if chain:
            await self._give_back(list(chain))

    @staticmethod
    def _unstarted(chain: deque[Lease]) -> list[Lease]:
        return [chain.pop() for _ in range(len(chain) - 1)]

    async def _give_back(self, leases: list[Lease]) -> None:
        await asyncio.gather(*(lease.give_back() for lease in leases))
        for lease in leases:
            self._drop(lease)

    def _drop(self, lease: Lease) -> None:
        lease.close()
        self._held.discard(lease)
        self._freed.set()
