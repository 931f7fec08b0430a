"""Publishes the body of each request, and consumes in a task: uvicorn --timeout-graceful-shutdown 5 fastapi_app:app"""

import asyncio
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request

import tidemill


async def bill(record: tidemill.Record) -> None:
    """Handle one order."""
    print(f"billing {record.value!r}", flush=True)


async def consume(client: tidemill.aio.Client) -> None:
    """Run until the client is closed. If no retry can help, stop the server."""
    try:
        await client.consume("orders", group="billing", handler=bill)
    except tidemill.Error:
        signal.raise_signal(signal.SIGTERM)
        raise


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Close the client after the last request. That finishes the running handler, commits and flushes."""
    async with tidemill.aio.connect(close_timeout=20) as client:
        await client.create_topic("orders", partitions=4, keep_existing=True)
        app.state.client = client
        consumer = asyncio.create_task(consume(client))
        yield
    await consumer


app = FastAPI(lifespan=lifespan)


@app.post("/", status_code=204)
async def order(request: Request) -> None:
    """Respond once the order is durable."""
    await app.state.client.publish("orders", await request.body())
