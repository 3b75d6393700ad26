"""The endpoint and credentials for connecting to a region."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Connection:
    """An endpoint with root credentials.

    Attributes:
        other_endpoints: The endpoints of the region's other nodes, as fallbacks. See
            `health.first_ready_endpoint`.
        authority: The CA certificate of the region in PEM format, or None for the public CAs.
        proxy: The URL of the HTTP proxy, or None for a direct connection.
    """

    endpoint: str
    s3_region: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    other_endpoints: tuple[str, ...] = ()
    authority: str | None = None
    session_token: str | None = field(default=None, repr=False)
    proxy: str | None = field(default=None, repr=False)

    @property
    def proxies(self) -> dict[str, str]:
        """The proxy in the form that boto3 expects."""
        return {} if self.proxy is None else dict.fromkeys(("http", "https"), self.proxy)
