"""A region that cannot serve a refresh must not block the `up` that repairs it."""

import asyncio
import itertools

import pytest
from pulumi.provider.experimental.provider import ReadRequest

from rucket_platform.errors import PlatformError
from rucket_platform.provider.plan.items import CONTENTS
from rucket_platform.provider.properties import from_engine, to_engine
from rucket_platform.provider.rucket_provider import RucketProvider
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.platform.provider.fake_nodes import FakeSubstrate, urn

STATES = {
    "bucket": {"bucket": "name"},
    "user": {"user": "name"},
    "access keys of": {"user": "name", "key_count": 1},
    "IAM user": {"user": "name", "key_count": 1},
    "IAM group": {"group": "name"},
}


class RejectsTheKey(StubHandler):
    accepted_paths = ("/minio/health/ready",)
    status = 403

    def do_GET(self):
        self.read_body()
        if self.path in self.accepted_paths:
            self.respond_json(
                200, dict.fromkeys(("version", "region", "node_id", "started_at"), "")
            )
        else:
            self.respond(self.status, b"<Error><Code>Refused</Code></Error>")

    do_HEAD = do_POST = do_GET


class RefusesOnlyTheResource(RejectsTheKey):
    accepted_paths = ("/minio/health/ready", "/_admin/v1/info")


class HasNoQuorum(RejectsTheKey):
    accepted_paths = ("/_admin/v1/info",)
    status = 503


def _read(kind, state, handler, *, node_count=1):
    """Return the item's state after a refresh, which must schedule a comparison."""
    title = f"{kind} name"
    with StubServer(handler) as server:
        region = {
            "endpoint": server.url,
            "other_endpoints": [server.url] * (node_count - 1),
            **dict.fromkeys(("s3_region", "access_key_id", "secret_access_key"), "old"),
        }
        items = {title: state}
        recorded = {"region": "eu", "connection": region, "items": items, "applied": items}
        properties = to_engine(recorded, frozenset())
        request = ReadRequest(urn(CONTENTS), "contents", properties, properties)
        found = from_engine(asyncio.run(RucketProvider(FakeSubstrate()).read(request)).properties)
    assert found["compared"] is False
    return found["items"][title]


@pytest.mark.parametrize("kind", STATES)
def test_the_state_is_kept_if_a_node_rejects_the_recorded_root_key(kind, caplog):
    assert _read(kind, STATES[kind], RejectsTheKey) == STATES[kind]
    assert "were not checked for drift" in caplog.text


def test_the_state_is_kept_if_one_of_the_pods_behind_a_service_rejects_the_key():
    checks = itertools.count(1)

    class OneOfFivePodsRejectsTheKey(RejectsTheKey):
        @property
        def accepted_paths(self):
            is_old_pod = self.path == "/_admin/v1/info" and next(checks) % 5
            return (self.path,) if is_old_pod else RejectsTheKey.accepted_paths

    assert _read("bucket", STATES["bucket"], OneOfFivePodsRejectsTheKey) == STATES["bucket"]


@pytest.mark.parametrize(("kind", "node_count"), [("bucket", 3), ("user", 3), ("user", 1)])
def test_the_state_is_kept_if_no_node_is_ready(kind, node_count):
    assert _read(kind, STATES[kind], HasNoQuorum, node_count=node_count) == STATES[kind]


def test_a_healthy_region_that_refuses_one_resource_fails_the_refresh():
    with pytest.raises(PlatformError, match=r"403|Refused"):
        _read("bucket", STATES["bucket"], RefusesOnlyTheResource, node_count=3)
