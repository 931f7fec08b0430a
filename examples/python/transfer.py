"""Turns each order `PAYER PAYEE CENTS` into a debit and a credit, exactly once. Usage: transfer.py SERVER ID"""

import sys

import tidemill


def split(order: tidemill.Record) -> list[tidemill.Output]:
    payer, payee, cents = (order.value or b"").split()
    return [tidemill.Output("debits", cents, key=payer), tidemill.Output("credits", cents, key=payee)]


def transfer(client: tidemill.Client, name: str) -> None:
    client.transform("bank-orders", group="transfers", transactional_id=name, instance=name, handler=split)


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    server, name = sys.argv[1:]
    with tidemill.connect(server) as client:
        client.stop_on_signals()
        transfer(client, name)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
