"""Identifies the product and version of a server, for the header of a report."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import httpx
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from rucket_platform.clients.ca_certificates import ssl_context_for

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection
    from rucket_platform.targets.target import Target

UNKNOWN_PRODUCT = "unknown product"
_TIMEOUT_S = 5.0
_LENGTH_MAX = 100
_ERRORS = (httpx.HTTPError, ValueError, LookupError, TypeError)


def identify(target: Target) -> Target:
    """Fill in `product` unless it is set. A server that reveals nothing is not an error."""
    if target.product:
        return target
    return replace(target, product=_product(target.connection())[:_LENGTH_MAX])


def _product(connection: Connection) -> str:
    name = ""
    with suppress(*_ERRORS):
        name = _get(connection, "/").headers.get("Server", "")
        if name == "MinIO":
            servers = _get(connection, "/minio/admin/v3/info").json()["servers"]
            return f"MinIO {servers[0]['version']}"
        # A reverse proxy in front of Rucket may have replaced the header.
        return f"Rucket {_get(connection, '/_admin/v1/info').json()['version']}"
    if not name:
        # Garage sends no Server header, but names itself when it refuses an anonymous request.
        with suppress(*_ERRORS):
            name = "Garage" * ("Garage" in _get(connection, "/", is_signed=False).text)
    if not name:
        return UNKNOWN_PRODUCT
    return name if "." in name else f"{name} (unknown version)"


def _get(connection: Connection, path: str, *, is_signed: bool = True) -> httpx.Response:
    if connection.pacer is not None:
        connection.pacer.wait()
    url = connection.endpoint + path
    request = AWSRequest(method="GET", url=url)
    credentials = Credentials(
        connection.access_key_id, connection.secret_access_key, connection.session_token
    )
    if is_signed:
        S3SigV4Auth(credentials, "s3", connection.s3_region).add_auth(request)
    return httpx.get(
        url,
        headers=dict(request.headers.items()),
        timeout=_TIMEOUT_S,
        trust_env=False,
        proxy=connection.proxy,
        verify=ssl_context_for(connection.authority),
    )
