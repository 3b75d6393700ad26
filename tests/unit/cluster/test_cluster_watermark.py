"""Nothing is removed that anybody in the cluster may be reading."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.cluster.gc_watermark import cluster_watermark, node_watermark
from rucket.model.messages import replica_messages
from rucket.model.names import BlobId
from rucket.model.watermark import Watermark
from rucket.runtime.system_threads import SystemThreads
from tests.unit.cluster.loopback_cluster import running_cluster
from tests.unit.fakes import FakeClock
from tests.unit.state.applied_log import AppliedLog, an_id

if TYPE_CHECKING:
    from pathlib import Path

LEASE_S = 60.0


def test_the_lowest_floor_of_all_members_counts(tmp_path: Path) -> None:
    """What one that doesn't answer said last holds for as long as a reader may take."""
    clock = FakeClock()
    with running_cluster(tmp_path) as made:
        lowest = cluster_watermark(lambda: Watermark.at(70), made.members[0], clock, LEASE_S)
        made.nodes[1].watermark, made.nodes[2].watermark = Watermark.at(50), Watermark.at(60)
        assert lowest() == Watermark.at(50)

        made.nodes[1].stop()
        made.nodes[2].watermark = Watermark.at(65)
        clock.now_ms += 59_000
        assert lowest() == Watermark.at(50)
        clock.now_ms += 2_000
        assert lowest() == Watermark.at(65)


def test_one_that_never_answered_holds_everything_up_for_a_while(tmp_path: Path) -> None:
    """Nobody knows what it reads."""
    clock = FakeClock()
    with running_cluster(tmp_path) as made:
        made.nodes[1].stop()
        lowest = cluster_watermark(lambda: None, made.members[0], clock, LEASE_S)
        made.nodes[2].watermark = Watermark.at(1 << 50)

        assert lowest() == Watermark.at(0)
        clock.now_ms += 61_000
        assert lowest() == Watermark.at(1 << 50)


def test_a_member_answers_with_its_index_where_that_is_lower() -> None:
    """A reader who begins there now sees no more than that."""
    log = AppliedLog()
    log.make_bucket()
    stands = log.entries[-1].hlc
    floors = [None, Watermark.at(stands + 1000), Watermark.at(stands - 1)]
    watermark = node_watermark(log.index, lambda: floors.pop(0), SystemThreads())

    assert [watermark().hlc for _ in range(3)] == [stands, stands, stands - 1]


def test_the_pinned_blobs_of_all_nodes_are_kept_even_if_a_node_is_unreachable(tmp_path):
    own, shared, other = (BlobId(an_id(number)) for number in range(3))
    with running_cluster(tmp_path) as made:
        local = Watermark(70, 30, (own, shared))
        lowest = cluster_watermark(lambda: local, made.members[0], FakeClock(), LEASE_S)
        made.nodes[1].watermark = Watermark(60, 20, (shared, other))
        assert lowest() == Watermark(60, 20, (own, shared, other))

        made.nodes[1].stop()

        assert lowest() == Watermark(60, 20, (own, shared, other))


def test_a_timestamp_protects_pinned_blobs_between_two_releases(tmp_path, monkeypatch):
    """The previous release knows only the path `/floor`, as a client and as a server."""
    with running_cluster(tmp_path) as made:
        made.nodes[1].watermark = Watermark(60, 20, (BlobId(an_id(1)),))
        peer = made.members[0].peers[0]
        send = peer._send_request

        def send_to_previous_release(method, path, **options):
            return send(method, path if path == "/floor" else "/unknown", **options)

        monkeypatch.setattr(peer, "_send_request", send_to_previous_release)

        assert peer.watermark() == Watermark.at(20)


def test_a_timestamp_replaces_a_list_of_pinned_blobs_that_is_too_long(monkeypatch):
    watermark = Watermark(60, 20, (BlobId(an_id(1)), BlobId(an_id(2))))
    body = replica_messages.encode_node_watermark(watermark)
    assert replica_messages.decode_node_watermark(body) == watermark
    with pytest.raises(replica_messages.MalformedMessageError):
        replica_messages.decode_node_watermark(body[:-1])

    monkeypatch.setattr(replica_messages, "WATERMARK_SIZE_BYTES_MAX", len(body) - 1)
    body = replica_messages.encode_node_watermark(watermark)

    assert replica_messages.decode_node_watermark(body) == Watermark.at(20)
