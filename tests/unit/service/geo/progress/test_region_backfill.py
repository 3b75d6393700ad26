"""Comparing all there is with another region, while it changes."""

from __future__ import annotations

from rucket.model.records import Content
from rucket.service.geo.progress.full_sync import FullSync
from rucket.state.changes import VersionChange
from rucket.state.commands import DeleteObject, PutBucketVersioning, PutObject
from rucket.state.versions.object_versions import find_version, name_of
from tests.unit.state.applied_log import AppliedLog, metadata


def test_a_version_that_becomes_current_meanwhile_is_told() -> None:
    """Whenever the one that hid it goes."""
    log = AppliedLog()
    log.make_bucket()
    log.committed(PutBucketVersioning(log.new_id(), 1, "bucket", "Enabled"))
    names = []
    for _ in range(2):
        put = PutObject(log.new_id(), 1, "key", metadata(), Content(b"x"), versioning="Enabled")
        log.committed(put)
        newest = find_version(log.index, 1, "key", None)
        assert newest is not None
        names.append(name_of(newest[0]))
    told = []
    filling: FullSync | None = FullSync()
    while filling is not None:
        changes, filling = filling.next(log.index)
        told += [change.version for change in changes if isinstance(change, VersionChange)]
        if names[1] in told:
            delete = DeleteObject(log.new_id(), 1, "key", versioning="Enabled", version=names[1])
            log.committed(delete)
    assert names[0] in told


def test_a_comparison_says_what_it_has_passed() -> None:
    """A version counts as there once it has been told, by the comparison or by the log."""
    log = AppliedLog()
    names = [("first", f"{number:04}") for number in range(1500)] + [("second", "0000")]
    for bucket in ("first", "second"):
        log.make_bucket(bucket)
    for bucket, key in names:
        number = 1 if bucket == "first" else 2
        log.committed(PutObject(log.new_id(), number, key, metadata(), Content(b"x")))
    newest_hlc = log.entries[-1].hlc
    told: set[tuple[str, str]] = set()
    filling: FullSync | None = FullSync(told_from_hlc=newest_hlc)
    while filling is not None:
        assert {name for name in names if filling.has_passed(*name, newest_hlc)} == told
        assert filling.has_passed("first", "1499", newest_hlc + 1)
        changes, filling = filling.next(log.index)
        told |= {
            (change.bucket_name, change.key)
            for change in changes
            if isinstance(change, VersionChange)
        }
    assert len(told) == len(names)
