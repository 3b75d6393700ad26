"""Accepts the engine's requests, and loads the provider only when a request needs it.

Each run starts up to three instances of the plugin, and the engine asks all but one only for their
version and whether their configuration has changed. Importing Pulumi's SDK and the resource types
would be nearly all of their work. The plugin also exits with its parent, so that it cannot outlive
a killed engine.
"""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import TYPE_CHECKING, Any, Final

import grpc  # type: ignore[import-untyped]
import grpc.aio  # type: ignore[import-untyped]

from rucket_platform.resources import product_version

if TYPE_CHECKING:
    from collections.abc import Callable

_PARENT_CHECK_PERIOD_S: Final = 0.5
_THREADS: Final = 128
_MESSAGE_BYTES_MAX: Final = 400 << 20  # The same as in the engine.
_OPTIONS: Final = (
    ("grpc.max_receive_message_length", _MESSAGE_BYTES_MAX),
    # By default, gRPC cancels a request that a busy server has not taken within 30 seconds.
    ("grpc.server_max_unrequested_time_in_server", 1800),
)
# The engine has defaults for these optional requests, which suit a provider without settings.
_UNIMPLEMENTED: Final = ("Handshake", "CheckConfig", "DiffConfig")


class _Router(grpc.GenericRpcHandler):  # type: ignore[misc]
    def __init__(self, load: Callable[[], Any]) -> None:
        self._load = cache(load)
        version = product_version().encode()
        # `PluginInfo` has the version as its field 1, and `Empty` has no fields.
        self._responses = {"GetPluginInfo": bytes([0x0A, len(version)]) + version, "Cancel": b""}

    def service(self, details: Any) -> Any:
        name = details.method.rpartition("/")[2]
        if name in _UNIMPLEMENTED:
            return None
        if name not in self._responses:
            return self._load().service(details)

        async def respond(*_: object) -> bytes:
            return self._responses[name]

        return grpc.unary_unary_rpc_method_handler(respond)


def listen(load: Callable[[], Any]) -> None:
    """Serve requests until the engine stops the plugin.

    Args:
        load: Returns the gRPC handler of the provider.
    """
    _exit_with_parent()
    asyncio.run(_listen(load))


async def _listen(load: Callable[[], Any]) -> None:
    # The nodes of a new cluster wait for each other, so the pool must not depend on the core count.
    threads = ThreadPoolExecutor(max_workers=_THREADS)
    asyncio.get_running_loop().set_default_executor(threads)
    server = grpc.aio.server(handlers=[_Router(load)], options=_OPTIONS)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    # The engine reads the port from the first line of output.
    sys.stdout.write(f"{port}\n")
    sys.stdout.flush()
    await server.wait_for_termination()


def _exit_with_parent() -> None:
    parent = os.getppid()

    def watch() -> None:
        while os.getppid() == parent:
            time.sleep(_PARENT_CHECK_PERIOD_S)
        # Exit abruptly, as the engine did. All operations are safe to repeat.
        os._exit(1)

    threading.Thread(target=watch, name="end-with-parent", daemon=True).start()
