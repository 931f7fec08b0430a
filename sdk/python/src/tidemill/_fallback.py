"""Handles the responses of `Consume` in order, for transformations and for brokers without ConsumeStream."""

from collections.abc import Iterator
from functools import partial

from ._committer import Committer, commit
from ._consumer import Consumer, Handler
from ._dead_letters import publish_letter
from ._errors import Error
from ._records import Action, Record, decode_gap, decode_record, decode_unreadable
from ._retry import Attempts, log, retry, warn_of_recreation
from ._stop import Stop
from ._stream import Batch, Stream, open_stream
from .v1.messages_pb2 import ConsumeRequest

# How often a consumer that waits at a paused partition looks for a resumption or a revocation.
PAUSE_CHECK_INTERVAL = 0.1


class Sequential:
    """Calls one handler at a time, so a partition that waits holds up the others."""

    def __init__(self, consumer: Consumer, handler: Handler) -> None:
        self._consumer, self._handler, self._handling = consumer, handler, consumer.handling
        self._warnings: set[str] = set()

    async def follow(self, stop: Stop) -> Error | None:
        """Consume one stream. Return its error, or None after the stop."""
        consumer, request = self._consumer, ConsumeRequest()
        request.CopyFrom(consumer.request)
        follow = self._commit_after
        if self._handling.at_most_once:
            follow, request.max_records = self._commit_before, 1
        if self._handling.concurrency > 1:
            self._warn_once("concurrency is ignored, because it needs brokers of version 0.5.0 or later")
        async with open_stream(consumer.connection, request, stop) as stream:
            if await follow(stream):
                consumer.reopening.reset()
        return stream.error

    async def report(self, batch: Batch) -> None:
        """Pass on what a response has besides records."""
        consumer = self._consumer
        for topic in batch.response.recreated_topics:
            warn_of_recreation(topic)
        for missing in batch.response.gaps:
            await consumer.caller.call(consumer.on_gap, decode_gap(missing.topic, missing.partition, missing.gap))
        for failure in batch.response.failures:
            await consumer.caller.call(consumer.on_unreadable, decode_unreadable(failure))

    async def handle(self, stream: Stream, batch: Batch) -> bool:
        """Handle a response until it is finished or the stream ends, and return whether it is finished."""
        consumer, attempts, singly_until = self._consumer, Attempts(), 0
        while batch.handled < batch.size and await self._wait_while_paused(stream, batch):
            count = 1
            try:
                if not self._handling.batch_size:
                    await consumer.caller.each(self._handler, self._records(stream, batch))
                    continue
                records = batch.next_list(1 if batch.handled < singly_until else self._handling.batch_size)
                count = len(records)
                await consumer.caller.call(self._handler, records)
                batch.handled += count
                consumer.tally.add("handled", count)
            except Exception as error:
                if count > 1:
                    consumer.note_failed_list(error, batch.current(), count)
                    singly_until = batch.handled + count
                elif await self._recover(stream, batch, error, attempts):
                    batch.handled += 1
        return batch.handled == batch.size

    async def _commit_after(self, stream: Stream) -> bool:
        committer, progressed = Committer(self._consumer.connection, stream), False
        try:
            while batch := await stream.next():
                await self.report(batch)
                committer.begin(batch)
                if await self.handle(stream, batch):
                    committer.finish(batch)
                    progressed = True
        finally:
            stream.end()
            await committer.close()
        return progressed

    async def _commit_before(self, stream: Stream) -> bool:
        progressed, connection = False, self._consumer.connection
        while batch := await stream.next():
            await self.report(batch)
            if not batch.response.token or (batch.size and not await self._wait_while_paused(stream, batch)):
                continue
            try:
                refusal = await retry(partial(commit, connection, batch, batch.size), stop=stream.ended)
            except Error as error:
                refusal = error
            if refusal:
                stream.end(refusal)
                break
            progressed = True
            for record in map(decode_record, batch.response.records):
                await self._consumer.call_once(self._handler, [record])
        return progressed

    def _records(self, stream: Stream, batch: Batch) -> Iterator[Record]:
        for record in batch.remaining(stream.ended):
            if self._consumer.pauses.covers(record.topic, record.partition):
                return
            yield record
            self._consumer.tally.add("handled")

    async def _recover(self, stream: Stream, batch: Batch, error: Exception, attempts: Attempts) -> bool:
        """Act on the failure of the current record, and return whether it counts as processed."""
        connection, verdict = self._consumer.connection, await self._consumer.evaluate(error, batch.current(), attempts)
        if not isinstance(verdict, Action):
            return await publish_letter(
                connection, verdict, batch.current, lambda _: _give_way(stream, batch), stream.ended
            )
        if verdict is Action.RETRY:
            await stream.ended.wait(attempts.backoff.next())
            _give_way(stream, batch)
        return verdict is Action.SKIP

    async def _wait_while_paused(self, stream: Stream, batch: Batch) -> bool:
        """Wait until the current record may be handled or the stream has ended, and return whether it may."""
        raw = batch.response.records[batch.handled]
        while not stream.ended.is_set() and self._consumer.pauses.covers(raw.topic, raw.partition):
            self._warn_once("a paused partition holds up the others, because the broker is older than version 0.5.0")
            await stream.ended.wait(PAUSE_CHECK_INTERVAL)
            _give_way(stream, batch)
        return not stream.ended.is_set()

    def _warn_once(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            log.warning(text)


def _give_way(stream: Stream, batch: Batch) -> None:
    """End the stream if a rebalance waits for a record that is not advancing."""
    if batch.response.revoked or stream.is_revoking():
        stream.end(Error("FENCED_MEMBER", "a rebalance waits for a record that fails or is paused", retryable=True))
