"""Buckets that accept and ignore ACLs, and the conversion of existing buckets."""

import json
from dataclasses import replace

import pytest

from rucket.config.bucket_documents import json_bytes
from rucket.service.context import ApiBehavior
from rucket.service.declarations.acl_warnings import warn_about_enabled_acls
from rucket.service.declarations.anonymous import anonymous_policy
from rucket.service.declarations.applying import apply_declarations
from rucket.service.declarations.plan import Declarations, DeclaredBucket
from tests.unit.fakes import BOB, ROOT
from tests.unit.in_process_client import Client
from tests.unit.service.sessions.store import policy

_PUBLIC = {"x-amz-acl": "public-read-write"}
_CONVERT = "/_admin/v1/buckets/data/ignore-acls"


def _send(caller, method, target, headers, body=b""):
    user = replace(ROOT, access_key_id=caller.key, secret_access_key=caller.secret)
    client = Client(caller.store.application, user if caller.key else None)
    return caller.store.runner.run(client.request(method, target, body, headers))


def _body(store, target):
    return store.root.request("GET", target).answer.body


def _summary(store, bucket="data"):
    summary = json.loads(_body(store, f"/_admin/v1/account/buckets/{bucket}"))
    return summary["acls"], summary["public"], summary["public_acls_apply"]


def _declared(name, access):
    documents = {"policy": json_bytes(anonymous_policy(name, access))}
    return DeclaredBucket(name, documents=documents, is_public=True)


@pytest.mark.parametrize(
    "acl",
    [
        _PUBLIC,
        {"x-amz-acl": "authenticated-read"},
        {"x-amz-acl": "unknown"},
        {"x-amz-grant-full-control": f"id={BOB.canonical_id}"},
        {"x-amz-grant-read": "id=unknown"},
    ],
)
def test_acl_headers_need_no_permission_and_grant_nothing(store, acl):
    store.restart(api=ApiBehavior(ignore_acls=True))
    actions = ["s3:CreateBucket", "s3:PutObject", "s3:GetObject"]
    app = store.user("app", policy({"Action": actions, "Resource": "*"}))

    assert _send(app, "PUT", "/new", acl | {"x-amz-object-ownership": "ObjectWriter"}).status == 200
    assert _send(app, "PUT", "/new/put", acl).status == 200
    assert _send(app, "PUT", "/new/copy", acl | {"x-amz-copy-source": "data/a/1"}).status == 200
    assert _send(app, "POST", "/new/parts?uploads", acl).status == 200
    assert _send(app, "PUT", "/data/put", acl).status == 403
    for target in ("/new?acl", "/new/put?acl"):
        assert _send(store.root, "PUT", target, _PUBLIC).status == 200

    for mode in ("ignored", "enabled"):
        assert _summary(store, "new")[0] == mode
        for stranger in (store.nobody, store.bob):
            for target in ("/new", "/new/put", "/new/copy"):
                assert stranger.request("GET", target).code == "AccessDenied"
        store.root.request("DELETE", "/new?ownershipControls")


def test_a_conversion_revokes_grants_and_gives_the_owner_existing_uploads(store):
    assert _summary(store) == ("enabled", False, True)
    for target in ("/data?acl", "/data/a/1?acl"):
        _send(store.root, "PUT", target, _PUBLIC)
    assert (store.nobody.get(), store.nobody.put("drop")) == ("ok", "ok")
    assert store.root.get("drop") == "AccessDenied"
    assert _summary(store) == ("enabled", True, True)

    assert store.alice.request("POST", _CONVERT).answer.status == 403
    assert store.root.request("POST", _CONVERT).code == "ok"

    assert store.nobody.get() == store.nobody.put() == "AccessDenied"
    assert store.root.get("drop") == "ok"
    assert _summary(store) == ("ignored", False, False)
    for target in ("/data", "/data/a/1", "/data/drop"):
        assert _body(store, f"{target}?acl") == _body(store, "/data/b/1?acl")


