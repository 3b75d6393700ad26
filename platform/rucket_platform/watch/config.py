"""The canary's configuration, which is also the format of the file for `--config`."""

from typing import Annotated, Self
from urllib.parse import urlsplit

import msgspec

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.connection import AddressingStyle, Connection  # noqa: TC001
from rucket_platform.errors import TargetError

_Text = Annotated[str, msgspec.Meta(min_length=1)]


class Region(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A store whose endpoints all have read-after-write consistency with each other.

    Attributes:
        name: The value of the label `region`.
        authority: The CA certificate in PEM format, or None for the public CAs.
        proxy: The URL of an HTTP proxy, or None for direct connections.
    """

    name: _Text
    endpoints: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    access_key: _Text
    secret_key: _Text
    s3_region: _Text = "us-east-1"
    token: str | None = None
    authority: _Text | None = None
    proxy: str | None = None
    addressing_style: AddressingStyle = "auto"

    @classmethod
    def from_connection(cls, name: str, endpoints: tuple[str, ...], given: Connection) -> Self:
        """Return a region with the credentials, the CA and the proxy of a connection."""
        return cls(
            name,
            endpoints,
            given.access_key_id,
            given.secret_access_key,
            given.s3_region,
            given.session_token,
            given.authority,
            given.proxy,
            given.addressing_style,
        )

    def __post_init__(self) -> None:
        for url in map(urlsplit, self.endpoints):
            is_http = url.scheme in ("http", "https") and url.hostname and url.port != 0
            if not is_http or "@" in url.netloc or url.query:
                raise ValueError("each endpoint must be a URL such as http://127.0.0.1:9000")
        if self.authority is not None:
            try:
                ssl_context_for(self.authority)
            except OSError as error:
                raise ValueError("`authority` must be a certificate in PEM format") from error

    def __repr__(self) -> str:
        return f"Region({self.name!r})"


class Config(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The regions to watch, which all have a bucket with the same name.

    Attributes:
        directions: The names of the source and the destination for each direction of replication.
    """

    bucket: Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]*\Z")]
    regions: Annotated[tuple[Region, ...], msgspec.Meta(min_length=1)]
    prefix: str = "canary/"
    directions: tuple[tuple[str, str], ...] = ()

    def __post_init__(self) -> None:
        names = {region.name for region in self.regions}
        if len(names) < len(self.regions):
            raise ValueError("each region needs a unique name")
        if any(len(names & {*pair}) != 2 for pair in self.directions):
            raise ValueError("each direction must name two different regions")
        # Some stores and proxies normalize paths, which could move a key out of the prefix.
        if not self.prefix.isprintable() or {"", ".", ".."} & {*self.prefix.split("/")[:-1]}:
            raise ValueError("the prefix must be a plain relative path, such as canary/")


def parse_config(content: bytes, source: str) -> Config:
    """Parse a configuration in JSON format.

    Raises:
        TargetError: The configuration is invalid.
    """
    try:
        return msgspec.json.decode(content.decode("utf-8-sig"), type=Config)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise TargetError(
            f"the canary's configuration from {source} is invalid: {error}. See "
            "docs/guides/canary.md."
        ) from error
