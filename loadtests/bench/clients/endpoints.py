"""Benchmark endpoints: a name, a URL and credentials."""

import ssl
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from loadtests.generator.signing import Signer
from rucket_platform.clients.connection import Connection

DEFAULT_PORT = 80


class EndpointError(Exception):
    """A store cannot be started or reached, or it rejects the credentials."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The address and credentials of an S3 store under test.

    Attributes:
        other_ports: The ports of the store's other nodes. Connections are spread over all
            nodes.
        ca_file: The CA certificate to trust. The endpoint uses TLS if this is set.
    """

    name: str
    host: str
    port: int
    access_key: str
    secret_key: str
    region: str = "us-east-1"
    other_ports: tuple[int, ...] = ()
    ca_file: Path | None = None

    @property
    def url(self) -> str:
        """The endpoint's URL, without a trailing slash."""
        return f"{'https' if self.ca_file else 'http'}://{self.authority}"

    @property
    def authority(self) -> str:
        """The host and port as they appear in the Host header."""
        return self.host if self.port == DEFAULT_PORT else f"{self.host}:{self.port}"

    def address(self, connection_number: int) -> tuple[str, int]:
        """Return the host and port for a connection, assigning nodes round-robin."""
        ports = (self.port, *self.other_ports)
        return self.host, ports[connection_number % len(ports)]

    def node(self, number: int) -> Endpoint:
        """Return an endpoint that sends all connections to one node."""
        return replace(self, port=self.address(number)[1], other_ports=())

    def tls_context(self) -> ssl.SSLContext | None:
        """Return a client's TLS settings, or None if the endpoint uses plain HTTP."""
        return ssl.create_default_context(cafile=self.ca_file) if self.ca_file else None

    def signer(self) -> Signer:
        """Return a signer whose signatures are valid for the next few minutes."""
        keys = self.access_key, self.secret_key
        return Signer(self.authority, self.region, *keys, datetime.now(UTC))

    def connection(self) -> Connection:
        """Return the settings for the clients of `rucket_platform`."""
        ca = self.ca_file.read_text() if self.ca_file else None
        return Connection(self.url, self.region, self.access_key, self.secret_key, authority=ca)
