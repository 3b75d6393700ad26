"""Skipped changes delay a grant until their successors have arrived, and no longer."""

from rucket.model.grant_order import DeliveryProgress
from rucket.model.messages.region_messages import Batch, SentRemoval
from rucket.model.records import NULL_VERSION, Tombstone, VersionName
from rucket.service.geo.progress.superseded import SupersededChanges
from rucket.state.changes import VersionChange

LAG = 10


def overwrite(hlc):
    return VersionChange(1, "bucket", "key", VersionName(hlc, b"id"))


def reported_hlc(superseded, stream_hlc):
    progress = DeliveryProgress(stream_hlc)
    superseded.forget_until(progress)
    return superseded.limit(progress).complete_hlc("bucket")


def test_the_report_advances_under_a_steady_stream_of_skipped_changes():
    superseded = SupersededChanges()
    for hlc in range(1, 100):
        change = VersionChange(1, "bucket", "key", VersionName(1, b"id"), changed_hlc=hlc)
        superseded.add(change, applied_hlc=hlc + LAG)

        assert hlc - 3 * LAG <= reported_hlc(superseded, hlc) <= max(hlc - LAG, 0)


def test_a_process_does_not_wait_for_the_backlog_because_of_its_own_summary():
    superseded = SupersededChanges()
    superseded.add(overwrite(5), applied_hlc=1000)
    summary = superseded.summary(6)
    superseded.note_stored(summary)

    superseded.restore(summary)
    successor = SentRemoval("bucket", "key", NULL_VERSION, Tombstone(999, "eu"))
    superseded.confirm(Batch("eu", (), (successor,)), successor)

    assert reported_hlc(superseded, 6) == 6


def test_another_process_waits_until_the_stream_has_passed_the_successors():
    earlier, superseded = SupersededChanges(), SupersededChanges()
    earlier.add(overwrite(5), applied_hlc=1000)

    superseded.restore(earlier.summary(6))

    assert [reported_hlc(superseded, hlc) for hlc in (999, 1000)] == [4, 1000]
