import pytest

from rucket.wire.xml.writer import write_server_side_encryption_configuration
from tests.unit.wire.s3.extensions.requests import (
    contents,
    enable_encryption,
    path_of,
    put,
    send,
    set_versioning,
    stored_content,
    upload_huge_object,
    upload_in_parts,
    user_without,
    write_before_next_commit,
)


def _transfer(caller, action="move", source="a/1", target="/data/new"):
    headers = {"x-amz-copy-source": path_of(source)}
    return caller.request("POST", f"{target}?x-rucket-{action}", **headers).code


@pytest.fixture(params=["", "Enabled", "Suspended"])
def any_store(store, request):
    if request.param:
        set_versioning(store, request.param)
    return store


def test_an_object_is_copied_and_moved_but_never_replaced(any_store):
    store = any_store
    put(store, "a/1", b"mine", {"x-amz-tagging": "a=b", "x-amz-acl": "public-read"})

    for target in ("/data/b/1", "/data/a/1"):
        assert _transfer(store.root, target=target) == "PreconditionFailed"
    assert _transfer(store.root, "clone", target="/data/copy") == "ok"
    assert _transfer(store.root) == "ok"

    assert contents(store) == {"b/1": b"x", "copy": b"mine", "new": b"mine"}
    assert send(store, "GET", "/data/new").headers["x-amz-tagging-count"] == "1"
    assert [store.nobody.get("new"), store.nobody.get("copy")] == ["ok", "AccessDenied"]


@pytest.mark.parametrize("key", ["a/1", "new"])
def test_a_write_during_a_move_survives(any_store, key):
    write_before_next_commit(any_store, key, {"x-amz-meta-by": "other"})

    has_moved = _transfer(any_store.root) == "ok"

    found = send(any_store, "HEAD", path_of("new" if has_moved else key))
    assert found.headers["x-amz-meta-by"] == "other"
    assert ("a/1" in contents(any_store)) != has_moved


@pytest.mark.parametrize(
    ("action", "key"),
    [("s3:GetObject", "a/1"), ("s3:DeleteObject", "a/1"), ("s3:PutObject", "new")],
)
def test_a_move_that_lacks_a_permission_changes_nothing(any_store, action, key):
    assert _transfer(user_without(any_store, action, key)) == "AccessDenied"
    assert list(contents(any_store)) == ["a/1", "b/1"]


def test_a_move_keeps_the_older_null_versions_of_both_keys(store):
    set_versioning(store)
    put(store, "a/1")
    put(store, "c")
    send(store, "DELETE", "/data/b/1")
    set_versioning(store, "Suspended")

    assert _transfer(store.root) == "InvalidBucketState"
    assert _transfer(store.root, source="c", target="/data/b/1") == "InvalidBucketState"
    assert send(store, "GET", "/data?versions").texts("Version/VersionId").count("null") == 2


def test_a_huge_object_is_moved_without_copying_data(store):
    set_versioning(store)
    upload_huge_object(store, "a/1")
    before = stored_content(store, "a/1")

    assert _transfer(store.root) == "ok"
    assert stored_content(store, "new") == before


def test_the_default_encryption_of_another_bucket_applies(store):
    upload_in_parts(store, {})
    enable_encryption(store)
    send(store, "PUT", "/safe")
    document = write_server_side_encryption_configuration("AES256", is_bucket_key_enabled=False)
    send(store, "PUT", "/safe?encryption", document)

    assert _transfer(store.root, target="/safe/new") == "ok"

    moved = send(store, "GET", "/safe/new")
    assert (moved.body, moved.headers["x-amz-server-side-encryption"]) == (b"data" * 5000, "AES256")
    assert list(contents(store)) == ["b/1"]
