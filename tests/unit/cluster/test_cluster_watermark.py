"""Nothing is removed that anybody in the cluster may be reading."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.gc_watermark import cluster_watermark, node_watermark
from rucket.runtime.system_threads import SystemThreads
from tests.unit.cluster.loopback_cluster import running_cluster
from tests.unit.fakes import FakeClock
from tests.unit.state.applied_log import AppliedLog

if TYPE_CHECKING:
    from pathlib import Path

LEASE_S = 60.0


def test_the_lowest_floor_of_all_members_counts(tmp_path: Path) -> None:
    """What one that doesn't answer said last holds for as long as a reader may take."""
    clock = FakeClock()
    with running_cluster(tmp_path) as made:
        lowest = cluster_watermark(lambda: 70, made.members[0], clock, LEASE_S)
        made.nodes[1].watermark_hlc, made.nodes[2].watermark_hlc = 50, 60
        assert lowest() == 50

        made.nodes[1].stop()
        made.nodes[2].watermark_hlc = 65
        clock.now_ms += 59_000
        assert lowest() == 50
        clock.now_ms += 2_000
        assert lowest() == 65


def test_one_that_never_answered_holds_everything_up_for_a_while(tmp_path: Path) -> None:
    """Nobody knows what it reads."""
    clock = FakeClock()
    with running_cluster(tmp_path) as made:
        made.nodes[1].stop()
        lowest = cluster_watermark(lambda: None, made.members[0], clock, LEASE_S)
        made.nodes[2].watermark_hlc = 1 << 50

        assert lowest() == 0
        clock.now_ms += 61_000
        assert lowest() == 1 << 50


def test_a_member_answers_with_its_index_where_that_is_lower() -> None:
    """A reader who begins there now sees no more than that."""
    log = AppliedLog()
    log.make_bucket()
    stands = log.entries[-1].hlc
    floors: list[int | None] = [None, stands + 1000, stands - 1]
    watermark_hlc = node_watermark(log.index, lambda: floors.pop(0), SystemThreads())

    assert [watermark_hlc() for _ in range(3)] == [stands, stands, stands - 1]
