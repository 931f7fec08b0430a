"""Prints the messages of a queue, and fails on those that are not UTF-8. Usage: worker.py SERVER QUEUE"""

import sys

import tidemill


# begin
def print_body(message: tidemill.Message) -> None:
    print(message.body.decode(), flush=True)


def work(server: str, queue: str) -> None:
    with tidemill.connect(server) as client:
        client.stop_on_signals()
        client.work(queue, handler=print_body)
    # end


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    work(*sys.argv[1:])


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
