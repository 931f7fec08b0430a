"""A producer and a group while a broker is killed."""

import pytest
from cluster import wait_until
from helpers import WAIT, poll_until, retried, start

PARTITIONS, RECORDS = 6, 6000


@pytest.mark.parametrize(
    "member",
    [{"session_timeout_ms": 300_000}, {"group_protocol": "consumer", "heartbeat_interval_ms": None}],
    ids=["classic", "consumer"],
)
def test_nothing_is_lost_repeated_or_reset(tmp_path, name, member):
    with start(tmp_path, "--processes", "--restart=never", "--brokers=3") as cluster:
        wait_until("all brokers", lambda: len(cluster.admin.list_topics(timeout=WAIT).brokers) == 3)
        cluster.create(name, PARTITIONS)
        producer, errors = cluster.producer(linger_ms=0, batch_num_messages=20), []

        def write(numbers):
            for n in numbers:
                producer.produce(name, str(n), partition=n % PARTITIONS, on_delivery=lambda e, _: errors.append(e))

        # Nothing is committed before the end, so a reset or a rebalance would repeat records.
        with cluster.consumer(name, **member) as consumer:
            consumer.subscribe([name])
            write(range(RECORDS // 3))
            messages = poll_until([consumer], lambda messages: len(messages) >= RECORDS // 3)
            coordinator = cluster.admin.describe_consumer_groups([name])[name].result().coordinator.id
            write(range(RECORDS // 3, 2 * RECORDS // 3))
            cluster.kill(f"broker-{coordinator}")
            write(range(2 * RECORDS // 3, RECORDS))
            assert producer.flush(WAIT) == 0
            assert not any(errors)
            messages += poll_until([consumer], lambda more: len(messages) + len(more) >= RECORDS)
            assert all(p.error is None for p in retried(lambda: consumer.commit(asynchronous=False)))
        for partition in range(PARTITIONS):
            values = [int(m.value()) for m in messages if m.partition() == partition]
            assert values == list(range(partition, RECORDS, PARTITIONS))
