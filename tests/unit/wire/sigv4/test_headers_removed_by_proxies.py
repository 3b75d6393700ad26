"""A signature stays valid when a proxy has consumed a signed hop-by-hop header."""

from __future__ import annotations

import pytest

from rucket.wire.app import make_app
from rucket.wire.sigv4 import signer
from tests.unit.fakes import Node
from tests.unit.in_process_client import Client


@pytest.mark.parametrize(
    ("name", "value", "status"),
    [("expect", "100-continue", 200), ("x-amz-meta-a", "100-continue", 403), ("expect", "x", 403)],
)
async def test_only_a_header_that_proxies_consume_may_be_missing(name, value, status, monkeypatch):
    monkeypatch.setattr(signer, "_NEVER_SIGNED", frozenset({"authorization"}))

    application = make_app(Node().gateway)

    async def proxy(scope, receive, send):
        scope["headers"] = [pair for pair in scope["headers"] if pair[0] != name.encode()]
        await application(scope, receive, send)

    client = Client(proxy)
    await client.request("PUT", "/bucket")
    assert (await client.request("PUT", "/bucket/a", b"x", {name: value})).status == status
