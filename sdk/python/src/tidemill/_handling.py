"""How a consumer calls its handler."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._durations import seconds
from ._options import (
    MAX_CONCURRENCY,
    BatchOptions,
    ConsumeOptions,
    HandlerOptions,
    check_names,
    check_range,
    give_up_after_ms,
)

MAX_BATCH_SIZE = 100_000
MAX_BATCH_WAIT = 60
_OPTIONS = {"consume": HandlerOptions, "consume_batches": BatchOptions, "transform": ConsumeOptions}


@dataclass(frozen=True)
class Handling:
    """Validated options. The defaults are those of `consume`."""

    concurrency: int = 1
    at_most_once: bool = False
    cancel_on_loss: bool = False
    dead_letter_topic: str = ""
    give_up_after: float | None = None
    max_attempts: int = 0
    """0 if the broker decides when a record is given up."""
    batch_size: int = 0
    """0 if the handler takes single records."""
    batch_wait: float = 0.1
    on_assigned: Callable[[str, int, int], object] | None = None


def take_handling(method: str, options: dict[str, Any]) -> Handling:
    """Remove the fields of Handling from a consumer's keyword arguments, and validate them."""
    lists = method == "consume_batches"
    if method == "transform":
        check_names(method, options, ConsumeOptions)
    given = {name: value for name in Handling.__annotations__ if (value := options.pop(name, None)) is not None}
    given |= {name: seconds(given[name]) for name in ("give_up_after", "batch_wait") if name in given}
    check_names(method, options, _OPTIONS[method])
    handling = Handling(**({"batch_size": 500} | given if lists else given))
    check_range("concurrency", handling.concurrency, 1, MAX_CONCURRENCY)
    check_range("max_attempts", given.get("max_attempts", 1), 1, (1 << 32) - 1)
    give_up_after_ms(handling.give_up_after)
    if lists:
        check_range("batch_size", handling.batch_size, 1, MAX_BATCH_SIZE)
        if not isinstance(handling.batch_wait, int | float) or not 0 <= handling.batch_wait <= MAX_BATCH_WAIT:
            raise ValueError(f"invalid batch_wait {handling.batch_wait!r}: it must be 0 to {MAX_BATCH_WAIT} seconds")
    elif names := sorted(given.keys() & {"batch_size", "batch_wait"}):
        raise ValueError(f"{names[0]} needs a handler of lists: call consume_batches")
    if not isinstance(handling.dead_letter_topic, str) or given.get("dead_letter_topic") == "":
        raise ValueError(f"invalid dead_letter_topic {handling.dead_letter_topic!r}: it must be the name of a topic")
    limits = sorted(given.keys() & {"give_up_after", "max_attempts"})
    if limits and not handling.dead_letter_topic:
        raise ValueError(f"{limits[0]} needs a dead_letter_topic: without one, a record is retried until it succeeds")
    if len(limits) > 1:
        raise ValueError("give either give_up_after or max_attempts, not both")
    if handling.at_most_once and handling.dead_letter_topic:
        raise ValueError("at_most_once cannot have a dead_letter_topic, because it commits each record first")
    if handling.at_most_once and handling.cancel_on_loss:
        raise ValueError("at_most_once cannot have cancel_on_loss, because nobody would repeat a cancelled call")
    return handling
