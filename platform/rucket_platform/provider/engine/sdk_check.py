"""Checks the internals of Pulumi's SDK that the provider uses, because any 3.x can be installed."""

from __future__ import annotations

import inspect
from contextlib import contextmanager
from importlib import import_module
from typing import TYPE_CHECKING, Final

from rucket_platform.errors import ToolError

if TYPE_CHECKING:
    from collections.abc import Iterator

TESTED_SDK: Final = "3.272"
"""The newest minor version of the SDK that Rucket's own tests have used."""

_OVERRIDDEN = ("Configure", "Construct", "Check", "Diff", "Create", "Read", "Update", "Delete")


@contextmanager
def importing_sdk() -> Iterator[None]:
    """Check the SDK after the enclosed imports, which may fail if it has moved a name.

    Raises:
        ToolError: The installed SDK is incompatible. The message names a version that works.
    """
    try:
        yield
        servicer = import_module("pulumi.provider.experimental.server").ProviderServicer
    except ImportError as error:
        if (error.name or "").partition(".")[0] != "pulumi":
            raise
        raise _incompatible(str(error)) from error
    try:
        inspect.signature(servicer).bind([], "version", None, engine_address="")
    except TypeError as error:
        raise _incompatible(f"ProviderServicer: {error}") from error
    for name in _OVERRIDDEN:
        if not inspect.iscoroutinefunction(getattr(servicer, name, None)):
            raise _incompatible(f"ProviderServicer has no coroutine {name}")


def _incompatible(reason: str) -> ToolError:
    return ToolError(
        f"Rucket's provider does not work with the installed package `pulumi` ({reason}). Upgrade "
        f"Rucket, or run: pip install 'pulumi=={TESTED_SDK}.*'"
    )