def test_the_policy_status_includes_a_public_bucket_acl(store):
    grant = {"Principal": {"AWS": store.account}, "Action": "s3:*", "Resource": "arn:aws:s3:::data"}
    store.root.request("PUT", "/data?policy", policy(grant).encode())
    assert store.root.request("GET", "/data?policyStatus")["IsPublic"] == "false"
    _send(store.root, "PUT", "/data?acl", _PUBLIC)
    assert store.root.request("GET", "/data?policyStatus")["IsPublic"] == "true"


def test_the_mode_survives_rewriting_the_ownership_controls_and_a_transfer(store):
    store.root.request("POST", _CONVERT)
    controls = _body(store, "/data?ownershipControls")
    assert store.root.request("PUT", "/data?ownershipControls", controls).code == "ok"
    moved = store.root.request("PUT", "/_admin/v1/buckets/data/owner", b'{"user": "bob"}')
    assert json.loads(moved.answer.body)["acls"] == "ignored"


def test_only_the_owner_reads_anonymous_uploads_to_a_declared_bucket(store):
    declarations = Declarations((_declared("inbox", "upload"), _declared("site", "download")))
    store.runner.run(apply_declarations(store.gateway, declarations))
    assert _send(store.nobody, "PUT", "/inbox/a", _PUBLIC).status == 200
    assert store.root.request("GET", "/inbox/a").code == "ok"
    assert store.nobody.request("GET", "/inbox/a").code == "AccessDenied"
    assert _summary(store, "site")[0] == "enabled"


@pytest.mark.parametrize("is_declared", [False, True])
def test_a_warning_names_an_existing_bucket_until_it_is_converted(store, caplog, is_declared):
    store.restart(api=ApiBehavior(ignore_acls=not is_declared))
    store.root.request("PUT", "/other")
    declarations = Declarations((_declared("data", "upload"),) if is_declared else ())
    store.runner.run(apply_declarations(store.gateway, declarations))
    for _ in range(2):
        store.runner.run(warn_about_enabled_acls(store.gateway, declarations))
        assert caplog.text.count("`rucket admin bucket ignore-acls data`") == 1
        store.root.request("POST", _CONVERT)


def test_mc_reports_and_closes_a_bucket_with_a_public_acl(store):
    mc = {"user-agent": "MinIO (linux; amd64) minio-go/v7.0.90 mc/RELEASE.2025-08-13T08-35-41Z"}
    clerk = store.user("clerk", policy({"Action": "s3:*BucketPolicy", "Resource": "*"}))
    for target in ("/data?acl", "/data/a/1?acl"):
        _send(store.root, "PUT", target, _PUBLIC)

    assert store.root.request("GET", "/data?policy").code == "NoSuchBucketPolicy"
    assert json.loads(_send(clerk, "GET", "/data?policy", mc).body)["Statement"] == []
    assert store.root.request("DELETE", "/data?policy").code == "ok"
    assert b"still public" in _send(clerk, "DELETE", "/data?policy", mc).body
    assert store.nobody.get() == "ok"

    assert _send(store.root, "DELETE", "/data?policy", mc).status == 204

    assert store.nobody.get() == store.nobody.put() == "AccessDenied"
    assert _send(clerk, "GET", "/data?policy", mc).status == 404


@pytest.mark.parametrize("state", ["current", "noncurrent", "unexamined"])
def test_mc_does_not_call_a_bucket_with_a_public_object_private(store, state, monkeypatch):
    mc = {"user-agent": "MinIO (linux; amd64) minio-go/v7.0.90 mc/RELEASE.2025-08-13T08-35-41Z"}
    assert _send(store.root, "GET", "/data?policy", mc).status == 404
    _send(store.root, "PUT", "/data/b/1?acl", _PUBLIC)
    if state == "noncurrent":
        enable = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        store.root.request("PUT", "/data?versioning", enable)
        store.root.put("b/1")
    elif state == "unexamined":
        monkeypatch.setattr("rucket.wire.s3.objects.mc_anonymous._VERSIONS_EXAMINED_MAX", 1)

    assert _send(store.root, "GET", "/data?policy", mc).status == 200
    assert store.nobody.get("b/1?versionId=null") == "ok"

    assert _send(store.root, "DELETE", "/data?policy", mc).status == 204
    assert store.nobody.get("b/1?versionId=null") == "AccessDenied"
    assert _send(store.root, "GET", "/data?policy", mc).status == 404
