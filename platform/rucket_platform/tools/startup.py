"""Shortens the start of the processes that a deployment runs, most of which is spent on imports."""

from __future__ import annotations

import atexit
import gc
import sys

_ALLOCATIONS_PER_COLLECTION = 200_000


def trim_process() -> None:
    """Skip work that no process of a deployment needs. Only an entry point may call this."""
    # httpx would import its optional command line, along with click, rich and pygments.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]
    atexit.register(gc.freeze)  # The collection at exit would free nothing that matters.


def defer_imports() -> None:
    """Also import the platform's modules on first use, instead of the code for every substrate."""
    trim_process()
    sys.set_lazy_imports_filter(_is_platform_module)
    sys.set_lazy_imports("all")


def defer_provider_imports() -> None:
    """Defer the imports, except those of Pulumi's SDK, whose compatibility is checked at once."""
    sys.set_lazy_imports_filter(
        lambda importer, name, *_: _is_platform_module(importer) and not name.startswith("pulumi")
    )
    sys.set_lazy_imports("all")
    gc.set_threshold(_ALLOCATIONS_PER_COLLECTION)


def prepare_program() -> None:
    """Defer the imports if this process is a Pulumi program, and not a library's user or a test."""
    if any(word.endswith("pulumi-language-python-exec") for word in sys.orig_argv):
        defer_imports()
        gc.freeze()
        gc.set_threshold(_ALLOCATIONS_PER_COLLECTION)


def _is_platform_module(importer: str | None, *_: object) -> bool:
    """Libraries keep their eager imports, because they may depend on side effects."""
    return (importer or "").startswith("rucket_platform.")
