"""The endpoint and credentials for connecting to a region."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal
from urllib.parse import urlsplit

if TYPE_CHECKING:
    from rucket_platform.clients.pacing import Pacer

AddressingStyle = Literal["auto", "path", "virtual"]
"""Where a request names its bucket. `auto` acts as `path` until `check_endpoint` has chosen."""

_LABEL = "[a-z0-9]([a-z0-9-]*[a-z0-9])?"
_HOSTED_NAME = re.compile(rf"(?=.{{3,63}}$){_LABEL}(\.{_LABEL})*")


@dataclass(frozen=True, slots=True)
class Connection:
    """An endpoint with root credentials.

    Attributes:
        other_endpoints: The endpoints of the region's other nodes, as fallbacks. See
            `health.first_ready_endpoint`.
        authority: The CA certificate of the region in PEM format, or None for the public CAs.
        proxy: The URL of the HTTP proxy, or None for a direct connection.
        pacer: Limits the rate of all S3 clients that are created from this connection.
    """

    endpoint: str
    s3_region: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    other_endpoints: tuple[str, ...] = ()
    authority: str | None = None
    session_token: str | None = field(default=None, repr=False)
    proxy: str | None = field(default=None, repr=False)
    addressing_style: AddressingStyle = "path"
    pacer: Pacer | None = field(default=None, repr=False, compare=False)

    @property
    def uses_virtual_hosts(self) -> bool:
        """Whether host names contain the bucket. An IP address or a base path rules that out."""
        if self.addressing_style != "virtual":
            return False
        url = urlsplit(self.endpoint)
        return not (url.path.strip("/") or _is_address(url.hostname or ""))

    def domain_for(self, bucket: str) -> str:
        """Return the domain of a bucket's host name, or an empty string for a path-style request.

        As in the AWS SDKs, the path takes a name that DNS or a wildcard certificate cannot cover.
        """
        if not self.uses_virtual_hosts or not _HOSTED_NAME.fullmatch(bucket):
            return ""
        url = urlsplit(self.endpoint)
        return "" if "." in bucket and url.scheme == "https" else url.hostname or ""

    def bucket_url(self, bucket: str) -> str:
        """Return the URL of a bucket, without a trailing slash."""
        endpoint = self.endpoint.rstrip("/")
        if self.domain_for(bucket):
            return endpoint.replace("://", f"://{bucket}.", 1)
        return f"{endpoint}/{bucket}"

    @property
    def proxies(self) -> dict[str, str]:
        """The proxy in the form that boto3 expects."""
        return {} if self.proxy is None else dict.fromkeys(("http", "https"), self.proxy)


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
