"""Turns each order `PAYER PAYEE CENTS` into a debit and a credit, exactly once. Usage: transfer.py SERVER ID"""

import sys
import time
from collections.abc import Callable, Iterable
from typing import TypeVar

import grpc
from tidemill.v1.common_pb2 import Record, Transaction
from tidemill.v1.messages_pb2 import ConsumedRecord, ConsumeRequest, PublishRequest
from tidemill.v1.messages_pb2_grpc import MessagesStub
from tidemill.v1.transactions_pb2 import (
    AbortTransactionRequest,
    CommitTransactionRequest,
    InitTransactionsRequest,
    NextTransaction,
)
from tidemill.v1.transactions_pb2_grpc import TransactionsStub

from connect import connect

Request = TypeVar("Request")


def transform(orders: Iterable[ConsumedRecord]) -> dict[str, list[Record]]:
    """Return the output records by topic."""
    output: dict[str, list[Record]] = {}
    for order in orders:
        payer, payee, cents = order.value.split()
        output.setdefault("debits", []).append(Record(key=payer, value=cents))
        output.setdefault("credits", []).append(Record(key=payee, value=cents))
    return output


def retry(method: Callable[[Request], NextTransaction], request: Request) -> Transaction:
    while True:
        try:
            return method(request).transaction
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            print("retrying:", error.details(), file=sys.stderr)
        time.sleep(1)


def transfer(messages: MessagesStub, transactions: TransactionsStub, name: str) -> None:
    txn = retry(transactions.InitTransactions, InitTransactionsRequest(transactional_id=name))
    while True:
        stream = messages.Consume(ConsumeRequest(topics=["bank-orders"], group="transfers", instance=name))
        try:
            for response in stream:
                for topic, records in transform(response.records).items():
                    txn = messages.Publish(PublishRequest(topic=topic, records=records, transaction=txn)).transaction
                commit = CommitTransactionRequest(transaction=txn, token=response.token)
                txn = retry(transactions.CommitTransaction, commit)
                print(f"committed {len(response.records)} orders", flush=True)
        except grpc.RpcError as error:
            if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.FAILED_PRECONDITION):
                raise
            print("retrying:", error.details(), file=sys.stderr)
        finally:
            stream.cancel()  # The next stream starts at the committed offsets.
        time.sleep(1)
        # This raises PRODUCER_FENCED if another process has taken over.
        txn = retry(transactions.AbortTransaction, AbortTransactionRequest(transaction=txn))


def main() -> None:
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    server, name = sys.argv[1:]
    with connect(server) as channel:
        transfer(MessagesStub(channel), TransactionsStub(channel), name)


if __name__ == "__main__":
    main()
