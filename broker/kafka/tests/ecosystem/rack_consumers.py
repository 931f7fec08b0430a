"""What java/RackConsumers.java does, with librdkafka. It takes the same arguments and prints the same states."""

import json
import sys

from confluent_kafka import Consumer, KafkaException, TopicPartition


class Member:
    def __init__(self, brokers: str, settings: str) -> None:
        config = dict(setting.split("=", 1) for setting in settings.split(","))
        topic, self.name = config.pop("topic"), config["client.id"]
        self.rebalances, self.brokers, self.printed = 0, 0, ""
        statistics = {"statistics.interval.ms": 500, "stats_cb": self.count_brokers}
        self.consumer = Consumer({"bootstrap.servers": brokers, **config, **statistics})
        self.consumer.subscribe([topic], on_assign=self.count_rebalance)

    def count_rebalance(self, _consumer: Consumer, _partitions: list[TopicPartition]) -> None:
        self.rebalances += 1

    def count_brokers(self, statistics: str) -> None:
        """The client keeps only the brokers of the latest metadata."""
        known = json.loads(statistics)["brokers"].values()
        self.brokers = len({broker["nodeid"] for broker in known if broker["source"] == "learned"})

    def poll(self) -> None:
        message = self.consumer.poll(0.02)
        if message is not None and (error := message.error()) is not None:
            raise KafkaException(error)
        partitions = sorted(p.partition for p in self.consumer.assignment())
        counts = {"rebalances": self.rebalances, "brokers": self.brokers}
        state = json.dumps({"member": self.name, "partitions": partitions, **counts})
        if state != self.printed:
            print(state, flush=True)
            self.printed = state


def main() -> None:
    brokers, *waiting = sys.argv[1:]
    members: list[Member] = []
    while True:
        if waiting and all(member.rebalances for member in members):
            members.append(Member(brokers, waiting.pop(0)))
        for member in members:
            member.poll()


if __name__ == "__main__":
    main()
