"""Publish, consume and work on queues with Tidemill.

`connect` returns a blocking client, and `tidemill.aio.connect` one for asyncio. `tidemill.testing` starts a cluster for
tests, and `tidemill.v1` has the generated stubs. Retries and failures are logged as warnings of the logger "tidemill".
"""

from . import aio
from ._blocking import Client, connect
from ._counters import Counters
from ._errors import Error, Reject, Retry
from ._options import (
    BatchOptions,
    ConnectOptions,
    ConsumeOptions,
    HandlerOptions,
    PublishOptions,
    ReadOptions,
    SendOptions,
    WorkOptions,
)
from ._records import Action, Gap, Headers, Message, Output, Published, Record, Unreadable
from ._stop import Stop

__all__ = [
    "Action",
    "BatchOptions",
    "Client",
    "ConnectOptions",
    "ConsumeOptions",
    "Counters",
    "Error",
    "Gap",
    "HandlerOptions",
    "Headers",
    "Message",
    "Output",
    "PublishOptions",
    "Published",
    "ReadOptions",
    "Record",
    "Reject",
    "Retry",
    "SendOptions",
    "Stop",
    "Unreadable",
    "WorkOptions",
    "aio",
    "connect",
]
