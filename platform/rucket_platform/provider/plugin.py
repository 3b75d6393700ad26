"""Serves the provider to the Pulumi engine over gRPC.

Expected errors are reported as plain messages, without the stack trace that the SDK would add. The
plugin also exits with its parent, so that it cannot outlive a killed engine.
"""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import grpc  # type: ignore[import-untyped]
import grpc.aio  # type: ignore[import-untyped]
from pulumi.provider.experimental.property_value import PropertyValue
from pulumi.provider.experimental.server import ProviderServicer
from pulumi.runtime._grpc_settings import _GRPC_CHANNEL_OPTIONS
from pulumi.runtime.proto import provider_pb2, provider_pb2_grpc, status_pb2

from rucket_platform.errors import PlatformError
from rucket_platform.provider.engine import messages
from rucket_platform.provider.resource_kind import PartialCreateError
from rucket_platform.provider.schema.provider_schema import VERSION

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from pulumi.provider.experimental.provider import Provider

    Constructor = Callable[[Any, Any, str], Awaitable[Any]]
    """Declares a component, given the request, the gRPC context and the engine's address."""

_PARENT_CHECK_PERIOD_S = 0.5
_THREADS = 128
_FALLIBLE = ("Configure", "Check", "Diff", "Create", "Read", "Update", "Delete")


class PlainErrorServicer(ProviderServicer):
    """A provider servicer that reports a `PlatformError` without a stack trace."""

    constructor: Constructor | None = None
    _has_deployment = False

    async def Construct(self, request: Any, context: Any) -> Any:  # noqa: N802 -- the RPC's name
        """Declare the deployment for a program in another language."""
        if self.constructor is None:
            return await super().Construct(request, context)
        refusal = "a stack can have only one Deployment. Add regions to it, or use another stack."
        if not self._has_deployment:
            self._has_deployment = True
            try:
                return await self.constructor(request, context, self._engine_address)
            except PlatformError as error:
                refusal = str(error)
        return await context.abort(grpc.StatusCode.FAILED_PRECONDITION, refusal)

    def __getattribute__(self, name: str) -> Any:
        """Wrap the RPC methods that can raise a `PlatformError`."""
        method = super().__getattribute__(name)
        return _with_plain_errors(method) if name in _FALLIBLE else method


def _with_plain_errors(
    method: Callable[[Any, Any], Awaitable[Any]],
) -> Callable[[Any, Any], Awaitable[Any]]:
    async def handle(request: Any, context: Any) -> Any:
        try:
            return await method(request, context)
        except Exception as error:
            # The SDK raises a new exception that includes the stack. The original is its context.
            cause = error.__context__
            if isinstance(cause, PartialCreateError):
                context.set_trailing_metadata(_partial_create_trailer(cause, request))
            if isinstance(cause, PlatformError):
                await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(cause))
            raise

    return handle


def _partial_create_trailer(
    error: PartialCreateError, request: Any
) -> tuple[tuple[str, bytes], ...]:
    """Build the gRPC trailer that reports a partially created or updated resource.

    The Pulumi SDK has no support for this.
    """
    detail = provider_pb2.ErrorResourceInitFailed(
        id=error.resource_id,
        properties=PropertyValue.marshal_map(error.state),
        inputs=request.news if hasattr(request, "news") else request.properties,
        reasons=[str(error)],
    )
    status = status_pb2.Status(
        code=grpc.StatusCode.FAILED_PRECONDITION.value[0], message=str(error)
    )
    status.details.add().Pack(detail)
    return (("grpc-status-details-bin", status.SerializeToString()),)


def engine_address(arguments: list[str]) -> str:
    """Return the engine's address, which follows any logging and tracing flags."""
    return arguments[-1]


def serve(provider: Provider, arguments: list[str], constructor: Constructor | None = None) -> None:
    """Serve requests until the engine stops the plugin.

    Args:
        arguments: The arguments from the engine, which include the engine's address.
    """
    _exit_with_parent()
    messages.connect(engine_address(arguments))
    asyncio.run(_serve(provider, arguments, constructor))


async def _serve(provider: Provider, arguments: list[str], constructor: Constructor | None) -> None:
    # The nodes of a new cluster wait for each other, so the pool must not depend on the core count.
    threads = ThreadPoolExecutor(max_workers=_THREADS)
    asyncio.get_running_loop().set_default_executor(threads)
    server = grpc.aio.server(options=_GRPC_CHANNEL_OPTIONS)
    servicer = PlainErrorServicer(
        arguments, VERSION, provider, engine_address=engine_address(arguments)
    )
    servicer.constructor = constructor
    provider_pb2_grpc.add_ResourceProviderServicer_to_server(servicer, server)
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
