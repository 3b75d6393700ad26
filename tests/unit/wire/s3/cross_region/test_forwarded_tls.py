"""The TLS version that policies see in a request that another region has forwarded."""

import asyncio
from types import SimpleNamespace

import pytest

from rucket.model.messages.region_messages import FORWARDED_HEADER
from rucket.ports.asgi import PEER_NAME, TLS_VERSION
from rucket.wire.internode.region_server import RegionsApp
from tests.unit.fakes import FakeIndex


@pytest.mark.parametrize(
    ("forwarded", "expected"),
    [(b"10.0.0.1:5;bucket=;tls=1.2", "1.2"), (b"10.0.0.1:5;bucket=;tls=", ""), (b"10.0.0.1:5", "")],
    ids=["TLS", "plain", "previous release"],
)
def test_only_the_forwarding_region_states_the_tls_version(forwarded, expected):
    seen = []

    async def s3(scope, _receive, _send):
        seen.append((scope[TLS_VERSION], scope["client"]))

    headers = [(FORWARDED_HEADER.encode(), forwarded), (b"x-rucket-forwarded-tls", b"1.3")]
    settings = SimpleNamespace(region="eu", other_regions=("us",))
    app = RegionsApp(SimpleNamespace(settings=settings, index=FakeIndex()), s3)
    asyncio.run(app({"headers": headers, TLS_VERSION: "1.3", PEER_NAME: "us"}, None, None))

    assert seen == [(expected, ("10.0.0.1", 5))]
