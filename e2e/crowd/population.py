"""The clients of the crowd. Their rates are low, so that a debug build on two busy cores can serve them."""

from collections.abc import Callable
from functools import partial

from crowd import amqp_clients as amqp
from crowd import frozen, listers
from crowd import grpc_clients as grpc
from crowd import kafka_clients as kafka
from crowd import sqs_clients as sqs
from crowd.client import Client, Role
from crowd.flow import Load

KB = 1000
MB = 1000 * KB
TRICKLE = Load(200, interval=2)
HOLD_SECONDS = 25

Round = Callable[[Client], None]


def modest(name: str, pairs: int, run_round: Round) -> Role:
    """A sender and a receiver whose round lasts until the test ends, or until an error."""
    return Role(f"modest-{name}", run_round, pairs, size=2)


def heavy(name: str, count: int, run_round: Round, size: int = 2, protected: bool = True) -> Role:
    """A client with one round each minute. The rounds overlap, and start when the modest clients are at work."""
    return Role(name, run_round, count, size, start=(10, 30), period=60, protected=protected)


def leaky(name: str, run_round: Round) -> Role:
    return Role(f"leaky-{name}", run_round, 1, start=(5, 15), period=60, protected=False)


def churning(name: str, count: int, run_round: Round, period: float) -> Role:
    return Role(f"churn-{name}", run_round, count, period=period, deletes=True)


def amqp_pair(publish: amqp.Publish, load: Load, declare: amqp.Declare = amqp.stored, prefetch: int = 0) -> Round:
    return partial(amqp.pair, publish=publish, load=load, declare=declare, prefetch=prefetch)


MODEST = [
    modest("amqp-unconfirmed", 6, amqp_pair(amqp.publish_unconfirmed, TRICKLE)),
    modest("amqp-confirmed", 3, amqp_pair(amqp.publish_confirmed, TRICKLE)),
    modest("amqp-transactions", 3, amqp_pair(amqp.publish_in_transactions, TRICKLE)),
    modest("amqp-subscriber", 6, amqp_pair(amqp.publish_unconfirmed, TRICKLE, amqp.exclusive)),
    modest("amqp-script", 3, amqp_pair(amqp.publish_and_close, TRICKLE)),
    Role("modest-amqp-replies", partial(amqp.request_replies, load=TRICKLE), 6),
    modest("kafka", 12, partial(kafka.pair, load=TRICKLE)),
    modest("sqs", 9, partial(sqs.pair, load=TRICKLE)),
    modest("grpc-topic", 6, partial(grpc.topic_pair, load=TRICKLE)),
    modest("grpc-queue", 6, partial(grpc.queue_pair, load=TRICKLE)),
]

GREEDY = [
    heavy("greedy-amqp-interleaved", 1, amqp_pair(amqp.publish_interleaved, Load(3 * MB, 6))),
    heavy("greedy-amqp-large", 1, amqp_pair(amqp.publish_confirmed, Load(8 * MB, 2))),
    heavy("greedy-amqp-unconfirmed", 1, amqp_pair(amqp.publish_unconfirmed, Load(5 * KB, 2000))),
    heavy("greedy-amqp-auto-delete", 2, partial(amqp.slow_consumer_of_burst, load=Load(10 * KB, 1000))),
    # The consumer has room for all messages, so the queue's limit of 10 must refuse none.
    heavy("greedy-amqp-limit", 1, amqp_pair(amqp.publish_unconfirmed, Load(100, 150), amqp.length_limited, 250)),
    heavy(
        "greedy-amqp-transaction",
        2,
        partial(amqp.open_transaction, load=Load(5 * KB, 2500), hold_seconds=HOLD_SECONDS),
        size=1,
        protected=False,
    ),
    heavy("greedy-kafka-large", 1, partial(kafka.pair, load=Load(900 * KB, 20))),
    heavy("greedy-kafka-acks0", 1, partial(kafka.pair, load=Load(2 * KB, 5000), acknowledged=False)),
    heavy(
        "greedy-kafka-transaction",
        1,
        partial(kafka.open_transaction, load=Load(50 * KB, 100), hold_seconds=HOLD_SECONDS),
        size=1,
    ),
    heavy("greedy-sqs", 1, partial(sqs.pair, load=Load(100 * KB, 60), batch=10)),
    heavy("greedy-grpc-topic", 1, partial(grpc.topic_pair, load=Load(900 * KB, 16), batch=8)),
    heavy("greedy-grpc-queue", 1, partial(grpc.queue_pair, load=Load(900 * KB, 12), batch=4)),
]

SLOW = [
    heavy("slow-amqp", 1, partial(amqp.slow_workers, load=Load(100 * KB, 900), workers=8), size=9),
    heavy("slow-kafka", 1, partial(kafka.slow_replay, load=Load(100 * KB, 150))),
    heavy("slow-sqs", 1, partial(sqs.pair, load=Load(100 * KB, 40), batch=10, work_seconds=0.4)),
    heavy("slow-grpc", 1, partial(grpc.slow_replay, load=Load(100 * KB, 200))),
]

FROZEN = [
    heavy("frozen", 1, partial(frozen.run_round, hold_seconds=HOLD_SECONDS), size=frozen.CLIENTS + 2, protected=False),
]

LEAKY = [
    leaky("amqp-connections", partial(amqp.leak_connections, count=200, hold_seconds=HOLD_SECONDS)),
    leaky("amqp-channels", partial(amqp.leak, open_one=amqp.open_channel, count=1000, hold_seconds=HOLD_SECONDS)),
    leaky("amqp-consumers", partial(amqp.leak, open_one=amqp.open_consumer, count=300, hold_seconds=HOLD_SECONDS)),
    leaky("amqp-queues", partial(amqp.leak, open_one=amqp.open_reply_queue, count=300, hold_seconds=HOLD_SECONDS)),
    leaky("kafka", partial(kafka.leak_producers, count=20, hold_seconds=HOLD_SECONDS)),
    leaky("sqs", partial(sqs.leak_clients, count=20, hold_seconds=HOLD_SECONDS)),
    leaky("grpc", partial(grpc.leak_streams, connections=20, streams=10, hold_seconds=HOLD_SECONDS)),
]

CHURNING = [
    churning("amqp-stored", 2, partial(amqp.churn, declare=amqp.stored), period=1),
    churning("amqp-temporary", 1, partial(amqp.churn, declare=amqp.auto_delete), period=1),
    churning("kafka", 1, kafka.churn, period=2),
    churning("sqs", 2, partial(sqs.churn, queues=50, interval=1), period=0),
    churning("grpc", 1, grpc.churn, period=1),
]

# They take part only in a cluster with many topics.
LISTING = [
    Role("listing-kafka", listers.kafka, 2, period=10),
    Role("listing-grpc", listers.grpc, 2, period=10),
    leaky("listing", partial(listers.unread, connections=50, hold_seconds=HOLD_SECONDS)),
]

ROLES = MODEST + GREEDY + SLOW + FROZEN + LEAKY + CHURNING
