"""A producer, a consumer and a worker, which connect through the environment. Usage: cafe.py order|dispatch|brew"""

import sys

import tidemill


def order(client: tidemill.Client) -> None:
    for customer, drink in [(b"alice", b"tea"), (b"bob", b"soup")]:
        written = client.publish("cafe-orders", drink, key=customer)
        print("stored at offset", written.offset)


def dispatch(client: tidemill.Client) -> None:
    def handle(record: tidemill.Record) -> None:
        client.send("cafe-drinks", record.value or b"")

    client.consume("cafe-orders", group="cafe-counter", handler=handle)


def brew(client: tidemill.Client) -> None:
    def handle(message: tidemill.Message) -> None:
        if message.body not in (b"tea", b"coffee"):
            raise tidemill.Reject("not on the menu")
        print("brewing", message.body.decode(), flush=True)

    client.work("cafe-drinks", handler=handle, concurrency=8)


def main() -> None:
    roles = {"order": order, "dispatch": dispatch, "brew": brew}
    if len(sys.argv) != 2 or sys.argv[1] not in roles:
        raise SystemExit(__doc__)
    with tidemill.connect() as client:
        client.stop_on_signals()
        roles[sys.argv[1]](client)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
