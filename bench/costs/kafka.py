"""The operations of the Kafka listener."""

import json
import random
import sys
import uuid
from collections.abc import Iterable
from functools import partial
from itertools import batched, cycle, islice
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic

from cluster import WAIT_LIMIT_SECONDS, CheckError
from costs.kafka_wire import LARGEST_TIMESTAMP, LATEST
from costs.libraries import bulk_topic, measure_bulk
from costs.session import Operation, Session

CONFLUENT_BENCH = Path(__file__).resolve().parents[2] / "sdk/bench/kafka/confluent_bench.py"
# The records of the lookups have one timestamp for each offset, from this one on.
FIRST_TIMESTAMP_MS = 1_700_000_000_000
LOOKUP_BATCHES = 6_000
# Every kind of lookup is repeated equally often, so that idle CPU time weighs the same in each.
LOOKUPS = 200
TOPICS = 2_000
EVENT_BYTES = 600
# The partitions that one replay reads. Each has several MiB, because the broker keeps the end that it returned.
REPLAYED_PARTITIONS = 4


def check(error: KafkaError | None, _message: Message) -> None:
    if error is not None:
        raise KafkaException(error)


def producer(session: Session, settings: dict[str, str | int]) -> Producer:
    return Producer({"bootstrap.servers": session.servers.kafka, "enable.idempotence": True} | settings)


def flush(client: Producer) -> None:
    if client.flush(WAIT_LIMIT_SECONDS):
        raise CheckError("confluent-kafka did not deliver all records")


def bulk(session: Session, *, phase: str) -> None:
    command = [sys.executable, str(CONFLUENT_BENCH), session.servers.kafka, phase, bulk_topic(session, phase)]
    measure_bulk(session, lambda warmup, records: [*command, str(warmup), str(records), str(session.size)])


def publish_singly(session: Session, *, in_transactions: bool = False) -> None:
    topic, value, records = session.new_topic(), session.value(), session.scaled(100)
    client = producer(session, {"transactional.id": topic} if in_transactions else {})

    def publish() -> None:
        if in_transactions:
            client.begin_transaction()
        client.produce(topic, value, on_delivery=check)
        flush(client)
        if in_transactions:
            client.commit_transaction(WAIT_LIMIT_SECONDS)

    # Otherwise the client looks the topic up only after a second.
    client.list_topics(topic, WAIT_LIMIT_SECONDS)
    if in_transactions:
        client.init_transactions(WAIT_LIMIT_SECONDS)
    publish()
    with session.measure(records):
        for _ in range(records):
            publish()


def store_timestamps(session: Session) -> None:
    session.client.create_topic("lookups", partitions=1, config={"retention.ms": "-1"})
    # With more requests in flight, timing would decide how many batches share an entry, and so what a lookup reads.
    client = producer(session, {"batch.num.messages": 1, "max.in.flight": 1, "enable.idempotence": False})
    value = session.value()
    for offset in range(session.scaled(LOOKUP_BATCHES)):
        client.produce("lookups", value, timestamp=FIRST_TIMESTAMP_MS + offset, on_delivery=check)
    flush(client)


def look_up(session: Session, *, timestamp: int | None = None) -> None:
    """Measure lookups of this special timestamp, or else of random times."""
    end, count = session.scaled(LOOKUP_BATCHES), session.scaled(LOOKUPS)
    if timestamp is None:
        offsets = random.Random(session.turn).choices(range(end), k=count)
        lookups = [(FIRST_TIMESTAMP_MS + offset, offset) for offset in offsets]
    else:
        lookups = [(timestamp, end if timestamp == LATEST else end - 1)] * count
    # The first request after a start loads the partition.
    session.kafka.offset_at("lookups", LATEST)
    with session.measure(len(lookups)):
        for at, expected in lookups:
            if (found := session.kafka.offset_at("lookups", at)) != expected:
                raise CheckError(f"the lookup of {at} returned offset {found} instead of {expected}")


def topic_names(session: Session) -> list[str]:
    return [f"many-{number}" for number in range(session.scaled(TOPICS))]


def admin(session: Session) -> AdminClient:
    client = AdminClient({"bootstrap.servers": session.servers.kafka, "allow.auto.create.topics": False})
    # This opens the connection.
    client.list_topics("many-0", WAIT_LIMIT_SECONDS)
    return client


