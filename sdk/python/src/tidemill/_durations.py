"""The two forms of a duration."""

from datetime import timedelta
from typing import overload

type Duration = float | timedelta
"""A number of seconds, or a timedelta."""


@overload
def seconds(duration: Duration) -> float: ...
@overload
def seconds(duration: None) -> None: ...
def seconds(duration: Duration | None) -> float | None:
    """Convert a timedelta. Any other value is returned unchanged, for the caller to validate."""
    return duration.total_seconds() if isinstance(duration, timedelta) else duration
