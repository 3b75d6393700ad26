"""A region whose cluster version is too old receives nothing but handshakes."""

import pytest

from rucket.model.errors import RegionOutdatedError
from rucket.model.messages.region_versions import OLDEST_REGION_VERSION
from rucket.ports.regions import ForwardedRequest
from tests.unit.net.regions.stub_regions import BATCH, Node, region

_WRITE = ForwardedRequest("PUT", b"/bucket/key", b"", {}, b"data", "10.0.0.1:5", "https")
_READ = ForwardedRequest("GET", b"/bucket/key", b"", {}, b"", "10.0.0.1:5", "https")
_CALLS = {
    "handshake": lambda client: client.handshake("eu"),
    "changes": lambda client: client.send_changes(BATCH),
    "piece": lambda client: client.send_piece("name", b"id", 1, b"data"),
    "backlog": lambda client: client.read_backlog(),
    "forwarded read": lambda client: client.forward(_READ),
    "forwarded write": lambda client: client.forward(_WRITE),
    "forwarded stream": lambda client: client.open_stream(_WRITE),
}


@pytest.mark.parametrize("version", [0, OLDEST_REGION_VERSION - 1])
@pytest.mark.parametrize("call", _CALLS)
def test_no_call_reaches_an_outdated_region(call, version):
    node = Node(version=version)
    with (
        region(node) as client,
        pytest.raises(RegionOutdatedError, match="Stop all nodes of region us"),
    ):
        _CALLS[call](client)
    assert node.request_count == 0


def test_calls_follow_the_version_of_the_last_handshake():
    node = Node()
    with region(node) as client:
        client.send_changes(BATCH)
        node.version -= 1
        for call in ("handshake", "changes"):
            with pytest.raises(RegionOutdatedError):
                _CALLS[call](client)
        node.version += 1
        client.send_changes(BATCH)
    assert node.request_count == 2
