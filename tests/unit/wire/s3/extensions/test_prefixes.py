from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

import pytest

from rucket.model.records import Content, ObjectMetadata
from rucket.service.commits import committed, new_commit_id
from rucket.service.s3 import emptying, prefix_usage
from rucket.service.s3.buckets import existing_bucket
from rucket.state.commands import MergeVersion
from tests.simulation.product.stories.coordinated import completion
from tests.support.object_import import version
from tests.unit.service.sessions.store import policy
from tests.unit.wire.s3.extensions.imports.destination import Destination
from tests.unit.wire.s3.extensions.requests import (
    AWKWARD_KEYS,
    call,
    enable_object_lock,
    put,
    send,
    set_versioning,
    write_before_next_commit,
)

if TYPE_CHECKING:
    from tests.unit.service.sessions.store import Caller, Store

_USAGE, _EMPTY = ("GET", "/data?x-rucket-usage"), ("POST", "/data?x-rucket-empty")


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(emptying, "ENTRIES_PER_STEP", 2)
    monkeypatch.setattr(prefix_usage, "ENTRIES_PER_SLICE", 2)
    monkeypatch.setattr(prefix_usage, "SLICES_PER_STEP", 2)


def _run(caller: Caller, operation: tuple[str, str], **query: str) -> Counter[str]:
    totals: Counter[str] = Counter()
    while True:
        step: Any = call(caller, *operation, **query)
        totals.update({name: value for name, value in step.items() if isinstance(value, int)})
        totals["steps"] += 1
        if step["next_token"] is None:
            return totals
        query["token"] = step["next_token"]


def _left(store: Store) -> tuple[list[str], list[str]]:
    listing = send(store, "GET", "/data?versions")
    return listing.texts("Version/Key"), listing.texts("DeleteMarker/Key")


def test_a_prefix_is_counted_and_emptied_in_steps(store: Store) -> None:
    for key in AWKWARD_KEYS:
        put(store, f"p/{key}", b"abc")

    counted = _run(store.root, _USAGE, prefix="p/")
    emptied = _run(store.root, _EMPTY, prefix="p/")

    assert (counted["object_count"], counted["size_bytes"], counted["steps"]) == (12, 36, 3)
    assert (emptied["deleted_count"], emptied["deleted_size_bytes"]) == (12, 36)
    assert _left(store) == (["a/1", "b/1"], [])


@pytest.mark.parametrize("prefix", ["", "a/"])
def test_versions_and_delete_markers_are_counted_separately(store: Store, prefix: str) -> None:
    send(store, "DELETE", "/data/b/1")
    set_versioning(store)
    for key in ("a/1", "a/1", "a/2", "a/2", "a/3"):
        put(store, key, b"ab")
    send(store, "DELETE", "/data/a/2")

    totals = _run(store.root, _USAGE, prefix=prefix, all_versions="true")

    del totals["steps"]
    assert totals == {
        "object_count": 2,
        "size_bytes": 4,
        "noncurrent_count": 4,
        "noncurrent_size_bytes": 7,
        "delete_marker_count": 1,
    }
    assert _run(store.root, _USAGE, prefix=prefix)["noncurrent_count"] == 0


def test_without_all_versions_emptying_only_adds_delete_markers(store: Store) -> None:
    set_versioning(store)
    _run(store.root, _EMPTY)
    assert _left(store) == (["a/1", "b/1"], ["a/1", "b/1"])


def test_a_delete_marker_does_not_replace_a_null_version_that_was_not_counted(store: Store) -> None:
    set_versioning(store)
    put(store, "a/1", b"current")
    put(store, "c")
    set_versioning(store, "Suspended")

    step = call(store.root, *_EMPTY)

    assert [(it["key"], it["code"]) for it in step["failures"]] == [("a/1", "InvalidBucketState")]
    assert _left(store) == (["a/1", "a/1", "c"], ["b/1", "c"])


@pytest.mark.parametrize("status", ["Enabled", "Suspended"])
def test_no_step_makes_an_old_version_current(store: Store, status: str) -> None:
    set_versioning(store)
    for key in ("a/1", "b/1", "c"):
        for body in (b"old", b"old", b"old", b"new"):
            put(store, key, body)
    set_versioning(store, status)
    send(store, "DELETE", "/data/b/1")
    query = {"all_versions": "true"}

    while token := call(store.root, *_EMPTY, **query)["next_token"]:
        query["token"] = token
        assert store.root.get("b/1") == "NoSuchKey"
        for key in ("a/1", "c"):
            result = store.root.request("GET", f"/data/{key}")
            assert result.code == "NoSuchKey" or result.answer.body == b"new"

    assert _left(store) == ([], [])


@pytest.mark.parametrize("is_versioned", [False, True])
def test_objects_written_after_the_count_are_kept(store: Store, *, is_versioned: bool) -> None:
    if is_versioned:
        set_versioning(store)
    token = call(store.root, *_USAGE)["empty_token"]
    put(store, "b/1")
    put(store, "z")

    totals = _run(store.root, _EMPTY, token=token, all_versions="true")

    assert totals["kept_count"] == 2
    assert _left(store) == (["b/1", "z"], [])


