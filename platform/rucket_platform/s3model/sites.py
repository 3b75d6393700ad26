"""Finds out which optional means a store offers for checking its protections."""

from __future__ import annotations

import ipaddress
import secrets
from dataclasses import dataclass
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.s3model.model.exchange import Call
from rucket_platform.s3model.model.state import Site

if TYPE_CHECKING:
    from rucket_platform.s3model.client import Client
    from rucket_platform.s3model.model.exchange import Response
    from rucket_platform.targets.target import Account

# Rucket's default. The name appears only in the Host header, and is never resolved.
_LOCAL_DOMAIN = "s3.localhost"


@dataclass(frozen=True, slots=True)
class Means:
    """What the user has provided for checking protections.

    Attributes:
        second: The key of another account.
        domain: The domain for virtual-hosted addresses, if it is not the endpoint's host.
        may_wait: Whether checks may wait for a retention to end.
        may_trust_client: Whether the store may be configured to treat the client as its proxy.
    """

    second: Account | None = None
    domain: str = ""
    may_wait: bool = False
    may_trust_client: bool = False


def discover(client: Client, bucket: str, deadline_s: float) -> Site:
    """Probe a store with reads, given one of the run's buckets."""

    def send(call: Call) -> Response:
        return client.send(bucket, call, is_repeatable=True, deadline_s=deadline_s)

    def account_id(flaw: str) -> str:
        owner = send(Call("ListBuckets", {}, flaw=flaw)).fields.get("Owner", {})
        return str(owner.get("ID", ""))

    url = urlsplit(client.endpoints[0])
    site = Site(has_tls=url.scheme == "https", may_trust_client=client.means.may_trust_client)
    domain = client.means.domain or _default_domain(url.hostname or "")
    # A store that ignores the Host header takes the key for a bucket's name. A write could then
    # reach another bucket, so every node must first show that it understands such an address.
    probe = Call("GetObject", {"Key": f"missing-{secrets.token_hex(8)}", "VirtualHost": domain})
    if all(send(probe).code == "NoSuchKey" for _ in client.endpoints * 4):
        site.domain = domain
    if client.means.second and (second_id := account_id("second")) != account_id(""):
        site.second_id = second_id
    return site


def _default_domain(host: str) -> str:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return _LOCAL_DOMAIN if host == "localhost" else host
    return _LOCAL_DOMAIN
