"""Uses the client from greenlets, also across a fork. With the argument "late", it patches after connecting."""

import sys

from gevent import monkey

if sys.argv[1:] == ["late"]:
    import tidemill

    early = tidemill.connect()
    monkey.patch_all()
    early.publish("green", b"")
monkey.patch_all()


def main():
    import asyncio

    import gevent
    from programs import fork, join, round_trip
    from support import stored

    import tidemill

    with tidemill.connect() as client:
        client.create_queue("green")
        client.create_topic("green-children")
        values, seen = [b"%d" % number for number in range(20)], set()
        gevent.joinall([gevent.spawn(client.send, "green", value) for value in values[:10]], raise_error=True)
        # Django refuses database calls wherever it sees a running loop.
        assert asyncio._get_running_loop() is None
        futures = [client.send_async("green", value) for value in values[10:]]
        join(fork(lambda: round_trip(client, "green-children")))
        assert all(future.result() for future in futures)
        assert sorted(stored(client, "green"), key=int) == values

        def handle(message):
            seen.add(message.body)
            if seen.issuperset(values):
                client.stop()

        client.work("green", handler=handle, concurrency=4)


main()
