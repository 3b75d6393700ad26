"""The cluster requests of the admin client, against scripted responses."""

from __future__ import annotations

import httpx
import pytest

from rucket_platform.clients import admin
from rucket_platform.clients.admin import AdminClient, BlobHolder, BlobLocation
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import AdminApiError


def _client(*responses: httpx.Response) -> AdminClient:
    left = iter(responses)
    connection = Connection("http://127.0.0.1:9", "us-east-1", "key", "secret")
    return AdminClient(connection, httpx.MockTransport(lambda _: next(left)))


def _ok(**body: object) -> httpx.Response:
    return httpx.Response(200, json=body)


def _refusal() -> httpx.Response:
    error = {"code": "RegionNeedsNode", "message": "a is reachable, and it is not safe to destroy."}
    return httpx.Response(409, json={"error": error})


@pytest.mark.parametrize(
    ("backlog", "has_all"),
    [
        ({"work": None, "is_counting": True}, False),
        ({"work": [120, 1, 0, 0], "is_counting": True}, False),
        ({"work": [0, 0, 0, 0], "is_counting": True}, False),
        ({"work": [0, 0, 0, 0], "is_counting": False}, True),
    ],
)
def test_a_node_that_is_still_counting_is_not_complete(
    backlog: dict[str, object], *, has_all: bool
) -> None:
    """An older server does not send `is_counting`."""
    node = {"name": "a", "role": "follower", "behind_entries": 0, **backlog}
    assert _client(_ok(nodes=[node])).is_caught_up("a") is has_all


def test_a_forced_removal_waits_until_the_dead_node_is_unreachable() -> None:
    """The server refuses at first, because it has not noticed the failure yet."""
    client = _client(_refusal(), _ok(), _ok(nodes=[]))
    client.remove_node("a", is_lost=True)
    assert client.node_names() == frozenset()


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_lasting_refusal_reports_the_reason(
    monkeypatch: pytest.MonkeyPatch, *, is_lost: bool
) -> None:
    """The caller gets the server's message, not a timeout."""
    monkeypatch.setattr(admin, "_FAILURE_DETECTION_S", 0)
    with pytest.raises(AdminApiError, match="not safe to destroy"):
        _client(_refusal()).remove_node("a", is_lost=is_lost)


def test_only_is_safe_allows_a_stop() -> None:
    """The status is 200 either way, and a refusal without reasons is still a refusal."""
    assert _client(_ok(is_safe=True, reasons=[])).run_check("ok-to-stop", ["a"]) == ()
    assert _client(_ok(is_safe=False, reasons=["Why."])).run_check("ok-to-stop", ["a"]) == ("Why.",)
    assert _client(_ok(is_safe=False, reasons=[])).run_check("ok-to-stop", ["a"])


def test_a_location_lists_the_holders_of_each_blob() -> None:
    """The fields are those that older servers send as well."""
    holder = {"node": "a", "state": "surplus", "fragment": 3}
    client = _client(_ok(blobs=[{"blob_id": "ab", "kept_as": "2+2", "holders": [holder]}]))
    assert client.locate("b", "k") == (BlobLocation("ab", "2+2", (BlobHolder("a", "surplus", 3),)),)
