"""Rejects reads of large index tables that would block a server's event loop.

The fake index and the simulated index call `check_read`, so every test that uses them enforces the
rule of `rucket.ports.index`.
"""

import sys
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE

from rucket.ports.index import LARGE_TABLES

_PORT = "rucket.ports.index"
_EXEMPT_MODULES = ("rucket.store.store", "tests.simulation.")
"""The embedded store always has a local index, and the simulations observe it from callbacks."""

_EXEMPT_FUNCTIONS = frozenset({"apply_entries", "applied_position", "local_mark", "_preload_rows"})
"""`applied_position` reads a large table only if the index is empty. `local_mark` reads a row that
exists only in a node's local copy. `_preload_rows` uses a `RecordingReader`, which exists only for
a local index and does not wait for the disk.
"""


def check_read(table):
    """Fails if a coroutine of the server is reading a large table directly."""
    if table not in LARGE_TABLES:
        return
    frame = sys._getframe(1)
    while frame is not None and frame.f_code.co_name not in _EXEMPT_FUNCTIONS:
        module = frame.f_globals.get("__name__", "")
        if module.startswith(_EXEMPT_MODULES):
            return
        if frame.f_code.co_flags & (CO_COROUTINE | CO_ASYNC_GENERATOR):
            assert module == _PORT or not module.startswith("rucket."), (
                f"{module}:{frame.f_lineno} reads the large table {table.name} on the event loop. "
                "Use IndexReader.look_up, resolve, query or offload"
            )
            return
        frame = frame.f_back
