"""Delivers a publish that needs a request of its own: one with an idempotency key, or an atomic one."""

import time

from ._backlog import Backlog
from ._connection import Connection
from ._encoding import Single
from ._errors import Error
from ._lane import Lane, as_error, closed_error, time_left, warn_of_failure
from ._records import Published
from ._retry import Backoff
from .v1.messages_pb2 import PublishRequest, RecordList


class SingleLane(Lane):
    """A lane for one request, so that it takes room and is flushed like any record. All its records are one item."""

    def __init__(self, connection: Connection, backlog: Backlog, timeout: float, single: Single) -> None:
        super().__init__(connection, backlog, timeout)
        self._single = single
        self._in_flight = self._in_doubt = False

    async def deliver(self) -> None:
        """Repeat the request while that is safe and can help."""
        batch, single = self.backlog.first(), self._single
        backoff, deadline = Backoff(), time.monotonic() + self._timeout
        while True:
            self._in_flight = True
            try:
                single.published = await self._publish(batch.items[0], time_left(deadline))
                break
            except Exception as failure:
                self.last_error = error = as_error(failure)
            self._in_flight = False
            self._in_doubt |= error.outcome_unknown
            may_repeat = error.retryable and not (single.atomic and self._in_doubt)
            if not may_repeat or not await backoff.pause(error, deadline=deadline):
                return self._give_up(error)
        self._connection.tally.add("published", single.count)
        batch.settle([0], [single.published[0]], ())

    def abort(self) -> tuple[int, int]:
        """Fail the request. Return how many records were not written, and how many are in doubt."""
        if not any(batch.left for batch in self.backlog.batches):
            return 0, 0
        self._in_doubt |= self._in_flight
        self._give_up(closed_error(self.last_error))
        return (0, self._single.count) if self._in_doubt else (self._single.count, 0)

    async def _publish(self, records: bytes, timeout: float) -> list[Published]:
        single = self._single
        request = PublishRequest(
            topic=self._name,
            records=RecordList.FromString(records).records,
            partition=single.partition,
            idempotency_key=single.idempotency_key,
            atomic=single.atomic,
        )
        response = await self._connection.call(lambda s: s.messages.Publish(request, timeout=timeout))
        if len(response.results) != single.count:
            raise ValueError(f"the response has {len(response.results)} results for {single.count} records")
        for result in response.results:
            if result.HasField("error"):
                raise Error.from_item(result.error)
        return [Published(result.partition, result.offset) for result in response.results]

    def _give_up(self, error: Error) -> None:
        warn_of_failure(self._name, self._single.count, error)
        self._connection.tally.add("publish_failures", self._single.count)
        self.backlog.batches[0].settle([0], [error._with_outcome(self._in_doubt)], ())
