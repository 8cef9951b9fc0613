"""Waiting for a condition, with a deadline."""

import time

from .connection import ReplyError


def until(what, condition, seconds=60, every=0.02, ignoring=(OSError, ReplyError)):
    """Returns the first true value of `condition`. By default, an error of a server or its connection counts as false."""
    __tracebackhide__ = True
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := condition():
                return last
        except ignoring as error:
            last = error
        if time.monotonic() > deadline:
            raise TimeoutError(
                f"waited {seconds} s until {what}; the last result was {last!r}"
            )
        time.sleep(every)
