"""Reads a topic without a group, for the iterators of both clients."""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from functools import partial

from ._assignment import CHUNK, Assignment
from ._connection import Connection
from ._consume_stream import ConsumeStream
from ._consumer import log_gap, log_unreadable, start_at
from ._errors import Error
from ._member import Member
from ._options import MAX_OFFSET, MAX_PARTITION, check_range
from ._records import Gap, Record, Unreadable
from ._retry import Reopening
from ._stop import Stop, wait_for_event
from ._stored import CODECS
from .v1.messages_pb2 import ConsumeRequest, ConsumeStreamStart, PartitionOffset

type Item = list[Record] | Callable[[], object]
"""Records, or a call of one of the application's callbacks."""

# How long a read that must reach an end waits in total without a delivery.
MAX_WAIT = 90.0


class Reader:
    """Hands over one item at a time. An item counts as processed when the next one is requested."""

    def __init__(
        self,
        connection: Connection,
        stop: Stop,
        topic: str,
        /,
        *,
        start: str | datetime = "earliest",
        partition: int | None = None,
        offset: int | None = None,
        until_end: bool = False,
        until_time: datetime | None = None,
        on_caught_up: Callable[[], object] | None = None,
        on_gap: Callable[[Gap], object] = log_gap,
        on_unreadable: Callable[[Unreadable], object] = log_unreadable,
    ) -> None:
        if not isinstance(topic, str) or not topic:
            raise ValueError(f"invalid topic {topic!r}: it must be the name of one topic")
        if partition is not None:
            check_range("partition", partition, 0, MAX_PARTITION)
        self._offsets: dict[int, int] = {}
        if offset is not None:
            check_range("offset", offset, 0, MAX_OFFSET)
            if partition is None:
                raise ValueError("offset needs a partition, because each partition has its own offsets")
            self._offsets[partition] = offset
        if until_time is not None and not isinstance(until_time, datetime):
            raise ValueError(f"invalid until_time {until_time!r}: it must be a datetime")
        self._until_ms = None if until_time is None else start_at(until_time).timestamp_ms
        self._until_end = until_end or until_time is not None
        if self._until_end and on_caught_up is not None:
            raise ValueError("on_caught_up is for a read that continues, so it cannot have until_end or until_time")
        self._connection, self._stop, self._topic, self._partition = connection, stop, topic, partition
        self._start_at, self._on_caught_up = start_at(start), on_caught_up
        self._on_gap, self._on_unreadable = on_gap, on_unreadable
        self._ends: dict[int, int] = {}
        self._reopening = Reopening(False, connection.tally)
        self._items: asyncio.Queue[Item | None] = asyncio.Queue()
        self._task: asyncio.Task[None] | None = None
        self._stream: ConsumeStream | None = None
        self._closed = self._complete = False
        self._waited = self._waiting_since = 0.0
        self._cause: Error | None = None
        """The last failure since the last delivery."""

    async def next(self) -> Item | None:
        """Return the next item, or None at the end or after the stop."""
        if self._closed:
            return None
        if self._task is None:
            self._task = asyncio.create_task(self._run())
            self._task.add_done_callback(lambda _: self._items.put_nowait(None))
        else:
            self._items.task_done()
        item = await self._wait()
        if item is None and not self._stop.is_set():
            self._task.result()
        return item

    def check_complete(self) -> None:
        """When the iteration ends, raise an error unless the read has no end or has reached it."""
        if self._until_end and not self._complete:
            raise Error("CANCELLED", f"the client was stopped before it had read topic {self._topic} to its end")

    def close(self) -> None:
        """Cancel the stream. Call this in the loop of `next`."""
        self._closed = True
        if self._task and not self._task.cancel() and not self._task.cancelled():
            # The application has left its loop before the place of this error.
            self._task.exception()

    async def _wait(self) -> Item | None:
        """Return the next item. Only the time in here counts for MAX_WAIT, because the application can be slow."""
        if not self._until_end and self._on_caught_up is None:
            return await self._items.get()
        while self._waited < MAX_WAIT or not self._items.empty():
            self._waiting_since = time.monotonic()
            try:
                with suppress(TimeoutError):
                    async with asyncio.timeout(MAX_WAIT - self._waited):
                        return await self._items.get()
            finally:
                self._waited += time.monotonic() - self._waiting_since
        text = f"the read of topic {self._topic} is incomplete, because it made no progress for {MAX_WAIT:g} seconds"
        raise Error("DEADLINE_EXCEEDED", f"{text}: {self._cause}" if self._cause else text, retryable=True)

    def _note_progress(self) -> None:
        self._waited = 0.0
        self._waiting_since = time.monotonic()
        self._cause = None

    def _interrupt(self) -> None:
        # After an end with OK, the read is complete if the application has had all records.
        if not (self._stream and self._stream.ended.is_set() and self._stream.error is None):
            self.close()

    async def _offer(self, item: Item) -> None:
        self._items.put_nowait(item)
        await self._items.join()

    async def _run(self) -> None:
        loop = asyncio.get_running_loop()

        def close_soon() -> None:
            # The application may have closed its loop.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(self._interrupt)

        with self._stop._calling(close_soon):
            while not self._stop.is_set() and (error := await self._follow()):
                # The broker's own limit says less than the failure that it has reported before.
                if self._cause is None or error.code != "DEADLINE_EXCEEDED":
                    self._cause = error
                if not self._reopening.can_cure(error):
                    raise error
                await self._reopening.pause(error, self._stop)

    def _request(self) -> ConsumeRequest:
        offsets = self._positions(self._offsets)
        return ConsumeRequest(
            topics=[self._topic], start_at=self._start_at, offsets=offsets, report_failures=True, allow_renewal=True
        )

    def _positions(self, offsets: dict[int, int]) -> list[PartitionOffset]:
        return [PartitionOffset(topic=self._topic, partition=index, offset=at) for index, at in offsets.items()]

    async def _follow(self) -> Error | None:
        """Hand over all that one stream delivers, and return its error."""
        ready: OrderedDict[object, Assignment | Unreadable] = OrderedDict()
        arrived = asyncio.Event()

        def note(news: Assignment | Unreadable) -> None:
            ready[news if isinstance(news, Assignment) else news.partition] = news
            if isinstance(news, Assignment) and news.over.is_set():
                self._offsets.pop(news.partition, None)
                self._ends.pop(news.partition, None)
            arrived.set()

        start = ConsumeStreamStart(
            consume=self._request(),
            batch_codecs=CODECS,
            partitions=[] if self._partition is None else [self._partition],
            until_end=self._until_end,
            ends=self._positions(self._ends),
            until_ms=self._until_ms,
            report_caught_up=self._on_caught_up is not None,
        )
        member = Member()
        self._stream = stream = ConsumeStream(self._connection, member, start, note, note)
        try:
            with stream.ended._calling(arrived.set), stream.caught_up._calling(arrived.set):
                while True:
                    if (callback := self._on_caught_up) is not None and stream.is_backlog_processed():
                        self._on_caught_up = None
                        await self._offer(callback)
                    elif not ready:
                        if stream.ended.is_set():
                            break
                        await wait_for_event(arrived)
                    elif isinstance(news := ready.popitem(last=False)[1], Unreadable):
                        self._cause = news.error
                        await self._offer(partial(self._on_unreadable, news))
                    elif await self._take_turn(news):
                        note(news)
            for assignment in member.assignments.values():
                self._offsets[assignment.partition] = assignment.processed
                if assignment.until is not None:
                    self._ends[assignment.partition] = assignment.until
        finally:
            stream.close()
        if stream.worked:
            self._reopening.reset()
        self._complete = stream.error is None
        return stream.error

    async def _take_turn(self, assignment: Assignment) -> bool:
        """Hand over a partition's next item, and return whether it has more."""
        if assignment.has_work():
            self._note_progress()
        if gap := assignment.decode(CHUNK):
            await self._offer(partial(self._on_gap, gap))
            assignment.gaps_until = gap.end
        elif rows := assignment.rows:
            await self._offer(list(map(assignment.record, rows)))
            assignment.advance(rows[-1][0] + 1)
            assignment.settle()
        return assignment.has_work()