def store_topics(session: Session) -> None:
    client = admin(session)
    for names in batched(topic_names(session), 100, strict=False):
        for created in client.create_topics([NewTopic(name, 1) for name in names]).values():
            created.result()


def list_topics(session: Session) -> None:
    client = admin(session)
    with session.measure(1) as meter:
        meter.units = sum(len(client.list_topics(timeout=WAIT_LIMIT_SECONDS).topics) for _ in range(5))


def describe_configs(session: Session) -> None:
    client, resources = admin(session), [ConfigResource(ResourceType.TOPIC, name) for name in topic_names(session)]
    with session.measure(len(resources)):
        for described in client.describe_configs(resources, request_timeout=WAIT_LIMIT_SECONDS).values():
            described.result()


def events(count: int) -> Iterable[bytes]:
    """Return JSON events whose names repeat and whose IDs do not, so that each compresses a little by itself."""
    source = random.Random(7)

    def event() -> bytes:
        items = [{"sku": f"SKU-{source.randrange(10**6):06}", "priceCents": source.randrange(20_000)} for _ in range(9)]
        ids = {name: str(uuid.UUID(int=source.getrandbits(128))) for name in ("id", "session", "customer")}
        return json.dumps(ids | {"type": "order.created", "items": items}).encode().ljust(EVENT_BYTES)

    return islice(cycle([event() for _ in range(2_000)]), count)


def store_events(session: Session, *, topic: str, partitions: int, records: int, batch: int, compression: str) -> None:
    """Write one batch to each partition in turn, which scatters a partition over the bookies' logs."""
    session.client.create_topic(topic, partitions=partitions)
    settings: dict[str, str | int] = {"batch.num.messages": batch, "compression.type": compression, "linger.ms": 1_000}
    client = producer(session, settings)
    client.list_topics(topic, WAIT_LIMIT_SECONDS)
    rounds = session.scaled(records // batch // partitions)
    for values in batched(events(rounds * batch * partitions), batch * partitions, strict=True):
        for number, value in enumerate(values):
            client.produce(topic, value, b"key-%d" % number, partition=number // batch, on_delivery=check)
        flush(client)


def replay(session: Session, *, topic: str, partitions: int) -> None:
    """Measure a whole replay of some partitions. The next call reads the next ones."""
    first = session.turn * REPLAYED_PARTITIONS % partitions
    session.servers.empty_page_cache()
    with session.measure(1) as meter:
        meter.units = session.kafka.replay(topic, range(first, first + REPLAYED_PARTITIONS))
    if session.cost["read_bytes"] < EVENT_BYTES / 4:
        raise CheckError(f"the broker served the replay of {topic} from its memory; raise --scale")


# 26 events fill a batch of 16 KiB.
store_plain = partial(store_events, topic="plain", partitions=36, records=300_000, batch=26, compression="none")
store_lz4 = partial(store_events, topic="lz4", partitions=12, records=72_000, batch=1, compression="lz4")
replay_plain = partial(replay, topic="plain", partitions=36)

OPERATIONS = [
    Operation("kafka/publish", partial(bulk, phase="publish")),
    Operation("kafka/consume", partial(bulk, phase="consume")),
    Operation("kafka/publish-1", publish_singly),
    Operation("kafka/transaction-1", partial(publish_singly, in_transactions=True)),
    Operation("kafka/lookup-latest", partial(look_up, timestamp=LATEST), store_timestamps),
    Operation("kafka/lookup-time", look_up, store_timestamps),
    Operation("kafka/lookup-largest", partial(look_up, timestamp=LARGEST_TIMESTAMP), store_timestamps),
    Operation("kafka/list-topics", list_topics, store_topics, sizes=(0,)),
    Operation("kafka/describe-configs", describe_configs, store_topics, sizes=(0,)),
    Operation("kafka/replay-plain", replay_plain, store_plain, sizes=(EVENT_BYTES,)),
    Operation("kafka/replay-plain-sorted", replay_plain, store_plain, sizes=(EVENT_BYTES,), is_sorted=True),
    Operation(
        "kafka/replay-live-lz4",
        partial(replay, topic="lz4", partitions=12),
        store_lz4,
        sizes=(EVENT_BYTES,),
        is_sorted=True,
    ),
]
