"""Frees the frames of an error that has been handled.

An error refers to every frame that it passed through, and so to the buffers of a transfer. If one
of those frames also refers to the error, for example through a failed task, reference counting
frees none of them. Python schedules its cycle collector by the number of objects, regardless of
their size, so the buffers could stay for hours.
"""

from __future__ import annotations


def release_frames(error: BaseException | None) -> None:
    """Removes the tracebacks of an error and of its causes. Log the error first."""
    waiting, seen = [error], set()
    while waiting:
        if (each := waiting.pop()) is not None and id(each) not in seen:
            seen.add(id(each))
            each.__traceback__ = None
            waiting += each.__cause__, each.__context__
