"""The operations of the CLI, and those of the Rust library through `tidemill admin bench`."""

import json
import resource
from functools import partial

from cluster import CheckError
from costs.libraries import bulk_topic
from costs.session import Operation, Session


def children_cpu_us() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (usage.ru_utime + usage.ru_stime) * 1e6


def measure(session: Session, units: int, *words: str, lines: bytes = b"") -> bytes:
    """Measure a whole command, and return its output."""
    with session.measure(units) as meter:
        before = children_cpu_us()
        output = session.cli(*words, lines=lines)
        meter.client_us = (children_cpu_us() - before) / units
    return output


def require(expected: int, found: int) -> None:
    if found != expected:
        raise CheckError(f"the command handled {found} of {expected} records")


def rust_bench(session: Session, records: int, *words: str) -> None:
    output = measure(session, records, "admin", "bench", *words, f"--records={records}", "--json")
    require(records, json.loads(output)["records"])


def rust_publish(session: Session, *, grows: bool = False) -> None:
    options = [f"--topic={bulk_topic(session, 'publish', grows=grows)}", f"--record-bytes={session.size}B"]
    rust_bench(session, session.bulk(), "produce", *options, f"--keys={session.bulk()}")


def rust_consume(session: Session, *, grows: bool = False) -> None:
    rust_bench(session, session.bulk(), "consume", f"--topic={bulk_topic(session, 'consume', grows=grows)}")


def produce(session: Session, *, atomic: bool = False) -> None:
    topic, records = bulk_topic(session, "publish"), session.bulk()
    options = [f"--transactional-id={topic}"] if atomic else []
    measure(session, records, "produce", topic, *options, lines=(session.value() + b"\n") * records)


def consume(session: Session, *, output: str = "value") -> None:
    topic, records = bulk_topic(session, "consume"), session.bulk()
    require(records, measure(session, records, "consume", topic, "--until-end", "-o", output).count(b"\n"))


def send(session: Session) -> None:
    queue, messages = session.fill(session.new_queue(), 1), session.bulk() // 10
    measure(session, messages, "queue", "send", queue, lines=(session.value() + b"\n") * messages)


def work(session: Session) -> None:
    messages = session.scaled(100)
    queue = session.fill(session.new_queue(), messages)
    measure(session, messages, "queue", "work", queue, "--until-empty", "--", "true")


OPERATIONS = [
    Operation("rust/publish", rust_publish),
    Operation("rust/consume", rust_consume),
    Operation("rust/publish-grown", partial(rust_publish, grows=True)),
    Operation("rust/consume-grown", partial(rust_consume, grows=True)),
    Operation("cli/produce", produce),
    Operation("cli/produce-atomic", partial(produce, atomic=True)),
    Operation("cli/consume", consume),
    Operation("cli/consume-json", partial(consume, output="json")),
    Operation("cli/send", send),
    Operation("cli/work", work),
]
