"""Every request from another region is admitted before it has any effect."""

import asyncio
import re
from dataclasses import replace

import pytest

from rucket.model.messages.region_messages import FORWARDED_HEADER, PATH
from rucket.model.messages.region_versions import OLDEST_REGION_VERSION
from rucket.model.records import StreamPosition
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT, PEER_NAME
from rucket.ports.index import Table
from rucket.service.region_support import PEER_VERSION
from rucket.state.commands import NoteStream
from rucket.state.rows import JOINED_REGION_NAME
from rucket.state.rules.stream_rules import update_stream
from rucket.wire.internode import region_server
from rucket.wire.internode.region_server import ROUTES, RegionsApp
from tests.unit.fakes import SETTINGS, Node

EVERY_ROUTE = pytest.mark.parametrize("route", ROUTES, ids=lambda each: each.method + each.path)


def _path_of(route):
    """Fills each group of a path pattern with the smallest number of zeros."""
    return re.sub(r"\(\[[^]]+\](?:\{(\d+)[^}]*\}|\+)\)", lambda m: "0" * int(m[1] or 1), route.path)


def _call(sender, method="GET", path="", headers=(), version=None):
    """Calls region eu, and returns the response and the reached handlers.

    With a `version`, eu has joined and has recorded that version of us. Version 0 has no record.
    """
    responses, reached = [], []

    async def respond(*_):
        reached.append(path)
        return b""

    async def receive():
        return {"type": "http.request", "body": b"", "more_body": False}

    async def send(message):
        responses.append(message)

    settings = replace(SETTINGS, region="eu", other_regions=("us",))
    scope = {
        "method": method,
        "raw_path": (PATH + path).encode(),
        "query_string": b"us",
        "headers": [(b"content-length", b"0"), *headers],
        IS_OVER_CONNECTION_LIMIT: False,
    }
    if sender is not None:
        scope[PEER_NAME] = sender

    async def call():
        node = Node(settings)
        if version is not None:
            node.index.put(Table.META, JOINED_REGION_NAME, b"eu")
            notes = (PEER_VERSION.update(version),) if version else ()
            command = NoteStream(bytes(16), "geo/us", StreamPosition(1, 1), notes)
            update_stream(command, 1, node.index)
        await RegionsApp(node.gateway, respond)(scope, receive, send)
        node.tasks.close()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(region_server, "ROUTES", [each._replace(respond=respond) for each in ROUTES])
        asyncio.run(call())
    return responses[0], reached


@EVERY_ROUTE
@pytest.mark.parametrize("sender", ["removed", "eu", None])
def test_no_route_runs_for_a_region_that_is_not_a_peer(route, sender):
    response, reached = _call(sender, route.method, _path_of(route))

    assert (response["status"], reached) == (409, [])
    assert b"geo.regions in region eu does not list" in response["body"]


@EVERY_ROUTE
def test_only_the_handshake_runs_before_the_region_has_joined(route):
    response, reached = _call("us", route.method, _path_of(route))

    if route.path:
        assert (response["status"], reached) == (409, [])
        assert b"rucket geo join" in response["body"]
    else:
        assert (response["status"], reached) == (200, [""])


def test_a_request_that_a_removed_region_forwards_gets_an_s3_error():
    response, reached = _call("removed", "DELETE", headers=[(FORWARDED_HEADER.encode(), b"a:1")])

    assert (response["status"], reached) == (503, [])
    assert b"<Code>ServiceUnavailable</Code>" in response["body"]


@EVERY_ROUTE
@pytest.mark.parametrize(
    ("version", "advice"),
    [(0, b"rucket geo status"), (OLDEST_REGION_VERSION - 1, b"Stop all nodes of region us")],
    ids=["unchecked", "outdated"],
)
def test_only_the_handshake_runs_for_a_region_that_may_be_outdated(route, version, advice):
    response, reached = _call("us", route.method, _path_of(route), version=version)

    if route.path:
        assert (response["status"], reached) == (409, [])
        assert advice in response["body"]
    else:
        assert (response["status"], reached) == (200, [""])


@EVERY_ROUTE
def test_every_route_runs_for_a_region_of_the_previous_release(route):
    response, _ = _call("us", route.method, _path_of(route), version=OLDEST_REGION_VERSION)

    assert response["status"] == 200


def test_a_request_that_an_outdated_region_forwards_gets_an_s3_error():
    headers = [(FORWARDED_HEADER.encode(), b"a:1")]
    response, reached = _call("us", "DELETE", headers=headers, version=OLDEST_REGION_VERSION - 1)

    assert (response["status"], reached) == (503, [])
    assert b"Stop all nodes of region us" in response["body"]
