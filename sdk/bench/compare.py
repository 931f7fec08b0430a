"""Compares the rates of the libraries with those of the Rust client and of two Kafka clients, on one `tidemill up`."""

import argparse
import json
import os
import statistics
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from tidemill.testing import Cluster, cluster

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ROOT / "target/sdk"
SIZE = 1024
PARTITIONS = 8
TIMEOUT = 600

Rates = tuple[float, float]


def output(command: list[str], servers: Cluster) -> str:
    env = os.environ | {"TIDEMILL_SERVER": servers.server, "NODE_PATH": str(PROGRAMS / "kafkajs/node_modules")}
    return subprocess.run(command, env=env, check=True, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT).stdout


def cli(servers: Cluster, *words: str) -> str:
    return output([os.environ["TIDEMILL_BIN"], "--quiet", *words], servers)


def rust(servers: Cluster, topic: str, records: int) -> Rates:
    def rate(*words: str) -> float:
        report = json.loads(cli(servers, "admin", "bench", *words, f"--topic={topic}", f"--records={records}", "--json"))
        return float(report["recordsPerSecond"])

    return rate("produce", f"--record-bytes={SIZE}B", f"--keys={records}"), rate("consume")


def program(command: list[str], servers: Cluster, topic: str, records: int) -> Rates:
    role = {"role": "bench", "topic": topic, "group": topic, "records": records, "size": SIZE}
    events = map(json.loads, output([*command, json.dumps(role)], servers).splitlines())
    rates = next(event for event in events if event["event"] == "rate")
    return rates["publish"], rates["consume"]


def confluent(servers: Cluster, topic: str, records: int) -> Rates:
    def delivered(error: KafkaError | None, _: Message) -> None:
        if error is not None:
            raise KafkaException(error)

    producer = Producer({"bootstrap.servers": servers.kafka, "enable.idempotence": True})
    value = b"x" * SIZE
    start = time.monotonic()
    for number in range(records):
        while len(producer) >= 50_000:
            producer.poll(0.01)
        producer.produce(topic, value, str(number), on_delivery=delivered)
    if producer.flush(TIMEOUT):
        raise TimeoutError("confluent-kafka did not deliver all records")
    publish = records / (time.monotonic() - start)

    consumer = Consumer({"bootstrap.servers": servers.kafka, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    for number in range(records):
        message = consumer.poll(TIMEOUT)
        if message is None:
            raise TimeoutError("confluent-kafka did not receive all records")
        delivered(message.error(), message)
        # The time to join the group is left out.
        if number == 0:
            start = time.monotonic()
    consume = records / (time.monotonic() - start)
    consumer.close()
    return publish, consume


def summary(rates: tuple[float, ...]) -> str:
    return f"{statistics.median(rates) / 1000:.0f} ({min(rates) / 1000:.0f}–{max(rates) / 1000:.0f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=300_000, help="records of 1 KiB in each run")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", help="run only the clients whose name contains one of these, such as Rust,Go")
    args = parser.parse_args()
    with cluster("--bookies=3") as servers:
        kafkajs = ["node", str(ROOT / "sdk/typescript/bench/kafkajs.cjs"), servers.kafka]
        clients: dict[str, Callable[[Cluster, str, int], Rates]] = {
            "Rust client": rust,
            "Go": partial(program, [str(PROGRAMS / "go/run")]),
            "Java": partial(program, [str(PROGRAMS / "java/run")]),
            "Python": partial(program, [str(PROGRAMS / "python/run")]),
            "Python, confluent-kafka": confluent,
            "TypeScript": partial(program, [str(PROGRAMS / "typescript/run")]),
            "JavaScript, kafkajs": partial(program, kafkajs),
        }
        results: dict[str, list[Rates]] = {n: [] for n in clients if any(p in n for p in args.only.split(","))}
        for round_number in range(args.rounds):
            for index, (name, rates) in enumerate(results.items()):
                topic = f"bench-{round_number}-{index}"
                cli(servers, "topic", "create", topic, f"--partitions={PARTITIONS}")
                rates.append(clients[name](servers, topic, args.records))
                cli(servers, "topic", "delete", topic, "--yes")
    print("| Client | Publish, 1,000 records/s | Consume, 1,000 records/s |\n| --- | ---: | ---: |")
    for name, rates in results.items():
        publish, consume = zip(*rates, strict=True)
        print(f"| {name} | {summary(publish)} | {summary(consume)} |")


if __name__ == "__main__":
    main()
