"""A client for the admin API of a real server."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from tests.support.server import Credentials

if TYPE_CHECKING:
    from tests.support.raw_http import RawClient


class Admin:
    """The admin API, as root."""

    def __init__(self, raw: RawClient) -> None:
        self._raw = raw

    def call(self, method: str, path: str, value: object = None) -> tuple[int, Any]:
        """Status and decoded answer."""
        body = b"" if value is None else json.dumps(value).encode()
        answer = self._raw.request(method, f"/_admin/v1{path}", body=body)
        return answer.status, json.loads(answer.body) if answer.body else None


def credentials_of(user: dict[str, Any]) -> Credentials:
    """The access key that the admin API gave out."""
    return Credentials("new", user["access_key_id"], user["secret_access_key"])
