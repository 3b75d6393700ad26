"""Deleting a resource never reaches a bucket, an identity or a key."""

import pytest
from pulumi.provider.experimental.provider import DeleteRequest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.erasure import CONSENT
from rucket_platform.provider.plan.conversion import EARLIER_TYPES
from rucket_platform.provider.plan.items import CONTENTS, ROUTING
from rucket_platform.provider.properties import to_engine
from rucket_platform.provider.rucket_provider import RucketProvider
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.platform.provider.fake_nodes import FakeSubstrate, urn


def _delete(token, **state):
    request = DeleteRequest(urn(token), "photos", to_engine(state, frozenset()), 0)
    return RucketProvider(FakeSubstrate()).delete(request)


async def test_a_deletion_sends_no_request_even_with_consent(monkeypatch):
    monkeypatch.setenv(CONSENT, "yes")
    bucket, requests = {"bucket": "photos", "force_destroy": True}, []

    class Recording(StubHandler):
        def parse_request(self):
            requests.append(self.raw_requestline)
            return super().parse_request()

    with StubServer(Recording) as server:
        keys = dict.fromkeys(("s3_region", "access_key_id", "secret_access_key"), "eu")
        state = {"connection": {"endpoint": server.url, **keys}, "items": {"bucket photos": bucket}}
        for token in (CONTENTS, ROUTING, *EARLIER_TYPES):
            await _delete(token, **state, **bucket)

    assert requests == []


async def test_a_bucket_that_an_earlier_release_protected_stops_a_destroy(monkeypatch):
    with pytest.raises(ResourceRefused, match="RUCKET_UNPROTECT=photos"):
        await _delete(CONTENTS, region="eu", protected=["bucket photos"])

    monkeypatch.setenv("RUCKET_UNPROTECT", "photos")
    await _delete(CONTENTS, region="eu", protected=["bucket photos"])
