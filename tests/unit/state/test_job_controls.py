"""The switches of jobs, among what streams note."""

from __future__ import annotations

from rucket.model.records import StreamPosition
from rucket.state.commands import NoteStream, PauseMoving
from rucket.state.job_controls import pause_job, read_job_controls, start_job
from rucket.state.rules.cluster_rules import pause_rebalancing
from rucket.state.rules.stream_rules import update_stream
from rucket.store.log_cursors import StreamLogRetention
from tests.unit.fakes import FakeIndex

ID = bytes(16)


class _Log:
    def oldest_record_within(self, size_bytes: int) -> int:
        """See `Wal.oldest_record_within`: all is kept within the bound."""
        del size_bytes
        return 1


def test_a_job_is_paused_until_it_is_resumed():
    """And others are as they were."""
    index = FakeIndex()
    update_stream(pause_job(ID, "scrub", is_paused=True), 1, index)
    update_stream(pause_job(ID, "events", is_paused=True), 1, index)
    update_stream(start_job(ID, "garbage"), 1, index)
    assert read_job_controls(index) == ({"scrub", "events"}, {"garbage": ID})
    update_stream(pause_job(ID, "scrub", is_paused=False), 1, index)
    assert read_job_controls(index).paused == {"events"}


def test_rebalancing_has_one_switch():
    """That of `rucket cluster rebalance --pause`."""
    index = FakeIndex()
    pause_rebalancing(PauseMoving(ID, is_paused=True), 1, index)
    assert read_job_controls(index).paused == {"rebalance"}
    pause_rebalancing(PauseMoving(ID, is_paused=False), 1, index)
    assert not read_job_controls(index).paused


def test_no_log_is_kept_for_a_paused_job():
    """Streams hold it back by their positions, and jobs have none."""
    index = FakeIndex()
    index.close = lambda: None
    needs = StreamLogRetention(lambda: index, _Log(), 1 << 30)
    update_stream(pause_job(ID, "scrub", is_paused=True), 1, index)
    assert needs.first_needed() is None
    update_stream(NoteStream(ID, "geo/us", StreamPosition(7, 1)), 1, index)
    assert needs.first_needed() == 8
