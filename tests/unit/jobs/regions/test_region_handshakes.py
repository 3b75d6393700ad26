"""A region records the progress that another region reports. Tombstone purges rely on it."""

import pytest
from msgspec.structs import replace

from rucket.model.records import StreamPosition
from rucket.service.geo.progress.watermarks import replicated_by_all
from rucket.service.geo.receiving.incoming import RECEIVED_PREFIX
from rucket.state.commands import NoteStream
from tests.unit.jobs.regions.region_pair import synced_pair


def _receive(pair, hlc):
    pair.apply(NoteStream, RECEIVED_PREFIX + "eu", StreamPosition(1, hlc))


def _report(pair, sent_hlc, during_handshake=lambda: None, position_hlc=0):
    """Makes the peer report its progress, and restarts the stream."""
    handshake = pair.peer.handshake

    def reporting(name):
        during_handshake()
        return replace(handshake(name), told={name: sent_hlc}, position_hlc=position_hlc)

    pair.peer.handshake = reporting
    pair.restart()


async def test_progress_that_has_arrived_is_recorded():
    async with synced_pair() as pair:
        _, sent_hlc = pair.put("key")
        _receive(pair, sent_hlc)
        _report(pair, sent_hlc)

        await pair.run()

        assert replicated_by_all(pair.index, ["eu"]) == sent_hlc


@pytest.mark.parametrize("has_position", [False, True])
async def test_progress_that_a_restore_has_undone_is_not_recorded(has_position):
    async with synced_pair() as pair:
        _, sent_hlc = pair.put("key")
        if has_position:
            _receive(pair, sent_hlc - 1)
        _report(pair, sent_hlc)

        await pair.run()

        assert replicated_by_all(pair.index, ["eu"]) == 0


async def test_a_position_that_overtakes_the_report_does_not_conceal_the_restore():
    async with synced_pair() as pair:
        _, sent_hlc = pair.put("key")
        _report(pair, sent_hlc, lambda: _receive(pair, sent_hlc + 1))

        await pair.run(step_count=1)

        assert replicated_by_all(pair.index, ["eu"]) == 0


async def test_a_pending_version_does_not_conceal_the_restore():
    """The report ends before the pending version, and the restored position is beyond it."""
    async with synced_pair() as pair:
        _, sent_hlc = pair.put("key")
        _receive(pair, sent_hlc + 1)
        _report(pair, sent_hlc, position_hlc=sent_hlc + 2)

        await pair.run()

        assert replicated_by_all(pair.index, ["eu"]) == 0
