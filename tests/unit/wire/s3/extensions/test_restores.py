import random
from collections import Counter
from contextlib import suppress

import pytest

from rucket.model.errors import InvalidArgument
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.records import Content, VersionName
from rucket.service.s3 import key_history, rewriting
from rucket.service.s3.lifecycle_rules import DAY_MS
from rucket.service.s3.prefix_scan import Cursor
from rucket.wire.http.timestamps import format_exact_iso8601
from rucket.wire.s3.extensions.restore_times import format_restore_time, parse_restore_time
from tests.support.object_import import DATE_MS, version
from tests.unit.wire.s3.extensions.imports.destination import Destination
from tests.unit.wire.s3.extensions.requests import (
    AWKWARD_KEYS,
    apply_lifecycle,
    call,
    contents,
    enable_encryption,
    path_of,
    put,
    send,
    set_lifecycle_rule,
    set_versioning,
    stored_content,
    upload_huge_object,
    upload_in_parts,
    user_without,
    write_before_next_commit,
)

_RESTORE = "/data?x-rucket-restore"


@pytest.fixture(autouse=True)
def _versioned_with_small_steps(store, monkeypatch):
    monkeypatch.setattr(key_history, "ENTRIES_PER_STEP", 3)
    set_versioning(store)


def _now(store):
    store.advance(2)
    return format_exact_iso8601(store.node.clock.now_ms - 1)


def _run(caller, method, **query):
    """Returns the nonzero counts, and the last response with the failures of all steps."""
    counts, failures = Counter(), {}
    while True:
        step = call(caller, method, _RESTORE, **query)
        counts += {it.removesuffix("_count"): step[it] for it in step if it.endswith("_count")}
        failures |= {it["key"]: it["code"] for it in step["failures"]}
        if step["next_token"] is None:
            return counts, {**step, "failures": failures}
        query["token"] = step["next_token"]


def _restore(caller, time, **query):
    before = _version_ids(caller.store)
    counts, preview = _run(caller, "GET", time=time, **query)
    assert _version_ids(caller.store) == before
    assert _run(caller, "POST", time=time, token=preview["restore_token"], **query)[0] == counts
    assert _version_ids(caller.store) >= before
    return counts, preview


def _expire_versions(store, limit):
    action = f"<NoncurrentVersionExpiration>{limit}</NoncurrentVersionExpiration>"
    set_lifecycle_rule(store, "a/", action)


def _version_ids(store):
    listing = send(store, "GET", "/data?versions")
    return set(zip(listing.texts("*/Key"), listing.texts("*/VersionId"), strict=True))


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(5))
def test_any_earlier_state_is_restored_and_the_restore_can_be_undone(store, seed):
    source, states = random.Random(seed), {}
    keys = ["a/1", *source.sample(AWKWARD_KEYS, 4)]
    for _ in range(4):
        states[_now(store)] = contents(store)
        for key in source.choices(keys, k=7):
            if source.random() < 0.4:
                send(store, "DELETE", path_of(key))
            else:
                put(store, key, source.randbytes(source.choice((0, 4))))
    latest = contents(store)

    for time, state in states.items():  # The clock stands still from here on.
        _, preview = _restore(store.root, time)
        assert contents(store) == state
        assert set(_restore(store.root, time)[0]) == {"unchanged"}
        _restore(store.root, preview["undo_time"])
        assert contents(store) == latest


def test_a_restore_stays_in_its_prefix_and_can_keep_new_objects(store):
    time = _now(store)
    for key in ("a/1", "a/2", "b/1"):
        put(store, key, b"new")

    assert _restore(store.root, time, prefix="a/", keep_new="true")[0] == {"reverted": 1, "kept": 1}
    assert contents(store) == {"a/1": b"x", "a/2": b"new", "b/1": b"new"}
    foreign = Cursor(2**63, "b/1", VersionName(1, b"")).token()
    assert not _run(store.root, "POST", time=time, prefix="a/", token=foreign)[0]


