"""Kafka clients, with confluent-kafka."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[attr-defined]

from cluster import WAIT_LIMIT_SECONDS
from crowd.client import Client
from crowd.errors import Disconnected, Refused
from crowd.flow import Flow, Load
from crowd.servers import Broker

PARTITIONS = 3


class ConnectionLog(logging.Logger):
    """Finds disconnections in librdkafka's log. The library reconnects without raising an error."""

    def __init__(self) -> None:
        super().__init__("librdkafka")
        self._disconnection: str | None = None

    def handle(self, record: logging.LogRecord) -> None:
        if self._disconnection is None and "Disconnected" in record.getMessage():
            self._disconnection = record.getMessage()

    def check(self) -> None:
        if self._disconnection:
            raise Disconnected(self._disconnection)


def settings(broker: Broker, log: ConnectionLog) -> dict[str, Any]:
    return {"bootstrap.servers": broker.kafka, "logger": log}


@contextmanager
def open_consumer(broker: Broker, group: str, log: ConnectionLog) -> Iterator[Consumer]:
    consumer = Consumer({**settings(broker, log), "group.id": group, "auto.offset.reset": "earliest"})
    try:
        yield consumer
    finally:
        consumer.close()


def assign_all(consumer: Consumer, topic: str) -> None:
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(PARTITIONS)])


def consume(flow: Flow, work_seconds: float = 0) -> None:
    log = ConnectionLog()
    with open_consumer(flow.client.broker(), f"{flow.client.resource}-group", log) as consumer:
        consumer.subscribe([flow.client.resource])
        flow.subscribed()
        while flow.open:
            message = consumer.poll(0.5)
            log.check()
            if message is None:
                continue
            if error := message.error():
                flow.client.record_error(Refused(str(error)))
                continue
            flow.arrived(message.value() or b"")
            if work_seconds:
                flow.client.pause(work_seconds)


def produce(flow: Flow, load: Load) -> None:
    def on_delivery(error: KafkaError | None, message: Message) -> None:
        if error:
            flow.refused(message.value() or b"")
            flow.client.record_error(Refused(str(error)))

    log = ConnectionLog()
    producer = Producer(settings(flow.client.broker(1), log))
    for body in flow.bodies(load):
        producer.produce(flow.client.resource, body, on_delivery=on_delivery)
        producer.poll(0)
    while producer.flush(1):
        pass
    log.check()


def produce_unacknowledged(flow: Flow, load: Load) -> None:
    """With acks=0, a closed connection is the only way to report an error."""
    log = ConnectionLog()
    producer = Producer({**settings(flow.client.broker(1), log), "acks": 0})
    try:
        with flow.unconfirmed():
            for body in flow.bodies(load):
                producer.produce(flow.client.resource, body)
            while flow.is_waiting():
                producer.poll(0.5)
                log.check()
    except Disconnected as error:
        raise Refused(str(error)) from error


def pair(client: Client, load: Load, acknowledged: bool = True) -> None:
    client.crowd.admin.create_topic(client.resource, 1 if load.interval else PARTITIONS)
    flow = Flow(client)
    with flow.receivers([consume]):
        (produce if acknowledged else produce_unacknowledged)(flow, load)


def slow_replay(client: Client, load: Load) -> None:
    """A consumer fetches a backlog, and handles it slowly."""
    client.crowd.admin.create_topic(client.resource, PARTITIONS)
    flow = Flow(client)
    produce(flow, load)
    with flow.receivers([partial(consume, work_seconds=0.1)]):
        pass


def open_transaction(client: Client, load: Load, hold_seconds: float) -> None:
    """Keep a large transaction open, and then abort it."""
    client.crowd.admin.create_topic(client.resource, PARTITIONS)
    log = ConnectionLog()
    producer = Producer({**settings(client.broker(), log), "transactional.id": client.name})
    producer.init_transactions(WAIT_LIMIT_SECONDS)
    producer.begin_transaction()
    for _ in range(load.count or 0):
        producer.produce(client.resource, bytes(load.message_bytes))
    producer.flush(WAIT_LIMIT_SECONDS)
    client.worked()
    client.pause(hold_seconds)
    producer.abort_transaction(WAIT_LIMIT_SECONDS)
    log.check()


def leak_producers(client: Client, count: int, hold_seconds: float) -> None:
    """Create a producer for each message, and keep them all."""
    client.crowd.admin.create_topic(client.resource, PARTITIONS)
    producers: list[Producer] = []
    while len(producers) < count and client.pause(0.2):
        producer = Producer(settings(client.broker(), ConnectionLog()))
        producer.produce(client.resource, bytes(100_000))
        producer.flush(WAIT_LIMIT_SECONDS)
        producers.append(producer)
        client.worked()
    client.pause(hold_seconds)


def churn(client: Client) -> None:
    """Create a topic and a group, use them once, and delete them."""
    topic, group, log = client.resource, f"{client.resource}-group", ConnectionLog()
    admin = AdminClient(settings(client.broker(), log))
    admin.create_topics([NewTopic(topic, 1)])[topic].result()
    producer = Producer(settings(client.broker(), log))
    producer.produce(topic, b"once")
    producer.flush(WAIT_LIMIT_SECONDS)
    with open_consumer(client.broker(), group, log) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
    admin.delete_consumer_groups([group])[group].result()
    admin.delete_topics([topic])[topic].result()
    admin.poll(0)
    log.check()
    client.worked()
