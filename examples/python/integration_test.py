"""Tests a Kafka client against a temporary Tidemill. `tidemill` must be on the PATH."""

import re
import subprocess
import tempfile
import time
import unittest
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer

TIMEOUT_SECONDS = 120


@contextmanager
def tidemill() -> Iterator[str]:
    """Run a cluster on free ports, and yield its Kafka address."""
    with tempfile.TemporaryDirectory() as folder, Path(folder, "log").open("w") as log:
        command = ["tidemill", "up", "--data-dir", f"{folder}/data", "--bookies", "1"]
        command += ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--kafka", "127.0.0.1:0"]
        command += ["--sqs", "off", "--amqp", "off", "--schema-registry", "off"]
        with subprocess.Popen(command, stderr=log) as process:
            try:
                deadline = time.monotonic() + TIMEOUT_SECONDS
                while not (ready := re.search(r"Kafka bootstrap server: (\S+)\n", Path(log.name).read_text())):
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError(f"Tidemill did not start:\n{Path(log.name).read_text()}")
                    time.sleep(0.1)
                yield ready[1]
            finally:
                process.terminate()


class OrdersTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        stack = ExitStack()
        cls.addClassCleanup(stack.close)
        cls.config = {"bootstrap.servers": stack.enter_context(tidemill())}

    def test_an_order_reaches_its_consumer(self) -> None:
        name = f"orders-{uuid.uuid4().hex}"
        producer = Producer(self.config)
        producer.produce(name, key="alice", value="book")
        self.assertEqual(producer.flush(TIMEOUT_SECONDS), 0)

        with closing(Consumer(self.config | {"group.id": name, "auto.offset.reset": "earliest"})) as consumer:
            consumer.subscribe([name])
            record = consumer.poll(TIMEOUT_SECONDS)
        self.assertEqual((record.key(), record.value()), (b"alice", b"book"))


if __name__ == "__main__":
    unittest.main()
