"""The operations of the Go, Java, Python and TypeScript libraries, through their conformance programs."""

import json
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from cluster import WAIT_LIMIT_SECONDS, CheckError
from costs.servers import clean_environment, cpu_seconds
from costs.session import Meter, Operation, Session, keep_in_flight

LANGUAGES = ("go", "java", "python", "typescript")
PARTITIONS = 8
# The backlog of a consumer that takes one message at a time. It must outweigh the start of a worker.
SINGLE_MESSAGES = 1_000


class Program:
    """A process that reads and prints one JSON object on each line, as sdk/conformance/README.md describes."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        if process.stdin is None or process.stdout is None:
            raise ValueError("the process needs pipes")
        self.process, self.input, self.output = process, process.stdin, process.stdout
        self.log = log

    def send(self, **fields: object) -> None:
        print(json.dumps(fields), file=self.input, flush=True)

    def wait_for(self, name: str) -> Any:
        """Return the next event with this name."""
        for event in map(json.loads, self.output):
            if event["event"] == name:
                return event
        raise self.early_exit()

    def wait_for_write(self, _id: int) -> None:
        if (result := self.wait_for("result"))["outcome"] != "written":
            raise CheckError(f"a record was not written: {result}")

    def discard_events(self) -> None:
        threading.Thread(target=self.output.read, daemon=True).start()

    def check(self) -> None:
        if self.process.poll() is not None:
            raise self.early_exit()

    def early_exit(self) -> CheckError:
        code = self.process.wait()
        return CheckError(f"{self.process.args!r} exited early with code {code}:\n{self.log.read_text()[-2_000:]}")


@contextmanager
def run(session: Session, command: list[str]) -> Iterator[Program]:
    """Run a program during the block. One that hangs is killed, which makes the block fail."""
    environment = clean_environment() | {"TIDEMILL_SERVER": session.servers.grpc}
    pipe, log = subprocess.PIPE, session.servers.data_dir.with_suffix(".client.log")
    with (
        log.open("wb") as errors,
        subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors, env=environment, text=True) as process,
    ):
        killer = threading.Timer(WAIT_LIMIT_SECONDS * max(1, session.scale), process.kill)
        killer.start()
        try:
            yield Program(process, log)
        finally:
            # Otherwise the broker would clean up after it during the next operation.
            process.terminate()
            process.wait()
            killer.cancel()


@contextmanager
def play(session: Session, language: str, **arguments: object) -> Iterator[Program]:
    with run(session, [str(session.programs / language / "run"), json.dumps(arguments)]) as program:
        program.wait_for("ready")
        yield program


def measure_bulk(session: Session, command: Callable[[int, int], list[str]]) -> None:
    """Measure a program that ends with the event `rate`. `command` takes the records of the warm-up and of the rest."""
    warmup = session.bulk() // 5
    # Clients read ahead, so the servers' work cannot be split at the end of the warm-up.
    with session.measure(session.bulk()) as meter, run(session, command(warmup, session.bulk() - warmup)) as program:
        meter.client_us = program.wait_for("rate")["cpu_us"]


def bulk_topic(session: Session, phase: str, *, grows: bool = False) -> str:
    """Return a topic for this phase. One that grows gets half of its records before it doubles its partitions."""
    records = session.bulk() if phase == "consume" else 2 * PARTITIONS
    if not grows:
        return session.fill(session.new_topic(PARTITIONS), records)
    topic = session.fill(session.new_topic(PARTITIONS // 2), records // 2)
    session.cli("topic", "alter", topic, f"--partitions={PARTITIONS}", "--yes")
    return session.fill(topic, records - records // 2)


def bulk(language: str, session: Session, *, phase: str, grows: bool = False) -> None:
    topic = bulk_topic(session, phase, grows=grows)

    def command(warmup: int, records: int) -> list[str]:
        sizes = {"warmup": warmup, "records": records, "size": session.size}
        arguments = {"role": "bench", "phase": phase, "topic": topic, "group": topic} | sizes
        return [str(session.programs / language / "run"), json.dumps(arguments)]

    measure_bulk(session, command)


def publish_singly(
    language: str, session: Session, *, window: int = 1, to_queue: bool = False, idempotent: bool = False
) -> None:
    target = {"queue": session.new_queue()} if to_queue else {"topic": session.new_topic()}
    with play(session, language, role="publish", **target) as program:

        def send(number: int) -> None:
            key = {"idempotency_key": f"key-{number}"} if idempotent else {}
            program.send(id=number, key=None, value="v", size=session.size, **key)

        keep_in_flight([0], 1, send, program.wait_for_write)
        records = session.scaled(100 if window == 1 else 1_000)
        with session.measure(records, program.process.pid):
            keep_in_flight(range(1, records + 1), window, send, program.wait_for_write)


def publish_atomically(language: str, session: Session) -> None:
    """Measure one call with 50 records for 8 partitions, and the connection that it opens."""
    numbers = range(50)
    topic = session.fill(session.new_topic(PARTITIONS), 100)
    # The program exits after its call, but its clock remains until it is waited for.
    with (
        play(session, language, role="publish", topic=topic, atomic=True) as program,
        session.measure(len(numbers), program.process.pid),
    ):
        for number in numbers:
            program.send(id=number, key=str(number), value="v", size=session.size)
        program.input.close()
        for number in numbers:
            program.wait_for_write(number)


@contextmanager
def measure_role(session: Session, language: str, units: int, **arguments: object) -> Iterator[tuple[Program, Meter]]:
    """Measure a program that starts on a backlog. Its own CPU counts from when it is ready."""
    with ExitStack() as running, session.measure(units) as meter:
        program = running.enter_context(play(session, language, **arguments))
        before = cpu_seconds(program.process.pid)
        yield program, meter
        meter.client_us = (cpu_seconds(program.process.pid) - before) * 1e6 / units


def work(language: str, session: Session, **options: int) -> None:
    messages = session.scaled(2_000 if options else SINGLE_MESSAGES)
    queue = session.fill(session.new_queue(), messages)
    with measure_role(session, language, messages, role="work", queue=queue, **options) as (program, _meter):
        for _ in range(messages):
            program.wait_for("handled")


def measure_output(session: Session, language: str, output: str, records: int, **arguments: object) -> None:
    """Measure a program until it has written this many records to the topic `output`."""
    session.fill(output, 1)
    with measure_role(session, language, records, **arguments) as (program, meter):
        program.discard_events()
        session.wait_for_end(output, records + 1, meter, program.check)


def transform(language: str, session: Session) -> None:
    records = session.bulk() // 2
    source, output = session.fill(session.new_topic(), records), session.new_topic()
    arguments = {"from": source, "to": output, "group": source, "transactional_id": source}
    measure_output(session, language, output, records, role="transform", **arguments)


def reject_records(language: str, session: Session) -> None:
    records = session.scaled(100)
    source, dead = session.fill(session.new_topic(), records), session.new_topic()
    arguments = {"topics": [source], "group": source, "dead_letter_topic": dead, "fail_value": "v", "reject": True}
    measure_output(session, language, dead, records, role="consume", **arguments)


def reject_messages(language: str, session: Session) -> None:
    messages, dead = session.scaled(100), session.new_topic()
    queue = session.fill(session.new_queue({"queue.dead.letter.topic": dead}), messages)
    measure_output(session, language, dead, messages, role="work", queue=queue, fail_value="v", reject=True)


RUNS: dict[str, Callable[[str, Session], None]] = {
    "publish": partial(bulk, phase="publish"),
    "consume": partial(bulk, phase="consume"),
    "publish-grown": partial(bulk, phase="publish", grows=True),
    "consume-grown": partial(bulk, phase="consume", grows=True),
    "publish-1": publish_singly,
    "publish-32": partial(publish_singly, window=32),
    "publish-idempotent-1": partial(publish_singly, idempotent=True),
    "publish-atomic": publish_atomically,
    "transform": transform,
    "consume-dead-letter": reject_records,
    "send-1": partial(publish_singly, to_queue=True),
    "work": work,
    "work-32": partial(work, concurrency=32),
    "work-dead-letter": reject_messages,
}
OPERATIONS = [
    Operation(f"{language}/{name}", partial(function, language))
    for language in LANGUAGES
    for name, function in RUNS.items()
]
