"""Runs a client in a thread, round after round, and evaluates its errors."""

import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from crowd.admin import Admin
from crowd.errors import Disconnected, classify
from crowd.report import Report, Violation
from crowd.servers import Broker

RETRY_SECONDS = 2


class StarvationWatch:
    """Notices when the machine does not run the test's threads. A broker may treat its clients as stalled then."""

    GAP_SECONDS = 3
    EXCUSE_SECONDS = 30

    def __init__(self) -> None:
        self._last_tick = time.monotonic()
        self._excused_until = 0.0
        threading.Thread(target=self._run, daemon=True).start()

    def starved_recently(self) -> bool:
        now = time.monotonic()
        return now - self._last_tick > self.GAP_SECONDS or now < self._excused_until

    def _run(self) -> None:
        while True:
            time.sleep(0.2)
            now = time.monotonic()
            if now - self._last_tick > self.GAP_SECONDS:
                self._excused_until = now + self.EXCUSE_SECONDS
            self._last_tick = now


@dataclass
class Fault:
    """The time until which an injected fault may disconnect clients."""

    lasts_until: float = 0


@dataclass(frozen=True)
class Crowd:
    """What all clients share."""

    brokers: list[Broker]
    admin: Admin
    report: Report
    stopping: threading.Event = field(default_factory=threading.Event)
    starvation: StarvationWatch = field(default_factory=StarvationWatch)
    fault: Fault = field(default_factory=Fault)


@dataclass(frozen=True)
class Role:
    """A behaviour, and how many clients have it."""

    name: str
    run_round: Callable[[Client], None]
    count: int
    # The number of clients in a round, such as 2 for a producer and its consumer.
    size: int = 1
    # The first rounds start at random times in this range of seconds.
    start: tuple[float, float] = (0, 10)
    # The least time from the start of a round to the start of the next.
    period: float = 0
    # Whether a disconnection is a violation. It is not for a client that stalls, or keeps more than its share.
    protected: bool = True
    # Whether a successful round deletes what it has created.
    deletes: bool = False


class Client:
    def __init__(self, crowd: Crowd, role: Role, index: int, first_broker: int) -> None:
        self.crowd = crowd
        self.role = role
        self.name = f"{role.name}-{index}"
        self.took_part = False
        self._first_broker = first_broker
        self._round = 0
        self._thread: threading.Thread | None = None

    @property
    def resource(self) -> str:
        """The name, or the prefix of the names, of what this round creates."""
        return f"{self.name}_{self._round}"

    def broker(self, offset: int = 0) -> Broker:
        """Return this round's broker, or one after it."""
        brokers = self.crowd.brokers
        return brokers[(self._first_broker + self._round + offset) % len(brokers)]

    def pause(self, seconds: float) -> bool:
        """Set the pace of the load. Once the test is ending, return False at once."""
        return not self.crowd.stopping.wait(seconds)

    def worked(self, delay: float = 0) -> None:
        self.took_part = True
        self.crowd.report.done(self.role.name, delay)

    def violation(self, kind: Violation, text: str) -> None:
        self.took_part = True
        self.crowd.report.violation(kind, self.role.name, f"{self.resource}: {text}")

    def record_error(self, error: Exception) -> None:
        known = classify(error)
        if known is None:
            self.violation(Violation.UNEXPECTED_ERROR, "".join(traceback.format_exception(error)))
        elif not (isinstance(known, Disconnected) and self.role.protected):
            self.crowd.report.tolerated(self.role.name, str(known))
        elif time.monotonic() < self.crowd.fault.lasts_until:
            self.crowd.report.tolerated(self.role.name, f"during a fault: {known}")
        elif self.crowd.starvation.starved_recently():
            self.crowd.report.tolerated(self.role.name, f"while the machine starved the clients: {known}")
        else:
            frames = [frame for frame in traceback.extract_tb(error.__traceback__) if "_clients" in frame.filename]
            place = " > ".join(frame.name for frame in frames) or "a request that the library retries"
            self.violation(Violation.DISCONNECTED, f"{known} (in {place})")

    @contextmanager
    def recording_errors(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self.record_error(error)

    def run_round(self) -> bool:
        """Run one round, delete what it has created, and return whether it ended without an error."""
        succeeded = False
        with self.recording_errors():
            self.role.run_round(self)
            succeeded = True
        if not (succeeded and self.role.deletes) and (problem := self.crowd.admin.delete_all(f"{self.name}_")):
            self.violation(Violation.NOT_DELETED, problem)
        self._round += 1
        return succeeded

    def start(self, delay: float) -> None:
        self._thread = threading.Thread(target=self._run, args=[delay], daemon=True)
        self._thread.start()

    def is_running(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def position(self) -> str:
        """Return the functions that the client's thread is in."""
        frame = sys._current_frames().get(self._thread.ident or 0) if self._thread else None
        return " > ".join(entry.name for entry in traceback.extract_stack(frame)[3:]) if frame else "nothing"

    def _run(self, delay: float) -> None:
        while self.pause(delay):
            started = time.monotonic()
            succeeded = self.run_round()
            delay = self.role.period - (time.monotonic() - started) if self.took_part else 0
            delay = max(delay, 0 if succeeded else RETRY_SECONDS)
