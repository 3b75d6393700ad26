"""Another member, which may end, hang, or say what nobody expects."""

from __future__ import annotations

import socket
import time
from contextlib import closing
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import DeviceUnavailableError
from rucket.net.clients import http_client
from rucket.runtime.system import SystemClock
from tests.unit.cluster.loopback_cluster import (
    HOST,
    WAIT_S_MAX,
    client_of,
    contexts,
    running_cluster,
)

if TYPE_CHECKING:
    from pathlib import Path


def test_a_connection_that_has_just_failed_doesnt_end_the_watch(tmp_path: Path) -> None:
    """Of a member that ends, all connections fail at about the same time."""
    with running_cluster(tmp_path) as made:
        client = made.clients[0][0]
        connection = client.liveness.connect(1.0)
        client.liveness.track_request(connection)
        connection.close()

        client.liveness.mark_down(OSError("gone"))
        client.liveness.untrack_request(connection)

        clock = SystemClock()
        deadline_s = clock.monotonic_s() + WAIT_S_MAX
        while client.is_unreachable:
            assert clock.monotonic_s() < deadline_s
            time.sleep(0.01)


def test_where_another_member_is_there_the_log_says_so(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Two addresses of cluster.peers were mixed up."""
    with running_cluster(tmp_path) as made:
        there = made.nodes[0]
        mistaken = client_of("b", there.port, there.tls[1], "b.members.rucket")
        with closing(mistaken), pytest.raises(DeviceUnavailableError):
            mistaken.liveness.connect(1.0)

    said = f"node b at {HOST}, port {there.port} is not responding: another node has this address"
    assert said in caplog.text


def test_no_node_is_looked_for_where_clouds_tell_secrets(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Wherever a name leads: here, this very socket counts as such a place."""
    monkeypatch.setattr(http_client, "is_metadata_address", lambda host: host == HOST)
    with socket.create_server((HOST, 0)) as there:
        mistaken = client_of("b", there.getsockname()[1], contexts(tmp_path)[1])
        with closing(mistaken), pytest.raises(DeviceUnavailableError):
            mistaken.liveness.connect(1.0)

    assert "metadata service" in caplog.text


def test_a_late_handshake_does_not_mark_a_running_peer_as_down(tmp_path: Path) -> None:
    with running_cluster(tmp_path) as made:
        client = made.clients[0][0]

        client.liveness.mark_down(TimeoutError("The handshake operation timed out"))

        assert not client.is_unreachable


def test_a_peer_that_accepts_connections_but_stays_silent_is_marked_as_down(tmp_path: Path) -> None:
    with socket.create_server((HOST, 0)) as frozen:
        client = client_of("b", frozen.getsockname()[1], contexts(tmp_path)[1])
        with closing(client):
            with pytest.raises(DeviceUnavailableError):
                client.read(bytes(16), 0, 1)

            assert client.is_unreachable
            frozen.close()  # This ends the pending handshakes.
