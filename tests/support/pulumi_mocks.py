"""Pulumi's mocks for a program that runs without the language host."""

import asyncio

from pulumi.runtime import mocks


def set_mocks(*arguments, **options):
    """Like Pulumi's function, but also creates the event loop, which Python 3.14 requires."""
    asyncio.set_event_loop(asyncio.new_event_loop())
    mocks.set_mocks(*arguments, **options)
