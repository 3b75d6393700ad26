"""Adapts the provider to the gRPC requests of the Pulumi engine.

Expected errors are reported as plain messages, without the stack trace that the SDK would add.
"""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import grpc  # type: ignore[import-untyped]
from pulumi.provider.experimental.property_value import PropertyValue
from pulumi.provider.experimental.server import ProviderServicer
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


def provider_handler(
    provider: Provider, arguments: list[str], constructor: Constructor | None = None
) -> Any:
    """Return the gRPC handler for the provider's requests.

    Args:
        arguments: The arguments from the engine, which include the engine's address.
    """
    messages.connect(engine_address(arguments))
    servicer = PlainErrorServicer(
        arguments, VERSION, provider, engine_address=engine_address(arguments)
    )
    servicer.constructor = constructor
    handlers: list[Any] = []
    collector = SimpleNamespace(
        add_generic_rpc_handlers=handlers.extend, add_registered_method_handlers=lambda *_: None
    )
    provider_pb2_grpc.add_ResourceProviderServicer_to_server(servicer, collector)
    return handlers[0]
