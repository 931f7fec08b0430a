"""One phase of the benchmark with confluent-kafka. Usage: confluent_bench.py BROKER PHASE TOPIC WARMUP RECORDS SIZE"""

import json
import sys
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

TIMEOUT = 120
# Half of the client's queue. Before each further step of this size, the producer waits until there is room for it.
STEP = 50_000


def measure(phase: str, run: Callable[[int, int], None], warmup: int, records: int) -> None:
    run(0, warmup)
    started, cpu = time.monotonic(), time.process_time()
    run(warmup, warmup + records)
    rate, cpu_us = records / (time.monotonic() - started), (time.process_time() - cpu) * 1e6 / records
    print(json.dumps({"event": "rate", phase: rate, "cpu_us": cpu_us}), flush=True)


def check(error: KafkaError | None, _message: Message) -> None:
    if error is not None:
        raise KafkaException(error)


def publish(broker: str, topic: str, warmup: int, records: int, size: int) -> None:
    producer, value = Producer({"bootstrap.servers": broker, "enable.idempotence": True}), b"x" * size

    def run(first: int, end: int) -> None:
        for step in range(first, end, STEP):
            while len(producer) > STEP:
                producer.poll(0.01)
            for number in range(step, min(step + STEP, end)):
                producer.produce(topic, value, b"%d" % number, on_delivery=check)
        if producer.flush(TIMEOUT):
            raise TimeoutError("confluent-kafka did not deliver all records")

    measure("publish", run, warmup, records)


def consume(broker: str, topic: str, warmup: int, records: int) -> None:
    consumer = Consumer({"bootstrap.servers": broker, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])

    def run(first: int, end: int) -> None:
        for _ in range(first, end):
            message = consumer.poll(TIMEOUT)
            if message is None:
                raise TimeoutError("confluent-kafka did not receive all records")
            check(message.error(), message)

    measure("consume", run, warmup, records)
    consumer.close()


def main() -> None:
    if len(sys.argv) != 7 or sys.argv[2] not in ("publish", "consume"):
        raise SystemExit(__doc__)
    broker, phase, topic = sys.argv[1:4]
    warmup, records, size = map(int, sys.argv[4:])
    if phase == "publish":
        publish(broker, topic, warmup, records, size)
    else:
        consume(broker, topic, warmup, records)


if __name__ == "__main__":
    main()
