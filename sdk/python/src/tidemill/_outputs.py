"""What a transformation has made of one assignment's records, until an update carries it to the broker."""

from collections import defaultdict, deque
from collections.abc import Sequence

from ._encoding import RECORD_OVERHEAD, Outgoing
from .v1.messages_pb2 import GivenUpInput, PartitionUpdate

# nginx cuts a stream after 1 MiB by default, so several requests must fit that. The margin is for other fields.
MAX_REQUEST_BYTES = (256 << 10) - 4096
MAX_GATHERED_BYTES = 1 << 20

type _Result = tuple[int, int, Sequence[Outgoing], GivenUpInput | None]
"""An input's position, the room that its result takes, and its outputs or its dead letter."""


class Outputs:
    """A handler's thread can add results while the event loop takes them.

    A result is added in one step, before the progress passes its input, and is taken only after that. An update
    therefore has all of a record's outputs or none, even if KeyboardInterrupt arrives in between.
    """

    def __init__(self) -> None:
        self._results: deque[_Result] = deque()
        # Each total has one writer at a time, so neither needs a lock.
        self._added = self._removed = 0

    def add(self, position: int, size: int, outputs: Sequence[Outgoing], letter: GivenUpInput | None = None) -> None:
        """Keep the result of the first unprocessed record."""
        self._added += size
        self._results.append((position, size, outputs, letter))

    def add_letter(self, letter: GivenUpInput) -> None:
        """Keep the dead letter of the first unprocessed record."""
        self.add(letter.offset, letter.ByteSize() + RECORD_OVERHEAD, (), letter)

    def withdraw(self, position: int) -> None:
        """Forget the result of a call that a signal handler's exception has failed at the last moment."""
        if self._results and self._results[-1][0] == position:
            self._removed += self._results.pop()[1]

    def is_full(self) -> bool:
        """Return whether the results should be sent before the next call."""
        return self._added - self._removed >= MAX_GATHERED_BYTES and bool(self._results)

    def take(self, processed: int) -> list[PartitionUpdate]:
        """Remove the results before a position. Each update fits a request, unless it has only one result."""
        results, updates = self._results, []
        while results and results[0][0] < processed:
            update, total = PartitionUpdate(), 0
            topics: defaultdict[str, tuple[list[bytes], list[int]]] = defaultdict(lambda: ([], []))
            while results and results[0][0] < processed and (not total or total + results[0][1] <= MAX_REQUEST_BYTES):
                position, size, outputs, letter = results.popleft()
                total += size
                for target, item, _ in outputs:
                    items, sources = topics[target[0]]
                    items.append(item)
                    sources.append(position)
                if letter is not None:
                    update.dead_letters.append(letter)
            for topic, (items, sources) in topics.items():
                update.outputs.add(topic=topic, records=b"".join(items), sources=sources)
            update.processed = position + 1
            updates.append(update)
            self._removed += total
        return updates
