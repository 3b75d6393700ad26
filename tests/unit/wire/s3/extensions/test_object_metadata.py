from __future__ import annotations

import base64
import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.s3.new_objects import CUSTOMER_KEYS_BLOCKED
from rucket.wire.app import make_app
from tests.unit.service.encryption.keys import ring
from tests.unit.service.sessions.store import policy
from tests.unit.wire.s3.extensions.requests import (
    call,
    enable_object_lock,
    put,
    send,
    set_versioning,
    upload_in_parts,
    write_before_next_commit,
)

if TYPE_CHECKING:
    from tests.unit.service.sessions.store import Caller, Store

_METADATA = "/data/a/1?x-rucket-metadata"
_ATTRIBUTES = {
    "x-amz-tagging": "team=red",
    "x-amz-acl": "public-read",
    "x-amz-storage-class": "STANDARD_IA",
    "x-amz-server-side-encryption": "AES256",
    "x-amz-object-lock-mode": "GOVERNANCE",
    "x-amz-object-lock-retain-until-date": "2099-01-01T00:00:00Z",
    "x-amz-object-lock-legal-hold": "ON",
    "cache-control": "no-cache",
}


def _edit(caller: Caller, **changes: Any) -> Any:
    return call(caller, "PUT", _METADATA, {**call(caller.store.root, "GET", _METADATA), **changes})


def _revert(caller: Caller, version_id: str, **query: str) -> Any:
    return call(caller, "POST", "/data/a/1?x-rucket-revert", versionId=version_id, **query)


def _attributes(store: Store) -> object:
    headers = send(store, "HEAD", "/data/a/1", headers={"x-amz-checksum-mode": "ENABLED"}).headers
    changing = ("x-amz-meta-", "x-amz-version-id", "x-amz-request-id", "last-modified", "date")
    kept = {name: value for name, value in headers.items() if not name.startswith(changing)}
    return kept, [send(store, "GET", f"/data/a/1{part}").body for part in ("", "?acl", "?tagging")]


def test_an_edit_and_a_revert_keep_every_other_attribute(store: Store) -> None:
    store.application = make_app(replace(store.gateway, encryption=ObjectEncryption(ring(1))))
    enable_object_lock(store)
    original = upload_in_parts(store, _ATTRIBUTES)
    before = _attributes(store)

    assert _edit(store.root, user_metadata={"Title": "café"})["version_id"] != original
    assert call(store.root, "GET", _METADATA)["user_metadata"] == {"title": "café"}
    assert _attributes(store) == before

    send(store, "DELETE", "/data/a/1")
    assert _revert(store.root, original)["version_id"] != original
    assert call(store.root, "GET", _METADATA)["user_metadata"] == {}
    assert _attributes(store) == before


def test_an_edit_in_an_unversioned_bucket_keeps_the_data(store: Store) -> None:
    upload_in_parts(store, {})
    headers = {"content-type": "text/plain", "content-disposition": 'inline; filename="é"'}

    assert _edit(store.root, content_headers=headers) == {"version_id": None}

    assert call(store.root, "GET", _METADATA)["content_headers"] == headers
    assert send(store, "GET", "/data/a/1").body == b"data" * 5000


@pytest.mark.parametrize("is_racing", [False, True])
def test_an_edit_does_not_overwrite_a_write_with_the_same_etag(
    store: Store, *, is_racing: bool
) -> None:
    read = call(store.root, "GET", _METADATA)
    if is_racing:
        write_before_next_commit(store, "a/1", {"x-amz-meta-by": "other"})
    else:
        put(store, "a/1", b"x", {"x-amz-meta-by": "other"})

    assert call(store.root, "PUT", _METADATA, read) == "PreconditionFailed"
    assert call(store.root, "GET", _METADATA)["user_metadata"] == {"by": "other"}


def test_a_revert_does_not_hide_a_version_that_the_client_has_not_seen(store: Store) -> None:
    set_versioning(store)
    seen, unseen = put(store, "a/1", b"seen"), put(store, "a/1", b"unseen")
    assert _revert(store.root, "null", if_latest=seen) == "PreconditionFailed"
    _revert(store.root, "null", if_latest=unseen)
    assert send(store, "GET", "/data/a/1").body == b"x"