@pytest.mark.thorough
def test_encrypted_and_huge_multipart_objects_share_their_blobs(store):
    upload_huge_object(store, "huge")
    enable_encryption(store)
    upload_in_parts(store, {"x-amz-server-side-encryption": "AES256"})
    before, time = [stored_content(store, key) for key in ("huge", "a/1")], _now(store)
    put(store, "huge")
    send(store, "DELETE", "/data/a/1")

    _restore(store.root, time)

    assert before[0][0] > 5 * 1024**3
    assert [stored_content(store, key) for key in ("huge", "a/1")] == before
    assert send(store, "GET", "/data/a/1").body == b"data" * 5000


@pytest.mark.parametrize("write", [write_before_next_commit, put])
@pytest.mark.parametrize(("method", "key"), [("PUT", "a/1"), ("DELETE", "a/1"), ("PUT", "new")])
def test_a_write_after_the_count_is_kept_and_reported(store, write, method, key):
    time = _now(store)
    send(store, method, path_of(key))
    token = _run(store.root, "GET", time=time)[1]["restore_token"]
    write(store, key, headers={"x-amz-meta-by": "other"})

    _, result = _run(store.root, "POST", time=time, token=token)

    assert result["failures"] == {key: "ConcurrentChange"}
    assert send(store, "HEAD", path_of(key)).headers["x-amz-meta-by"] == "other"


@pytest.mark.parametrize(
    ("action", "key"),
    [("s3:GetObjectVersion", "a/1"), ("s3:PutObject", "a/1"), ("s3:DeleteObject", "new")],
)
def test_each_change_needs_the_callers_permission(store, action, key):
    time = _now(store)
    for each in ("a/1", "b/1", "new"):
        put(store, each, b"new")

    _, preview = _restore(user_without(store, action, key), time)

    assert preview["failures"] == {key: "AccessDenied"}
    assert contents(store) == {"a/1": b"x", "b/1": b"x", key: b"new"}
    assert call(store.bob, "GET", _RESTORE, time=time) == "AccessDenied"


def test_an_object_whose_history_may_have_expired_is_not_deleted(store):
    _expire_versions(store, "<NoncurrentDays>1</NoncurrentDays>")
    time = _now(store)
    for key in ("a/1", "b/new"):
        put(store, key, b"new")
    assert not _run(store.root, "GET", time=time)[1]["warnings"]
    store.advance(3 * DAY_MS)
    send(store, "DELETE", "/data/a/1?versionId=null")
    put(store, "a/recent")

    _, preview = _restore(store.root, time)

    assert preview["failures"] == {"a/1": "UncertainHistory"}
    assert "lifecycle rules" in preview["warnings"][0]
    assert contents(store) == {"a/1": b"new", "b/1": b"x"}
    assert _restore(store.root, time, include_uncertain="true")[0]["deleted"] == 1


@pytest.mark.parametrize(
    "expiration", ["<ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>", "<Days>2</Days>"]
)
def test_an_object_that_was_uploaded_again_after_its_history_expired_is_not_deleted(
    store, expiration
):
    limit = "<NoncurrentDays>1</NoncurrentDays>"
    actions = f"<NoncurrentVersionExpiration>{limit}</NoncurrentVersionExpiration>"
    set_lifecycle_rule(store, "a/", f"<Expiration>{expiration}</Expiration>{actions}")
    time = _now(store)
    send(store, "DELETE", "/data/a/1")
    for _ in range(2):
        store.advance(3 * DAY_MS)
        apply_lifecycle(store)
    assert [key for key, _ in _version_ids(store)] == ["b/1"]
    recent = _now(store)
    for key in ("a/1", "b/new"):
        put(store, key, b"new")

    assert _restore(store.root, time)[1]["failures"] == {"a/1": "UncertainHistory"}
    assert contents(store) == {"a/1": b"new", "b/1": b"x"}
    assert _restore(store.root, recent, prefix="a/")[0] == {"deleted": 1}


def test_imported_versions_are_restored_by_their_original_dates(store):
    bucket, run = Destination(store.gateway), store.runner.run
    run(bucket.control("begin"))
    for order, date_ms in enumerate([*range(DATE_MS, DATE_MS + 5), 4 * DATE_MS], 1):
        run(
            bucket.apply(
                version("k", f"id/{order}+", b"%d" % order, order=order, modified_ms=date_ms)
            )
        )
    assert run(bucket.control("finish")) == "finished"

    _, preview = _restore(store.root, format_exact_iso8601(DATE_MS + 1), prefix="k")
    assert contents(store)["k"] == b"2"
    _restore(store.root, preview["undo_time"])
    assert contents(store)["k"] == b"6"


