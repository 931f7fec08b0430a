"""Follows a file of records, posts each to the shop in the same pod once, and reports the outcome."""

import json
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException

SHOP = ("127.0.0.1", 8080)
PAUSE_SECONDS = 0.1


def follow(path: str) -> Iterator[bytes]:
    with open(path, "rb") as file:
        line = b""
        while True:
            # The pause also sets the pace of the orders.
            time.sleep(PAUSE_SECONDS)
            line += file.readline()
            if line.endswith(b"\n"):
                yield line
                line = b""


def wait_for_shop() -> None:
    while True:
        with socket.socket() as probe:
            if probe.connect_ex(SHOP) == 0:
                return
        time.sleep(PAUSE_SECONDS)


def post(order: str) -> str:
    try:
        with closing(HTTPConnection(*SHOP)) as connection:
            connection.request("POST", "/orders", order, {"content-type": "text/plain"})
            response = connection.getresponse()
            body = response.read()
            return "written" if response.status == 200 else f"status {response.status}: {body!r}"
    except (OSError, HTTPException) as error:
        return repr(error)


def main() -> None:
    wait_for_shop()
    for line in follow(sys.argv[1]):
        print(json.dumps({"event": "result", "outcome": post(json.loads(line)["value"])}), flush=True)


if __name__ == "__main__":
    main()
