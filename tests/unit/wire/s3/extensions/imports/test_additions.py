"""After an import has ended, the server adds versions but changes nothing that exists."""

from rucket.model.objects.imports import ADDITIONS, RemoveVersion, UpdateVersion
from tests.support.object_import import DATE_MS, marker, version


async def _finished(begin, *changes, versioning="Enabled"):
    destination = await begin(versioning)
    await destination.apply(*changes)
    assert await destination.control("finish") == "finished"
    destination.pass_id = ADDITIONS
    return destination


async def test_only_a_version_behind_the_current_version_is_added(begin):
    destination = await _finished(begin, version("a", "current"))
    results = await destination.apply(
        version("a", "older", modified_ms=DATE_MS - 1),
        version("a", "newer", modified_ms=DATE_MS + 1),
        marker("a", "marker", modified_ms=DATE_MS + 1),
        version("b", "new"),
    )

    assert results == ["changed", "PreconditionFailed", "PreconditionFailed", "changed"]
    assert await destination.ids() == ["current", "older", "new"]


async def test_an_existing_version_is_neither_replaced_nor_changed_nor_removed(begin):
    destination = await _finished(begin, version("a", "1"))
    for change, result in (
        (version("a", "1", tags={"a": "b"}), "unchanged"),
        (version("a", "1", b"other"), "PreconditionFailed"),
        (UpdateVersion("a", "1", {"a": "b"}), "InvalidBucketState"),
        (RemoveVersion("a", "1"), "InvalidBucketState"),
    ):
        assert await destination.apply(change) == [result]

    assert (await destination.ok("GET", "/a")).body == b"data"
    assert (await destination.ok("GET", "/a?tagging")).texts(".//Key") == []


async def test_an_object_that_a_client_has_written_is_kept(begin):
    destination = await _finished(begin, version("other", "null"), versioning="")
    await destination.ok("PUT", "/a", b"new")

    assert await destination.apply(version("a", "null")) == ["InvalidBucketState"]
    assert (await destination.ok("GET", "/a")).body == b"new"


async def test_a_running_import_refuses_additions(begin):
    destination = await begin()
    destination.pass_id = ADDITIONS

    assert await destination.apply(version("a", "1")) == "InvalidBucketState"


async def test_additions_need_cluster_version_7(begin, monkeypatch):
    destination = await _finished(begin, version("a", "1"))
    monkeypatch.setattr("rucket.state.buckets.import_access.cluster_version", lambda _: 6)

    assert await destination.apply(version("b", "1")) == "InvalidBucketState"
