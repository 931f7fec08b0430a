"""One period in which a member reads a partition: its queued records, and what the broker has yet to learn."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterator
from copy import copy
from functools import partial
from itertools import chain, islice

from ._errors import Error
from ._outputs import Outputs
from ._records import Gap, Row, decode_gap, decode_row, to_record
from ._retry import Attempts
from ._stop import Stop, wait_for_event
from ._stored import StoredBatch, decode_batch
from .v1 import messages_pb2 as pb

# How many records are decoded at once for a handler of single records, or for an iterator.
CHUNK = 2000
# Queued deliveries are decoded together up to this size, because each turn costs a switch of threads and a report.
# It is half of a partition's share of the window, so the broker can refill the other half meanwhile.
CHUNK_BYTES = 2 << 20


class _Delivery:
    """A copy of a PartitionDelivery, except for large batches. The original would keep its whole response in memory."""

    def __init__(self, topic: str, partition: int, raw: pb.PartitionDelivery, first: list[StoredBatch]) -> None:
        self.offset, self.next_offset, self.arrived = raw.offset, raw.next_offset, time.monotonic()
        self.gap = decode_gap(topic, partition, raw.gap) if raw.HasField("gap") else None
        self._batches = first + [(own.base_offset, data := own.batch, 0, len(data)) for own in raw.batches]
        self.size = sum(end - start for _, _, start, end in self._batches)
        self._records = pb.RecordList(records=raw.records).records if raw.records else ()
        self._originals = {own.position: (own.timestamp_ms, own.offset) for own in raw.redriven}
        self.letter = copy(raw.pending_letter) if raw.HasField("pending_letter") else None
        self.can_join = bool(self._batches) and not (self.gap or self.letter is not None or raw.isolated)
        """Whether it may be decoded before the records of earlier deliveries are processed."""

    def rows(self, place: str, processed: int) -> Iterator[Row]:
        start, end = max(self.offset, processed), self.next_offset
        rows: Iterator[Row]
        if self._records:
            rows = (decode_row(raw) for raw in self._records if raw.offset >= start)
        else:
            rows = chain.from_iterable(decode_batch(place, batch, start, end) for batch in self._batches)
        return map(self._as_original, rows) if self._originals else rows

    def _as_original(self, row: Row) -> Row:
        original = self._originals.get(row[0])
        return row[:4] + original if original else row


class Assignment:
    """It belongs to an event loop. While it is `running`, a handler's thread may advance `rows` and its progress."""

    def __init__(
        self, raw: pb.PartitionAssignment, changed: Callable[[Assignment, bool], None], *, transforms: bool, seeks: bool
    ) -> None:
        """`changed` asks for an update to be sent: at once, or else soon."""
        self.id, self.topic, self.partition = raw.id, raw.topic, raw.partition
        self.record = partial(to_record, raw.topic, raw.partition)
        """Returns a new Record for a row."""
        self.until = raw.end if raw.HasField("end") else None
        self.processed = self._first = self._reported = self.received = self._committed = raw.offset
        self.rows: deque[Row] = deque()
        """The decoded records that are not processed yet."""
        self.halted = Stop()
        """Set when no further call may start."""
        self.over = Stop()
        """Set when it is lost or released."""
        self.running = self.revoked = False
        self.isolated = False
        """Whether the broker delivers nothing more until the last delivery is processed."""
        self.waiting = False
        """Whether it waits for a backoff or a dead letter."""
        self.backing_off = False
        """Whether that wait may be long, so that the records should stay on the broker."""
        self.filling: asyncio.TimerHandle | None = None
        """Ends the wait for a list to fill."""
        self.attempts = Attempts()
        self.singly_until = 0
        """The end of the last list that has failed."""
        self.gaps_until = 0
        """The end of the last gap that the application knows."""
        self.given_up_until = 0
        """The position after the last record that the broker has made a dead letter."""
        self.outputs = Outputs() if transforms else None
        self.refused = copy(raw.refused) if raw.HasField("refused") else None
        """The record whose next call fails, because the broker has refused one of its outputs."""
        self.needs_start = seeks
        """Whether the application has yet to choose where it starts."""
        self._seeking = self._seek_due = False
        """Whether no delivery has followed the seek yet, and whether this stream has yet to send it."""
        self._changed, self._grant = changed, raw.grant
        self._queued: deque[_Delivery] = deque()
        self._backlog_ended = False
        """Whether no delivery has been queued since `end_backlog`."""
        self._opened: deque[tuple[int, float]] = deque()
        self._decoding: Iterator[Row] | None = None
        self._rewinds = 0
        self._held = pb.PARTITION_ACTION_RESUME
        self._actions: list[pb.PartitionAction] = []
        self._failures, self._error, self._failing_at = 0, "", -1
        self._failed: pb.FailedRecord | None = None
        self._confirmation = asyncio.Event()

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition}"

    def receive(self, delivery: pb.PartitionDelivery, first: list[StoredBatch]) -> None:
        """Queue a delivery, unless the broker sent it before it knew of the last pause or back-off.

        `first` has the batches that precede its own.
        """
        self.received = max(self.received, delivery.next_offset)
        if delivery.rewinds >= self._rewinds and not self.over.is_set():
            self.isolated = delivery.isolated
            self._seeking = False
            self._queued.append(own := _Delivery(self.topic, self.partition, delivery, first))
            if self._backlog_ended:
                own.can_join = self._backlog_ended = False

    def end_backlog(self) -> int:
        """Return the end of what has arrived. Later deliveries share no turn with it."""
        self._backlog_ended = True
        return self.received

    def has_work(self) -> bool:
        """Return whether there is something to decode or to handle."""
        return bool(self.needs_start or self._queued or self._decoding or (self.rows and not self.filling))

    def decode(self, count: int, *, across_deliveries: bool = False) -> Gap | None:
        """Fill `rows` up to `count`. It stops at a new gap and returns that, until `gaps_until` covers it.

        Without `across_deliveries`, only empty `rows` get further deliveries, and those share CHUNK_BYTES.
        """
        room = 0 if self.rows else CHUNK_BYTES
        while (missing := count - len(self.rows)) > 0:
            if self._decoding is None:
                if not self._queued:
                    break
                room -= self._queued[0].size
                if self.rows and not across_deliveries:
                    if room >= 0 and self._join(missing):
                        continue
                    break
                if (gap := self._queued[0].gap) and gap.end > self.gaps_until:
                    return gap._replace(start=max(gap.start, self.gaps_until))
                delivery = self._queued.popleft()
                if delivery.letter is not None and delivery.letter.offset >= self.processed:
                    self.give_up(delivery.letter)
                self._opened.append((delivery.next_offset, delivery.arrived))
                self._decoding = delivery.rows(str(self), self.processed)
            self.rows.extend(islice(self._decoding, missing))
            if len(self.rows) < count:
                self._decoding = None
        self.settle()
        return None

    def _join(self, limit: int) -> bool:
        """Add up to `limit` records of the next delivery to `rows`. Return False if it needs a turn of its own."""
        delivery = self._queued[0]
        if not delivery.can_join:
            return False
        rest = delivery.rows(str(self), self.processed)
        try:
            first = list(islice(rest, limit))
        except Error:
            # Its own turn raises the error, after the earlier records are processed.
            delivery.can_join = False
            return False
        self._queued.popleft()
        self._opened.append((delivery.next_offset, delivery.arrived))
        self.rows.extend(first)
        self._decoding = rest if len(first) == limit else None
        return True

    def first_arrived(self) -> float:
        """Return when the first of `rows` arrived."""
        return self._opened[0][1]

    def advance(self, offset: int) -> None:
        """Count everything before an offset as processed."""
        rows = self.rows
        while rows and rows[0][0] < offset:
            rows.popleft()
        self.processed = max(self.processed, offset)

    def give_up(self, letter: pb.GivenUpInput) -> None:
        """Pass a transformation's first unprocessed record, which the same transaction makes a dead letter."""
        assert self.outputs
        self.outputs.add_letter(letter)
        self.advance(letter.offset + 1)

    def seek(self, position: int) -> None:
        """Start at another position. No record may have been handled."""
        self._drop()
        self.processed = self._first = self._reported = self.received = position
        self._committed = min(self._committed, position)
        self._rewinds += 1
        self._seeking = self._seek_due = True
        self._changed(self, True)

    def settle(self, *, at_once: bool = False) -> None:
        """Pass the offsets that have no records, and have the progress reported."""
        if self.rows:
            self.advance(self.rows[0][0])
        elif self._opened and self._decoding is None:
            self.advance(self._opened[-1][0])
        while self._opened and self._opened[0][0] <= self.processed:
            self._opened.popleft()
            at_once = True
        self._changed(self, at_once)

    def note_failure(self, text: str, offset: int = -1) -> None:
        """Have a failure reported. The partition is failing until the record at `offset` is processed."""
        self._failures, self._error, self._failing_at = self._failures + 1, text, offset
        self._changed(self, False)

    def note_failed_call(self, position: int) -> None:
        """Have a failed call for one record reported, from which the broker decides when to give the record up."""
        earlier = self._failed.calls if self._failed and self._failed.offset == position else 0
        self._failed = pb.FailedRecord(offset=position, calls=earlier + 1)
        self._changed(self, False)

    def note_dead_letter(self, position: int) -> bool:
        """Forget a record that the broker has given up. Return False if the broker only repeats that after a rewind."""
        if position < self.given_up_until:
            return False
        self.given_up_until = position + 1
        if self.attempts.are_for(self.topic, self.partition, position):
            self.attempts = Attempts()
        return True

    def hold(self, *, paused: bool) -> None:
        """Leave the records on the broker during a pause or a long wait, and ask for them again afterwards."""
        action = pb.PARTITION_ACTION_RESUME
        if paused:
            action = pb.PARTITION_ACTION_PAUSE
        elif self.waiting and (self.backing_off or self._held != pb.PARTITION_ACTION_RESUME):
            action = pb.PARTITION_ACTION_BACK_OFF
        if action != self._held:
            if action != pb.PARTITION_ACTION_RESUME:
                self._drop()
                self._rewinds += 1
            self._held = action
            self._send(action)

    def release(self) -> None:
        """Confirm the revocation."""
        self._send(pb.PARTITION_ACTION_RELEASE)
        self.end()

    def _send(self, action: pb.PartitionAction) -> None:
        self._actions.append(action)
        self._changed(self, True)

    def updates(self) -> list[pb.PartitionUpdate]:
        """Return what has changed since the last call."""
        processed = self.processed
        earlier = [pb.PartitionUpdate(assignment=self.id, seek=self._first)] if self._seek_due else []
        self._seek_due = False
        if processed == self._reported and not (self._failures or self._actions or self._failed):
            return earlier
        parts = self.outputs.take(processed) if self.outputs else []
        first = parts.pop() if parts else pb.PartitionUpdate()
        first.action, *actions = self._actions or [pb.PARTITION_ACTION_UNSPECIFIED]
        updates = [*earlier, *parts, first, *(pb.PartitionUpdate(action=action) for action in actions)]
        for update in updates:
            update.assignment = self.id
        if processed > self._first:
            first.processed = processed
        if self._failures:
            first.failures, first.error, first.failing = self._failures, self._error, processed <= self._failing_at
        if self._failed:
            first.failed.CopyFrom(self._failed)
        self._reported, self._failures, self._actions, self._failed = processed, 0, [], None
        return updates

    def presented(self) -> pb.ResumedAssignment:
        """Return what a new stream needs to continue it. Outputs that the progress covers must never be sent."""
        processed = self.processed
        if self.outputs:
            self.outputs.take(processed)
        return pb.ResumedAssignment(
            id=self.id, grant=self._grant, processed=processed, received=self.received, revoked=self.revoked
        )

    def interrupt(self) -> None:
        """Drop what ends with a stream. The progress and the attempts stay."""
        self._drop()

    def resume(self, changed: Callable[[Assignment, bool], None]) -> None:
        """Continue on a new stream, which knows of no pause, back-off or release."""
        self._changed, self._reported = changed, self._committed
        # The earlier stream may have ended before the broker got the seek.
        self._seek_due = self._seeking
        self._rewinds, self._held = int(self._seeking), pb.PARTITION_ACTION_RESUME
        self._actions = [pb.PARTITION_ACTION_RELEASE] if self.over.is_set() else []

    def confirm(self, offset: int = -1) -> None:
        """Note a durable commit, or only that the member is sure again."""
        self._committed = max(self._committed, offset)
        self._confirmation.set()

    def has_uncommitted(self) -> bool:
        """Return whether the broker has yet to report some progress as committed."""
        return self.processed > self._committed

    async def is_committed(self, is_sure: Callable[[], bool]) -> bool:
        """Wait until the progress is committed and the member is sure. Return False if it is lost first."""
        while (self.has_uncommitted() or not is_sure()) and not self.over.is_set():
            await wait_for_event(self._confirmation)
        return not self.over.is_set()

    def stop_filling(self) -> None:
        """End the wait for a list to fill."""
        if self.filling:
            self.filling.cancel()
            self.filling = None

    def end(self) -> None:
        """Drop the records for good."""
        self.halted.set()
        self.over.set()
        self._confirmation.set()
        self._drop()

    def _drop(self) -> None:
        # A running handler's thread may still use the old `rows`.
        self.rows, self._decoding = deque(), None
        self._queued.clear()
        self._opened.clear()
        self.stop_filling()
