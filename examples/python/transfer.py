"""Turns each order `PAYER PAYEE CENTS` into a debit and a credit, exactly once. Usage: transfer.py SERVER"""

import sys

import tidemill


def split(order: tidemill.Record) -> list[tidemill.Output]:
    payer, payee, cents = (order.value or b"").split()
    return [tidemill.Output("debits", cents, key=payer), tidemill.Output("credits", cents, key=payee)]


def transfer(client: tidemill.Client) -> None:
    client.transform("bank-orders", group="transfers", handler=split)


def main() -> None:
    if len(sys.argv) != 2:
        raise SystemExit(__doc__)
    with tidemill.connect(sys.argv[1]) as client:
        client.stop_on_signals()
        transfer(client)


if __name__ == "__main__":
    try:
        main()
    except tidemill.Error as error:
        raise SystemExit(f"error: {error}") from None