def test_unsafe_requests_are_refused(store):
    time = _now(store)
    for wrong in ("yesterday", "2001-01-01", "2001-01-01T10:00", "2999-01-01T00:00Z"):
        assert call(store.root, "GET", _RESTORE, time=wrong) == "InvalidArgument"
    assert call(store.root, "GET", _RESTORE, time=time, prefx="a/") == "InvalidArgument"
    assert call(store.root, "POST", _RESTORE, time=time) == "InvalidArgument"
    set_versioning(store, "Suspended")
    assert call(store.root, "GET", _RESTORE, time=time) == "InvalidBucketState"


def test_times_round_trip_and_damaged_times_never_crash():
    source = random.Random(1)
    for _ in range(2000):
        hlc = source.randrange(2**60)
        text = list(format_restore_time(hlc))
        assert parse_restore_time("".join(text)) == hlc
        text[source.randrange(len(text))] = source.choice(["", *"09~+-:TZ é"])
        with suppress(InvalidArgument):
            assert parse_restore_time("".join(text)) >= 0


def test_a_restore_and_its_undo_work_under_a_rule_that_keeps_enough_versions(store):
    _expire_versions(store, "<NewerNoncurrentVersions>5</NewerNoncurrentVersions>")
    time = _now(store)
    send(store, "DELETE", "/data/a/1")
    put(store, "a/0")
    latest = contents(store)

    _, preview = _restore(store.root, time)
    assert list(contents(store)) == ["a/1", "b/1"]
    _restore(store.root, preview["undo_time"])
    assert contents(store) == latest


@pytest.mark.thorough
@pytest.mark.parametrize("kept", [1, 2, 4])
def test_every_key_is_either_restored_correctly_or_reported_after_expiry(store, kept):
    _expire_versions(store, f"<NewerNoncurrentVersions>{kept}</NewerNoncurrentVersions>")
    source, states, keys = random.Random(kept), {}, ["a/1", "a/2", "a/3"]
    for _ in range(8):
        states[_now(store)] = contents(store)
        for key in source.choices(keys, k=4):
            if source.random() < 0.4:
                send(store, "DELETE", path_of(key))
            else:
                put(store, key, source.randbytes(4))

    restored_count = skipped_count = 0
    for time, state in reversed(states.items()):
        store.advance(2 * DAY_MS)
        apply_lifecycle(store)
        before = contents(store)
        skipped = _restore(store.root, time)[1]["failures"]
        found = contents(store)
        for key in keys:
            assert found.get(key) == (before if key in skipped else state).get(key)
        restored_count += sum(found.get(key) != before.get(key) for key in keys)
        skipped_count += len(skipped)

    assert restored_count > 0
    assert skipped_count > 0


def test_an_object_that_was_overwritten_with_an_archived_copy_is_readable_again(store):
    store.restart(archive_classes=frozenset({"GLACIER"}))
    put(store, "a/1")
    time = _now(store)
    put(store, "a/1", headers={"x-amz-storage-class": "GLACIER"})

    assert _restore(store.root, time, prefix="a/")[0] == {"reverted": 1}
    assert store.root.get("a/1") == "ok"


def test_a_prefix_without_versions_gets_a_warning(store):
    (warning,) = _run(store.root, "GET", time=_now(store), prefix="typo/")[1]["warnings"]

    assert "Check the spelling" in warning


def test_a_truncated_version_fails_only_its_own_key(store, monkeypatch):
    put(store, "a", b"truncated")
    put(store, "b", b"old")
    time = _now(store)
    put(store, "a", b"new")
    put(store, "b", b"new")

    def check(metadata, content):
        check_not_truncated(metadata, Content() if metadata.size_bytes == 9 else content)

    monkeypatch.setattr(rewriting, "check_not_truncated", check)
    _, preview = _run(store.root, "GET", time=time)
    _, result = _run(store.root, "POST", time=time, token=preview["restore_token"])

    assert result["failures"] == {"a": "InternalError"}
    assert (contents(store)["a"], contents(store)["b"]) == (b"new", b"old")
