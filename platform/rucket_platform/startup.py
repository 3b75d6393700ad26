"""Shortens the start of the processes that a deployment runs, most of which is spent on imports."""

from __future__ import annotations

import atexit
import gc
import sys


def defer_imports() -> None:
    """Import the platform's modules on first use, instead of the code for every substrate.

    This changes the interpreter's settings, so only a process's entry point may call it.
    """
    sys.set_lazy_imports_filter(_is_platform_module)
    sys.set_lazy_imports("all")
    atexit.register(gc.freeze)  # The collection at exit would free nothing that matters.


def _is_platform_module(importer: str | None, *_: object) -> bool:
    """Libraries keep their eager imports, because they may depend on side effects."""
    return (importer or "").startswith("rucket_platform.")
