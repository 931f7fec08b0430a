"""Clients that freeze in the middle of their work.

They run in a child process that stops itself with SIGSTOP, so that the threads of their libraries stop too.
"""

import ctypes
import dataclasses
import json
import os
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack

import amqp
from tidemill.v1.messages_pb2 import ConsumeRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub

from crowd import amqp_clients, grpc_clients, kafka_clients
from crowd.admin import open_channel
from crowd.client import Client
from crowd.errors import Refused, classify
from crowd.servers import BROKERS, Broker

SUBSCRIBERS_PER_BROKER = 4
# Each broker also has a frozen worker, publisher, gRPC stream and Kafka consumer.
CLIENTS = BROKERS * (SUBSCRIBERS_PER_BROKER + 4)
MESSAGE = bytes(100_000)
BACKLOG_MESSAGES = 120
BROADCAST_MESSAGES = 60
PR_SET_PDEATHSIG = 1


def run_round(client: Client, hold_seconds: float) -> None:
    """Freeze the clients, keep sending to them, and then kill them."""
    name = client.resource
    client.crowd.admin.create_topic(f"{name}-topic", kafka_clients.PARTITIONS)
    with open_channel(client.broker().grpc) as channel:
        for _ in range(BACKLOG_MESSAGES // 10):
            grpc_clients.publish(channel, f"{name}-topic", [MESSAGE] * 10)
    with amqp_clients.connect(client.broker()) as setup:
        amqp_clients.declare_exchange(setup, name)
        amqp_clients.stored(setup, name)

    brokers = json.dumps([dataclasses.asdict(broker) for broker in client.crowd.brokers])
    publishers = [
        threading.Thread(target=publish, args=[client, "", BACKLOG_MESSAGES], daemon=True),
        threading.Thread(target=publish, args=[client, name, BROADCAST_MESSAGES], daemon=True),
    ]
    with subprocess.Popen([sys.executable, "-m", __name__, name, brokers], stdout=subprocess.PIPE, text=True) as child:
        try:
            status = os.waitid(os.P_PID, child.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            if status is None or status.si_code != os.CLD_STOPPED:
                error = child.communicate()[0]
                raise Refused(error) if error else RuntimeError("the process of the frozen clients failed")
            client.worked()
            for publisher in publishers:
                publisher.start()
            client.pause(hold_seconds)
        finally:
            child.kill()
    for publisher in publishers:
        publisher.join()


def publish(client: Client, exchange: str, count: int) -> None:
    """Publish to frozen consumers. The broker may block this client until they are gone."""
    with client.recording_errors(), amqp_clients.connect(client.broker(), bulk=True) as channel:
        for _ in range(count):
            channel.basic_publish(amqp.Message(MESSAGE), exchange, client.resource)
            if not client.pause(0.05):
                return


def start_and_freeze(name: str, brokers: list[Broker]) -> None:
    topic = f"{name}-topic"
    with ExitStack() as stack:
        for broker in brokers:
            for _ in range(SUBSCRIBERS_PER_BROKER):
                subscriber = stack.enter_context(amqp_clients.connect(broker))
                queue = subscriber.queue_declare(exclusive=True).queue
                subscriber.queue_bind(queue, name)
                subscriber.basic_consume(queue, callback=id)
            stack.enter_context(amqp_clients.connect(broker)).basic_consume(name, callback=id)

        publishers = [stack.enter_context(amqp_clients.connect(broker, bulk=True)) for broker in brokers]
        stubs = [MessagesStub(stack.enter_context(open_channel(broker.grpc))) for broker in brokers]
        log = kafka_clients.ConnectionLog()
        consumers = [stack.enter_context(kafka_clients.open_consumer(broker, name, log)) for broker in brokers]
        for publisher in publishers:
            # The start of a large message, of which the rest never comes.
            publisher.connection.transport.write(b"".join(amqp_clients.frames(publisher, name, bytes(6_000_000))[:6]))
        streams = [stub.Consume(ConsumeRequest(topics=[topic])) for stub in stubs]
        for consumer in consumers:
            kafka_clients.assign_all(consumer, topic)
        # The other readers have responses on their way when the first one gets a record.
        consumers[0].poll()
        next(streams[0])
        os.kill(os.getpid(), signal.SIGSTOP)


def main() -> None:
    # A stopped process must not outlive the test.
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    try:
        start_and_freeze(sys.argv[1], [Broker(**fields) for fields in json.loads(sys.argv[2])])
    except Exception as error:
        if (known := classify(error)) is None:
            raise
        print(known)


if __name__ == "__main__":
    main()