def _move_into_folder(store: Store) -> None:
    send(store, "POST", "/data/a/late?x-rucket-move", headers={"x-amz-copy-source": "/data/b/1"})


def _rename_into_folder(store: Store) -> None:
    send(store, "PUT", "/data/a/late?renameObject", headers={"x-amz-rename-source": "/data/b/1"})


def _replicate_into_folder(store: Store) -> None:
    gateway = store.gateway
    bucket = gateway.index.read(lambda snapshot: existing_bucket(snapshot, "data"))
    old = ObjectMetadata(bytes(16), 1, 0, "etag", bucket.owner_id, home_region="other")
    location = bucket.bucket_id, "data", "a/late"
    command = MergeVersion(new_commit_id(gateway), *location, old, Content(inline=b""))
    committed(store.runner.run(gateway.commits.commit(command)))


@pytest.mark.parametrize("arrive", [_move_into_folder, _rename_into_folder, _replicate_into_folder])
@pytest.mark.parametrize("prefix", ["a/", ""])
def test_old_objects_that_arrive_after_the_count_are_kept(
    store: Store, arrive: Any, prefix: str
) -> None:
    token = call(store.root, *_USAGE, prefix=prefix)["empty_token"]
    arrive(store)

    assert _run(store.root, _EMPTY, prefix=prefix, token=token)["kept_count"] == 1
    assert [key for key in _left(store)[0] if key.startswith("a/")] == ["a/late"]
    assert _run(store.root, _EMPTY, prefix="a/")["deleted_count"] == 1


def test_objects_that_are_imported_after_the_count_are_kept(store: Store) -> None:
    _run(store.root, _EMPTY)
    set_versioning(store)
    token = call(store.root, *_USAGE)["empty_token"]
    bucket, run = Destination(store.gateway), store.runner.run
    run(bucket.control("begin"))
    run(bucket.apply(version("imported", "id", b"data")))
    run(bucket.control("finish"))

    assert _run(store.root, _EMPTY, token=token, all_versions="true")["kept_count"] == 1


def test_an_upload_that_is_completed_after_the_count_is_kept(store: Store) -> None:
    upload_id = send(store, "POST", "/data/late?uploads").xml.findtext("UploadId")
    target = f"/data/late?uploadId={upload_id}"
    etag = send(store, "PUT", f"{target}&partNumber=1", b"data").headers["etag"]
    token = call(store.root, *_USAGE)["empty_token"]
    send(store, "POST", target, completion(etag).encode())

    _run(store.root, _EMPTY, token=token)
    assert _left(store) == (["late"], [])


def test_an_object_rewritten_with_the_same_data_during_a_step_is_kept(store: Store) -> None:
    write_before_next_commit(store, "a/1", {})
    assert _run(store.root, _EMPTY, prefix="a/")["kept_count"] == 1
    assert store.root.get("a/1") == "ok"


def test_a_locked_version_stays_hidden_behind_its_delete_marker(store: Store) -> None:
    enable_object_lock(store)
    lock = {
        "x-amz-object-lock-mode": "GOVERNANCE",
        "x-amz-object-lock-retain-until-date": "2099-01-01T00:00:00Z",
    }
    for key in ("a/2", "c", "d"):
        put(store, key, headers=lock)
        send(store, "DELETE", f"/data/{key}")

    totals = _run(store.root, _EMPTY, all_versions="true")

    assert (totals["deleted_count"], totals["failed_count"], totals["kept_count"]) == (2, 3, 3)
    assert _left(store) == (["a/2", "c", "d"], ["a/2", "c", "d"])


def test_each_key_is_authorized_separately(store: Store) -> None:
    listing = {"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::data"}
    deleting = {"Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::data/a/*"}
    user = store.user("ann", policy(listing, deleting))

    step = call(user, *_EMPTY)

    assert [(each["key"], each["code"]) for each in step["failures"]] == [("b/1", "AccessDenied")]
    assert _left(store) == (["b/1"], [])
    assert call(user, *_EMPTY, all_versions="true") == "AccessDenied"


@pytest.mark.parametrize("operation", [_USAGE, _EMPTY])
def test_the_requester_must_be_allowed_to_list_the_prefix(
    store: Store, operation: tuple[str, str]
) -> None:
    only_a = {"StringLike": {"s3:prefix": "a/*"}}
    user = store.user(
        "ann", policy({"Action": "s3:ListBucket", "Resource": "*", "Condition": only_a})
    )

    assert call(user, *operation, prefix="a/")["next_token"] is None
    for caller in (user, store.bob, store.nobody):
        assert call(caller, *operation, prefix="b/") == "AccessDenied"


@pytest.mark.parametrize(
    "query", [{"prefx": "a/"}, {"delimiter": "/"}, {"token": "?"}, {"all_versions": "yes"}]
)
def test_an_invalid_parameter_deletes_nothing(store: Store, query: dict[str, str]) -> None:
    assert call(store.root, *_EMPTY, **query) == "InvalidArgument"
    assert _left(store) == (["a/1", "b/1"], [])
