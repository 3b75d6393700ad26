import pytest

from rucket.service.s3.lifecycle_rules import DAY_MS
from rucket.wire.xml.writer import write_server_side_encryption_configuration
from tests.unit.service.sessions.store import policy
from tests.unit.wire.s3.extensions.imports.destination import Destination
from tests.unit.wire.s3.extensions.requests import (
    apply_lifecycle,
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


def _transfer(caller, action="move", source="a/1", target="/data/new"):
    headers = {"x-amz-copy-source": path_of(source)}
    return caller.request("POST", f"{target}?x-rucket-{action}", **headers).code


def _create_encrypted_bucket(store):
    enable_encryption(store)
    send(store, "PUT", "/safe")
    document = write_server_side_encryption_configuration("AES256", is_bucket_key_enabled=False)
    send(store, "PUT", "/safe?encryption", document)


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


@pytest.mark.thorough
def test_a_huge_object_is_moved_without_copying_data(store):
    set_versioning(store)
    upload_huge_object(store, "a/1")
    before = stored_content(store, "a/1")

    assert _transfer(store.root) == "ok"
    assert stored_content(store, "new") == before


def test_the_default_encryption_of_another_bucket_applies(store):
    upload_in_parts(store, {})
    _create_encrypted_bucket(store)

    assert _transfer(store.root, target="/safe/new") == "ok"

    moved = send(store, "GET", "/safe/new")
    assert (moved.body, moved.headers["x-amz-server-side-encryption"]) == (b"data" * 5000, "AES256")
    assert list(contents(store)) == ["b/1"]


@pytest.mark.parametrize(
    ("operator", "code"), [("StringEquals", "ok"), ("StringNotEquals", "AccessDenied")]
)
def test_policies_see_the_encryption_that_the_new_object_gets(store, operator, code):
    _create_encrypted_bucket(store)
    condition = {operator: {"s3:x-amz-server-side-encryption": "AES256"}}
    write = {"Action": "s3:PutObject", "Resource": "*", "Condition": condition}
    user = store.user("app", policy({"Action": "s3:GetObject", "Resource": "*"}, write))

    assert _transfer(user, "clone", target="/safe/new") == code


def test_an_old_object_gets_the_whole_expiration_period_of_its_new_folder(any_store):
    store = any_store
    set_lifecycle_rule(store, "trash/", "<Expiration><Days>30</Days></Expiration>")
    store.advance(60 * DAY_MS)

    assert _transfer(store.root, target="/data/trash/1") == "ok"

    for days, code in ((29, "ok"), (3, "NoSuchKey")):
        store.advance(days * DAY_MS)
        apply_lifecycle(store)
        assert store.root.get("trash/1") == code


def test_a_move_that_cannot_delete_its_source_reports_the_copy(store):
    send(store, "PUT", "/other")
    store.runner.run(Destination(store.gateway).control("begin"))

    result = store.root.request(
        "POST", "/other/1?x-rucket-move", **{"x-amz-copy-source": "data/a/1"}
    )

    assert result.code == "InvalidBucketState"
    assert "was copied" in result["Message"]


def test_the_source_is_resolved_in_a_bucket_that_strips_leading_slashes(store):
    path = "/_admin/v1/buckets/data/compatibility"
    store.root.request("PATCH", path, b'{"strip_leading_slashes": true}')

    assert _transfer(store.root, "clone", "/a/1", "/data//copy") == "ok"
    assert _transfer(store.root, "move", "/a/1") == "ok"
    assert list(contents(store)) == ["b/1", "copy", "new"]