def test_a_revert_does_not_replace_the_null_version_of_a_suspended_bucket(store: Store) -> None:
    set_versioning(store)
    old = put(store, "a/1", b"old")
    set_versioning(store, "Suspended")
    put(store, "a/1", b"only copy")
    assert _revert(store.root, old) == "InvalidBucketState"


@pytest.mark.parametrize(
    "denied", ["GetObjectVersion", "PutObject", "PutObjectAcl", "PutObjectTagging"]
)
def test_a_revert_needs_the_permissions_of_the_equivalent_copy(store: Store, denied: str) -> None:
    set_versioning(store)
    old = put(store, "a/1", b"old", {"x-amz-acl": "public-read", "x-amz-tagging": "a=b"})
    put(store, "a/1", b"private")
    everything = {"Action": "s3:*", "Resource": "*"}
    denial = {"Effect": "Deny", "Action": f"s3:{denied}", "Resource": "*"}

    assert _revert(store.user("ann", policy(everything, denial)), old) == "AccessDenied"
    assert _revert(store.user("ben", policy(everything)), old)["version_id"]


def test_a_rewrite_cannot_publish_an_object_while_public_acls_are_blocked(store: Store) -> None:
    set_versioning(store)
    public = put(store, "a/1", b"public", {"x-amz-acl": "public-read"})
    block = "<BlockPublicAcls>true</BlockPublicAcls>"
    document = f"<PublicAccessBlockConfiguration>{block}</PublicAccessBlockConfiguration>"
    send(store, "PUT", "/data?publicAccessBlock", document.encode())

    assert _edit(store.root) == "AccessDenied"
    put(store, "a/1", b"private")
    assert _revert(store.root, public) == "AccessDenied"
    assert store.nobody.get() == "AccessDenied"
    assert _edit(store.root)["version_id"]


def test_a_revert_cannot_write_an_object_with_a_blocked_encryption_type(store: Store) -> None:
    store.restart(customer_keys_without_tls=True)
    set_versioning(store)
    key, prefix = bytes(32), "x-amz-server-side-encryption-customer"
    digest = hashlib.md5(key, usedforsecurity=False).digest()
    headers = {
        f"{prefix}-algorithm": "AES256",
        f"{prefix}-key": base64.b64encode(key).decode(),
        f"{prefix}-key-md5": base64.b64encode(digest).decode(),
    }
    encrypted = put(store, "a/1", b"secret", headers)
    assert _revert(store.root, encrypted)["version_id"]

    send(store, "PUT", "/data?encryption", CUSTOMER_KEYS_BLOCKED)

    assert _revert(store.root, encrypted) == "AccessDenied"
    assert _revert(store.root, "null")["version_id"]


def test_a_condition_on_the_website_redirect_applies_to_the_new_version(store: Store) -> None:
    name = "x-amz-website-redirect-location"
    condition = {"Null": {f"s3:{name}": "false"}}
    denial = {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*", "Condition": condition}
    user = store.user("ann", policy({"Action": "s3:*", "Resource": "*"}, denial))
    set_versioning(store)

    assert _edit(user, content_headers={name: "https://example.org/"}) == "AccessDenied"
    redirecting = put(store, "a/1", b"", {name: "/elsewhere"})
    assert _edit(user, content_headers={})["version_id"]
    assert _revert(user, redirecting) == "AccessDenied"


def test_other_accounts_can_neither_read_nor_edit_metadata(store: Store) -> None:
    for caller in (store.bob, store.nobody):
        assert call(caller, "GET", _METADATA) == _edit(caller) == "AccessDenied"


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"content_headers": {"set-cookie": "a"}}, "InvalidArgument"),
        ({"content_headers": {"content-type": "a\r\nb: c"}}, "InvalidArgument"),
        ({"user_metadata": {"a b": "c"}}, "InvalidArgument"),
        ({"user_metadata": {"a": "1", "A": "2"}}, "InvalidArgument"),
        ({"user_metadata": {"a": "x" * 2048}}, "MetadataTooLarge"),
        ({"tags": {}}, "InvalidArgument"),
    ],
)
def test_invalid_metadata_is_refused(store: Store, changes: dict[str, Any], code: str) -> None:
    assert _edit(store.root, **changes) == code
