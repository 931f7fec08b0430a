"""Publish, consume and work on queues with Tidemill.

`connect` returns a blocking client, and `tidemill.aio.connect` one for asyncio. `tidemill.testing` starts a cluster for
tests, and `tidemill.v1` has the generated stubs. Retries and failures are logged as warnings of the logger "tidemill".
"""

from . import aio
from ._blocking import Client, connect
from ._errors import Error, Reject, Retry
from ._options import ConnectOptions, ConsumeOptions, PublishOptions, SendOptions, WorkOptions
from ._records import Action, Gap, Headers, Message, Output, Published, Record, Unreadable
from ._stop import Stop

__all__ = [
    "Action",
    "Client",
    "ConnectOptions",
    "ConsumeOptions",
    "Error",
    "Gap",
    "Headers",
    "Message",
    "Output",
    "PublishOptions",
    "Published",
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
