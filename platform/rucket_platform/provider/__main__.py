"""The executable `pulumi-resource-rucket`."""

from __future__ import annotations

import gc
import signal
import sys
from contextlib import suppress
from typing import Any

from rucket_platform.errors import ToolError
from rucket_platform.provider.engine.operation import start_run
from rucket_platform.provider.engine.sdk_check import importing_sdk

_USAGE = "pulumi-resource-rucket is a Pulumi plugin. Pulumi starts it when you run `pulumi up`."


def main() -> None:
    """Serve the provider until the engine stops it."""
    if not sys.argv[1:] or sys.argv[1] in {"-h", "--help"}:
        sys.exit(_USAGE)
    # SIGINT is the engine's normal way to stop a plugin, so it must not print a traceback.
    with suppress(KeyboardInterrupt):
        _serve()
    signal.signal(signal.SIGINT, signal.SIG_IGN)


def _serve() -> None:
    # The cyclic garbage collector would take a fifth of the import time and find nothing.
    gc.disable()
    try:
        with importing_sdk():
            from rucket_platform.provider.plugin import serve  # noqa: PLC0415
            from rucket_platform.provider.rucket_provider import RucketProvider  # noqa: PLC0415
            from rucket_platform.substrates.local_substrate import LocalSubstrate  # noqa: PLC0415
    except ToolError as error:
        sys.exit(f"error: {error}")
    gc.freeze()
    gc.enable()
    start_run()
    serve(RucketProvider(LocalSubstrate()), sys.argv[1:], _construct)


async def _construct(request: Any, context: Any, engine_address: str) -> Any:
    # Python programs declare the component themselves, so their providers skip this import.
    from rucket_platform.stacks.remote_component import construct  # noqa: PLC0415

    return await construct(request, context, engine_address)


if __name__ == "__main__":
    main()
