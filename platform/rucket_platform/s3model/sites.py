"""Finds out which optional means a store offers for checking its protections."""

from __future__ import annotations

import ipaddress
import secrets
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from rucket_platform.s3model.model.exchange import Call
from rucket_platform.s3model.model.state import Site

if TYPE_CHECKING:
    from rucket_platform.s3model.client import Client
    from rucket_platform.s3model.model.exchange import Response

# Rucket's default. The name appears only in the Host header, and is never resolved.
_LOCAL_DOMAIN = "s3.localhost"


def discover(client: Client, bucket: str, deadline_s: float) -> Site:
    """Probe a store with reads, given one of the run's buckets."""

    def send(call: Call) -> Response:
        return client.send(bucket, call, is_repeatable=True, deadline_s=deadline_s)

    def account_id(flaw: str) -> str:
        owner = send(Call("ListBuckets", {}, flaw=flaw)).fields.get("Owner", {})
        return str(owner.get("ID", ""))

    url = urlsplit(client.endpoints[0])
    site = Site(has_tls=url.scheme == "https", may_trust_client=client.means.may_trust_client)
    chosen = client.means.domain
    # A store that ignores the Host header takes the key for a bucket's name. A write could then
    # reach another bucket, so every node must first show that it understands such an address.
    for domain in [chosen] if chosen else _default_domains(url.hostname or ""):
        probe = Call("GetObject", {"Key": f"missing-{secrets.token_hex(8)}", "VirtualHost": domain})
        if all(send(probe).code == "NoSuchKey" for _ in client.endpoints * 4):
            site.domain = domain
            break
    if client.means.second and (second_id := account_id("second")) != account_id(""):
        site.second_id = second_id
    return site


def _default_domains(host: str) -> list[str]:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return [_LOCAL_DOMAIN] if host == "localhost" else [host, _LOCAL_DOMAIN]
    return [_LOCAL_DOMAIN]
