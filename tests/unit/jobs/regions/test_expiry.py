"""What regions may forget of what was deleted."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rucket.jobs.regions.expiry import expire_history
from rucket.model.jobs.holds import Holds
from rucket.model.messages.comparison_messages import PassReport
from rucket.model.records import NULL_VERSION, StreamPosition, Tombstone
from rucket.ports.index import Table
from rucket.service.geo.comparison.notes import PAIRS, TOMBSTONE_MS_MIN, PairState, commit_notes
from rucket.service.geo.progress.stream_notes import SENT, STREAM_PREFIX
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.state.commands import JoinRegions, NoteStream
from rucket.state.versions.tombstones import find_tombstone, history_key, put_tombstone
from tests.unit.fakes import NOW_MS, SETTINGS, Node
from tests.unit.state.applied_log import an_id

DELETED_HLC = (NOW_MS - 10 * TOMBSTONE_MS_MIN) << 16
NOW_HLC = NOW_MS << 16


@pytest.mark.parametrize(
    ("told", "is_kept"),
    [
        pytest.param({}, True, id="nobody knows"),
        pytest.param({"eu": {"us": NOW_HLC, "ap": NOW_HLC}}, True, id="one says nothing"),
        pytest.param(
            {"eu": {"us": DELETED_HLC - 1, "ap": NOW_HLC}, "ap": {"us": NOW_HLC, "eu": NOW_HLC}},
            True,
            id="one has been cut off since",
        ),
        pytest.param(
            {"eu": {"us": NOW_HLC, "ap": NOW_HLC}, "ap": {"us": NOW_HLC, "eu": DELETED_HLC}},
            False,
            id="all have told all",
        ),
    ],
)
async def test_a_deletion_is_known_until_no_region_can_tell_of_what_was_there(
    told, is_kept
) -> None:
    """Else that would come back, where it arrives late."""
    node = Node()
    gateway = node.with_settings(replace(SETTINGS, region="us", other_regions=("ap", "eu")))
    await gateway.commits.commit(JoinRegions(an_id(9), "us"))
    stone = Tombstone(DELETED_HLC, "us", noted_hlc=DELETED_HLC)
    put_tombstone(node.index, "bucket", "key", NULL_VERSION, stone)
    for number, name in enumerate(gateway.settings.other_regions):
        clean = PassReport(NOW_HLC, NOW_HLC, b"", (b"", b""))
        await commit_notes(gateway, PAIRS[name].update(PairState(outbound=clean, inbound=clean)))
        note = SENT.update(told.get(name, {}))
        position = StreamPosition(1, NOW_HLC)
        await gateway.commits.commit(
            NoteStream(an_id(number), STREAM_PREFIX + name, position, (note,))
        )
    await expire_history(gateway, OldStateGuard(gateway), conflict_ms=0)
    node.tasks.close()

    assert (find_tombstone(node.index, "bucket", "key") is not None) is is_kept


@pytest.mark.parametrize(("conflict_days", "is_kept"), [(11, True), (9, False)])
async def test_a_region_without_peers_keeps_tombstones_as_long_as_conflicts(conflict_days, is_kept):
    node = Node()
    tombstone = Tombstone(DELETED_HLC, "us", noted_hlc=DELETED_HLC)
    put_tombstone(node.index, "bucket", "key", NULL_VERSION, tombstone)
    await expire_history(
        node.gateway, OldStateGuard(node.gateway), conflict_days * TOMBSTONE_MS_MIN
    )
    node.tasks.close()

    assert (find_tombstone(node.index, "bucket", "key") is not None) is is_kept


@pytest.mark.parametrize(
    ("findings", "reasons"),
    [({"undecided_count": 1}, []), ({"unrepaired_count": 1}, ["regions-uncompared"])],
)
async def test_only_an_unrepaired_difference_holds_old_tombstones(findings, reasons):
    node, holds = Node(), Holds()
    gateway = node.with_settings(replace(SETTINGS, region="us", other_regions=("eu",)))
    await gateway.commits.commit(JoinRegions(an_id(9), "us"))
    tombstone = Tombstone(DELETED_HLC, "us", noted_hlc=DELETED_HLC)
    put_tombstone(node.index, "bucket", "key", NULL_VERSION, tombstone)
    report = PassReport(NOW_HLC, NOW_HLC, b"", (b"", b""), **findings)
    await commit_notes(gateway, PAIRS["eu"].update(PairState(outbound=report, inbound=report)))
    note = SENT.update({"us": NOW_HLC})
    position = StreamPosition(1, NOW_HLC)
    await gateway.commits.commit(NoteStream(an_id(1), STREAM_PREFIX + "eu", position, (note,)))
    await expire_history(gateway, OldStateGuard(gateway), 0, holds)
    node.tasks.close()

    assert [each.reason for each in holds] == reasons
    assert (find_tombstone(node.index, "bucket", "key") is not None) == bool(reasons)


async def test_a_damaged_row_does_not_keep_other_tombstones():
    node, holds = Node(), Holds()
    node.index.put(Table.TOMBSTONES, history_key("bucket", "damaged"), b"\xc1")
    tombstone = Tombstone(DELETED_HLC, "us", noted_hlc=DELETED_HLC)
    put_tombstone(node.index, "bucket", "key", NULL_VERSION, tombstone)
    assert await expire_history(node.gateway, OldStateGuard(node.gateway), 0, holds) == 1
    node.tasks.close()

    assert [each.reason for each in holds] == ["index-damaged"]
