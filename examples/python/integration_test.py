"""Tests the library and a Kafka client against a temporary Tidemill. `tidemill` must be on the PATH."""

import threading
import unittest
import uuid
from contextlib import ExitStack, closing

import tidemill.testing
from confluent_kafka import Consumer, Producer

TIMEOUT_SECONDS = 120


class OrdersTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        stack = ExitStack()
        cls.addClassCleanup(stack.close)
        cls.cluster = stack.enter_context(tidemill.testing.cluster())

    def test_an_order_reaches_its_consumer(self) -> None:
        name, received = f"orders-{uuid.uuid4().hex}", []
        with self.cluster.connect() as client:
            client.create_topic(name)
            client.publish(name, b"book", key=b"alice")

            def handle(record: tidemill.Record) -> None:
                received.append((record.key, record.value))
                client.stop()

            timer = threading.Timer(TIMEOUT_SECONDS, client.stop)
            timer.start()
            self.addCleanup(timer.cancel)
            client.consume(name, group=name, handler=handle)
        self.assertEqual(received, [(b"alice", b"book")])

    def test_an_order_reaches_its_kafka_consumer(self) -> None:
        name, config = f"orders-{uuid.uuid4().hex}", {"bootstrap.servers": self.cluster.kafka}
        producer = Producer(config)
        producer.produce(name, key="alice", value="book")
        self.assertEqual(producer.flush(TIMEOUT_SECONDS), 0)

        with closing(Consumer(config | {"group.id": name, "auto.offset.reset": "earliest"})) as consumer:
            consumer.subscribe([name])
            record = consumer.poll(TIMEOUT_SECONDS)
        self.assertEqual((record.key(), record.value()), (b"alice", b"book"))


if __name__ == "__main__":
    unittest.main()
