"""Benchmark endpoints: a name, a URL and credentials. Only loopback is allowed by default."""

import ipaddress
import socket
import ssl
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import urlsplit

DEFAULT_PORT = 80


class EndpointError(Exception):
    """An endpoint is malformed, not allowed or unreachable, or it rejects the credentials."""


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


def parse_endpoint(text: str) -> Endpoint:
    """Parse `name=http://host:port,access key,secret key`.

    Raises:
        EndpointError: The string does not have this form. The message never quotes the string,
            because any part of a malformed string may be the secret key.
    """
    name, equals, rest = text.partition("=")
    parts = rest.split(",")
    if not (name and equals) or len(parts) != 3 or not all(parts):
        raise EndpointError("invalid endpoint. Use the format NAME=URL,ACCESS_KEY,SECRET_KEY.")
    url, access_key, secret_key = parts
    invalid_url = EndpointError(
        "invalid endpoint URL. Use the format http://HOST:PORT. The load generator does not "
        "support TLS for servers that it did not start."
    )
    try:
        split = urlsplit(url)
        port = split.port or DEFAULT_PORT
    except ValueError:
        raise invalid_url from None
    if split.scheme != "http" or split.hostname is None or split.path not in ("", "/"):
        raise invalid_url
    return Endpoint(name, split.hostname, port, access_key, secret_key)


def require_loopback(endpoint: Endpoint) -> None:
    """Reject an endpoint that is not on this machine.

    Raises:
        EndpointError: The host name does not resolve, or resolves to a non-loopback address.
    """
    try:
        found = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
    except OSError as error:
        raise EndpointError(
            f"{endpoint.name}: cannot resolve host {endpoint.host}: {error}"
        ) from error
    addresses = {str(entry[4][0]) for entry in found}
    remote = [
        address for address in sorted(addresses) if not ipaddress.ip_address(address).is_loopback
    ]
    if remote:
        raise EndpointError(
            f"{endpoint.name}: {endpoint.host} resolves to {', '.join(remote)}, which is not on "
            "this machine. Pass --allow-remote to send load to another machine."
        )
