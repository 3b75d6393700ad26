"""Describes the S3 server under test for all test harnesses."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.outbound_proxy import proxy_for

if TYPE_CHECKING:
    from rucket_platform.clients.connection import AddressingStyle
    from rucket_platform.clients.pacing import Pacer


@dataclass(frozen=True, slots=True)
class Account:
    """An account and its credentials.

    Attributes:
        canonical_id: The ID that appears in ACLs and owner fields. Empty if unknown.
    """

    name: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    canonical_id: str = ""
    display_name: str = ""
    email: str = ""
    session_token: str | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class Target:
    """A server under test and its accounts.

    Attributes:
        name: The name in report titles.
        endpoints: The URL of each node that serves the buckets.
        accounts: At least one account. The first is the default.
        metrics: The URLs of `/metrics`, if the server is Rucket and they are known.
        pids: The IDs of the server's top-level processes on this machine, if known. CPU time is
            measured for these processes and their children.
        authority: The server's CA certificate in PEM format, or None for the public CAs.
        product: The server's product and version. See `product.identify`.
        pacer: Limits the rate of all requests that this process sends to the server.
    """

    name: str
    endpoints: tuple[str, ...]
    s3_region: str
    accounts: tuple[Account, ...]
    metrics: tuple[str, ...] = ()
    pids: tuple[int, ...] = ()
    authority: str | None = None
    product: str = ""
    addressing_style: AddressingStyle = "path"
    pacer: Pacer | None = field(default=None, repr=False, compare=False)

    @property
    def endpoint(self) -> str:
        """The first endpoint."""
        return self.endpoints[0]

    def connection(
        self, account: Account | None = None, *, endpoint: str | None = None
    ) -> Connection:
        """Return a connection. By default, it uses the first account and the first endpoint."""
        chosen = account or self.accounts[0]
        return Connection(
            endpoint or self.endpoint,
            self.s3_region,
            chosen.access_key_id,
            chosen.secret_access_key,
            authority=self.authority,
            session_token=chosen.session_token,
            proxy=proxy_for(endpoint or self.endpoint),
            addressing_style=self.addressing_style,
            pacer=self.pacer,
        )
