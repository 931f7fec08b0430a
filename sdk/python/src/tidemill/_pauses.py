"""The partitions that the application has paused."""

from collections.abc import Sequence

from ._options import MAX_PARTITION, check_range
from ._stop import Listeners


class Pauses:
    """The paused partitions of one group. It takes no lock, so any thread or handler can change it."""

    def __init__(self) -> None:
        self.listeners = Listeners()
        self.topics: dict[str, tuple[bool, dict[int, bool]]] = {}
        """For each topic that was ever named: its state, and that of the partitions that were named since."""

    def set(self, topic: str, partitions: Sequence[int], paused: bool) -> None:
        """Pause or resume some partitions, or else the whole topic."""
        if not isinstance(topic, str) or not topic:
            raise ValueError(f"invalid topic {topic!r}: it must be the name of a topic")
        for partition in partitions:
            check_range("partition", partition, 0, MAX_PARTITION)
        if partitions:
            self.topics.setdefault(topic, (False, {}))[1].update(dict.fromkeys(partitions, paused))
        else:
            self.topics[topic] = paused, {}
        self.listeners.notify()

    def covers(self, topic: str, partition: int) -> bool:
        """Return whether a partition is paused."""
        state = self.topics.get(topic)
        return state is not None and state[1].get(partition, state[0])
