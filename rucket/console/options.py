"""The settings and dependencies that the console receives from the server."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.ports.asgi import Application
    from rucket.ports.clock import Clock
    from rucket.ports.random import Random


class IdentityProvider(Protocol):
    """The endpoints of an OpenID Connect issuer. Each method raises `IssuerError` if it fails."""

    async def authorization_endpoint(self) -> str:
        """Returns the URL of the issuer's sign-in page."""
        ...

    async def redeem(self, form: Mapping[str, str]) -> str:
        """Exchanges an authorization code for an ID token."""
        ...


class RequestMemory(Protocol):
    """One request's part of the process's memory budget."""

    def add(self, size_bytes: int) -> None:
        """Charges more memory. Raises SlowDown if the user may not have that much."""
        ...

    def add_parsed(self, document: bytes | bytearray) -> None:
        """Like `add`, for the result of parsing a form or JSON."""
        ...

    def release(self) -> None:
        """Returns all the memory."""
        ...


@dataclass(frozen=True, slots=True)
class SingleSignOn:
    """The console's OpenID Connect client. See ``[console.oidc]`` for the attributes."""

    provider: IdentityProvider
    issuer: str
    client_id: str
    scopes: tuple[str, ...]
    role_arn: str
    label: str


@dataclass(frozen=True, slots=True)
class ConsoleOptions:
    """Everything that the console knows about the server.

    Attributes:
        api: the application that serves the S3, IAM and admin APIs.
        cookie_key: the key that encrypts cookies. All nodes of a region have the same key.
        operator_account_id: returns the ID of the root user's account.
        memory_of: starts a charge for a user's ARN. The flag is set for the server's root user.
        public_url: the URL at which browsers reach the console, or an empty string.
        s3_public_url: the URL at which clients reach the S3 API, or an empty string.
        s3_scheme: the scheme of the S3 listener.
        s3_port: the port of the S3 listener.
    """

    api: Application
    clock: Clock
    random: Random
    cookie_key: bytes = field(repr=False)
    operator_account_id: Callable[[], str]
    memory_of: Callable[[str, bool], RequestMemory]
    region: str
    version: str
    public_url: str = ""
    s3_public_url: str = ""
    s3_scheme: str = "http"
    s3_port: int = 9000
    single_sign_on: SingleSignOn | None = None
