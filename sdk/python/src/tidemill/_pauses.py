"""The partitions that the application has paused."""

from collections.abc import Sequence

from ._options import MAX_PARTITION, check_range
from ._stop import Listeners


class Pauses:
    """The paused partitions of one group. It takes no lock, so any thread or handler can change it."""

    def __init__(self) -> None:
        self.listeners = Listeners()
        self._topics: dict[str, tuple[bool, dict[int, bool]]] = {}

    def set(self, topic: str, partitions: Sequence[int], paused: bool) -> None:
        """Pause or resume some partitions, or else the whole topic."""
        if not isinstance(topic, str) or not topic:
            raise ValueError(f"invalid topic {topic!r}: it must be the name of a topic")
        for partition in partitions:
            check_range("partition", partition, 0, MAX_PARTITION)
        if partitions:
            self._topics.setdefault(topic, (False, {}))[1].update(dict.fromkeys(partitions, paused))
        else:
            self._topics[topic] = paused, {}
        self.listeners.notify()

    def covers(self, topic: str, partition: int) -> bool:
        """Return whether a partition is paused."""
        state = self._topics.get(topic)
        return state is not None and state[1].get(partition, state[0])
