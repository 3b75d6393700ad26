"""The executable `pulumi-resource-rucket`."""

from __future__ import annotations

import gc
import os
import signal
import sys
import traceback
from contextlib import suppress
from typing import Any

from rucket_platform.errors import ToolError
from rucket_platform.provider.engine.operation import start_run
from rucket_platform.provider.engine.sdk_check import importing_sdk
from rucket_platform.tools.startup import defer_provider_imports, trim_process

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
    from rucket_platform.provider.listener import listen  # noqa: PLC0415 -- SIGINT may arrive

    trim_process()
    start_run()
    listen(_load)


def _load() -> Any:
    # The cyclic garbage collector would take a fifth of the import time and find nothing.
    gc.disable()
    defer_provider_imports()
    try:
        with importing_sdk():
            from rucket_platform.provider.plugin import provider_handler  # noqa: PLC0415
            from rucket_platform.provider.rucket_provider import RucketProvider  # noqa: PLC0415
            from rucket_platform.substrates.local_substrate import LocalSubstrate  # noqa: PLC0415
    except Exception as error:  # noqa: BLE001 -- gRPC would hide the error from the engine
        reason = error if isinstance(error, ToolError) else traceback.format_exc()
        print(f"error: {reason}", file=sys.stderr, flush=True)  # noqa: T201 -- the engine shows it
        os._exit(1)
    gc.freeze()
    gc.enable()
    return provider_handler(RucketProvider(LocalSubstrate()), sys.argv[1:], _construct)


async def _construct(request: Any, context: Any, engine_address: str) -> Any:
    # Python programs declare the component themselves, so their providers skip this import.
    from rucket_platform.stacks.remote_component import construct  # noqa: PLC0415

    return await construct(request, context, engine_address)


if __name__ == "__main__":
    main()
