"""Gives a consumer's member one ConsumeStream after the other, until it has left its group."""

import asyncio
from collections.abc import Callable

from ._assignment import Assignment
from ._connection import LAST_COMMIT_TIMEOUT
from ._consume_stream import ConsumeStream
from ._consumer import Consumer
from ._dead_letters import check_topic
from ._errors import Error
from ._member import Member
from ._options import give_up_after_ms
from ._records import Unreadable
from ._retry import is_renewal, warn_of_last_commit
from ._slots import Slots
from ._stop import Stop
from ._stored import CODECS
from .v1.messages_pb2 import ConsumeStreamStart


class Session:
    """After the stop, it opens a stream only to keep the partitions of running handlers, or to commit progress."""

    def __init__(
        self,
        consumer: Consumer,
        member: Member,
        slots: Slots,
        stop: Stop,
        on_change: Callable[[Assignment], None],
        on_unreadable: Callable[[Unreadable], None],
        on_failure: Callable[[Exception], None],
    ) -> None:
        """`on_failure` gets an error that ends the consumer. The other callbacks are those of ConsumeStream."""
        self._consumer, self._member, self._slots, self._stop = consumer, member, slots, stop
        self._on_change, self._on_unreadable, self._on_failure = on_change, on_unreadable, on_failure
        self._stream: ConsumeStream | None = None
        self._leaving = self._abandoned = False
        self._broken: Error | None = None
        """The error of the last stream that the broker had accepted."""
        self._task = asyncio.create_task(self._run())

    def commit_now(self, assignment: Assignment) -> None:
        """While the member is sure, ask for an immediate commit of an assignment's progress."""
        assert self._stream
        self._stream.commit_now(assignment)

    def abandon(self) -> None:
        """Report the progress once, and drop all assignments, so that no later result counts."""
        self._send_last()
        self._abandoned = True
        self._member.forget()

    async def leave(self) -> None:
        """Commit and leave the group."""
        self._send_last()
        if self._is_connected() or self._member.has_uncommitted():
            await asyncio.wait([self._task], timeout=LAST_COMMIT_TIMEOUT)
            if not self._task.done():
                self.report_timeout()

    def report_timeout(self) -> None:
        """Fail if the broker has not confirmed all progress in time, and otherwise only warn."""
        if self._member.has_uncommitted():
            self._on_failure(_timeout() if self._is_connected() or not self._broken else self._broken)
        else:
            warn_of_last_commit(_timeout())

    async def crash(self) -> None:
        """Commit without leaving, so that the broker counts a crash at the first unprocessed record after `close`."""

        async def commit() -> None:
            for assignment in list(self._member.assignments.values()):
                await assignment.is_committed(lambda: True)

        _, unfinished = await asyncio.wait([asyncio.create_task(commit())], timeout=LAST_COMMIT_TIMEOUT)
        if unfinished:
            warn_of_last_commit(_timeout())

    def close(self) -> None:
        """Cancel the stream, and drop all assignments."""
        self._task.cancel()
        if self._stream:
            self._stream.close()
        self._member.forget()

    async def _run(self) -> None:
        consumer, member, reopening = self._consumer, self._member, self._consumer.reopening
        try:
            if topic := consumer.handling.dead_letter_topic:
                await check_topic(consumer.connection, topic, reopening, self._stop)
            while self._needs_stream():
                stream = await self._follow()
                if (error := stream.error) is None:
                    return
                if self._abandoned:
                    if stream.accepted and not is_renewal(error):
                        warn_of_last_commit(error)
                    return
                if stream.accepted:
                    self._broken = error
                if not reopening.can_cure(error):
                    raise error
                if not self._needs_stream():
                    return
                if stream.worked or stream.confirmed:
                    reopening.reset(hurry=bool(member.token))
                await reopening.pause(error, Stop(), at_once=stream.confirmed)
        except Exception as failure:
            self._on_failure(failure)
        finally:
            member.forget()

    async def _follow(self) -> ConsumeStream:
        """Open a stream, and return it when it has ended."""
        consumer, member = self._consumer, self._member
        start = ConsumeStreamStart(
            consume=consumer.request,
            batch_codecs=CODECS,
            resumption=member.resumption(),
            dead_letter_topic=consumer.handling.dead_letter_topic,
            give_up_after_ms=give_up_after_ms(consumer.handling.give_up_after),
            max_attempts=consumer.handling.max_attempts,
            transform=consumer.encoder is not None,
        )
        seeks = consumer.handling.on_assigned is not None
        self._stream = stream = ConsumeStream(
            consumer.connection, member, start, self._on_change, self._on_unreadable, seeks=seeks
        )
        if self._leaving:
            stream.send_last()
        with stream.ended._calling(member.interrupt):
            await stream.ended.wait()
        self._slots.clear()
        self._stream = None
        return stream

    def _send_last(self) -> None:
        """Let this stream and any later one only report the progress."""
        self._leaving = True
        if self._stream:
            self._stream.send_last()

    def _is_connected(self) -> bool:
        return self._stream is not None and self._stream.accepted

    def _needs_stream(self) -> bool:
        return not self._stop.is_set() or (bool(self._member.token) and self._is_unfinished())

    def _is_unfinished(self) -> bool:
        return self._slots.is_busy() or self._member.has_uncommitted()


def _timeout() -> Error:
    text = f"the broker did not confirm the last commit within {LAST_COMMIT_TIMEOUT:g} seconds"
    return Error("DEADLINE_EXCEEDED", text, retryable=True)
