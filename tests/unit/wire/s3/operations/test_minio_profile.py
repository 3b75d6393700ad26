"""The behaviors of the MinIO profile, and their absence from existing buckets."""

import json

import pytest

from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.observe.metrics.job_metrics import LifecycleMetrics
from rucket.service.context import ApiBehavior
from rucket.service.declarations.applying import apply_declarations
from rucket.service.declarations.plan import Declarations, DeclaredBucket
from rucket.service.s3 import objects
from rucket.service.sessions.key_rotation import SessionKeys
from rucket.state.rows import applied_position, find_bucket
from tests.unit.service.sessions.store import HOUR_MS, policy, reading
from tests.unit.wire.audited_world import World

_BOTH = ApiBehavior(strip_leading_slashes=True, expire_uploads=True)
_PATH = "/_admin/v1/buckets/data/compatibility"
_DAY_S = 86_400


def _convert(store, **change):
    assert store.root.request("PATCH", _PATH, json.dumps(change).encode()).code == "ok"


def _delete(caller, key):
    body = f"<Delete><Object><Key>{key}</Key></Object></Delete>".encode()
    return caller.request("POST", "/data?delete", body)


def _uploads_after(store, hours, bucket="data"):
    store.advance(hours * HOUR_MS)
    store.runner.run(LifecyclePass(store.gateway, LifecycleMetrics()).run())
    return store.root.request("GET", f"/{bucket}?uploads").texts("Key")


def test_only_new_buckets_get_the_behaviors_and_they_keep_them(store):
    store.restart(api=_BOTH)
    store.root.request("PUT", "/new")
    store.root.request("PUT", "/data")
    declared = Declarations((DeclaredBucket("declared"), DeclaredBucket("data")))
    store.runner.run(apply_declarations(store.gateway, declared))
    for settings in ({"api": _BOTH}, {}):
        store.restart(**settings)
        for bucket, key, uploads in (("new", "x", ()), ("declared", "x", ()), ("data", "/x", "u")):
            store.root.request("PUT", f"/{bucket}//x", b"x")
            store.root.request("POST", f"/{bucket}/u?uploads")
            assert store.root.request("GET", f"/{bucket}")["Key"] == key
            assert set(_uploads_after(store, 25, bucket)) == set(uploads)


@pytest.mark.parametrize("spelling", ["/{}/1", "//{}//1", "%2F{}/1"])
@pytest.mark.parametrize(("folder", "expected"), [("a", "ok"), ("b", "AccessDenied")])
def test_policies_apply_to_the_stored_key(store, spelling, folder, expected):
    _convert(store, strip_leading_slashes=True)
    denial = {"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::data/b/*"}
    app = store.user("app", policy({"Action": "s3:*", "Resource": "*"}, denial))
    key = spelling.format(folder)
    results = [
        app.get(key),
        app.request("PUT", "/data/c", **{"x-amz-copy-source": f"/data/{key}"}).code,
        app.request("PUT", "/data/d?renameObject", **{"x-amz-rename-source": f"data/{key}"}).code,
        app.request("POST", f"/data/{key}?uploads").code,
        app.request("DELETE", f"/data/{key}").code,
        app.put(key),
        *(_delete(app, key.replace("%2F", "/")).texts("Code") or ["ok"]),
    ]
    assert set(results) == {expected}
    remaining = ["b/1", "c", "d"] if expected == "ok" else ["a/1", "b/1"]
    assert store.root.request("GET", "/data").texts("Key") == remaining


def test_conditions_see_the_stored_key_of_a_copy_source(store):
    _convert(store, strip_leading_slashes=True)
    condition = {"StringNotLike": {"s3:x-amz-copy-source": "data/b/*"}}
    app = store.user("app", policy({"Action": "s3:*", "Resource": "*", "Condition": condition}))
    for source, expected in (("data//a/1", "ok"), ("data//b/1", "AccessDenied")):
        assert app.request("PUT", "/data/c", **{"x-amz-copy-source": source}).code == expected


def test_keys_and_uploads_that_were_stored_with_a_slash_stay_reachable(store):
    store.root.request("PUT", "/data//a/1", b"literal")
    upload_id = store.root.request("POST", "/data//u?uploads")["UploadId"]
    _convert(store, strip_leading_slashes=True)
    assert store.root.request("GET", "/data//a/1").answer.body == b"literal"
    assert store.root.put(f"/u?partNumber=1&uploadId={upload_id}") == "ok"
    _delete(store.root, "/a/1")
    assert store.root.request("GET", "/data").texts("Key") == ["a/1", "b/1"]


async def test_the_audit_log_names_the_stored_keys():
    world = World()
    await world.root.request("PUT", "/data")
    await world.root.request("PATCH", _PATH, b'{"strip_leading_slashes": true}')
    await world.root.request("PUT", "/data//b", b"", {"x-amz-copy-source": "/data//a"})
    request = (await world.requests())[-1]["request"]
    assert (request["key"], request["copy_source"]) == ("b", "/data/a")


def test_an_upload_expires_only_if_it_is_idle_and_has_no_rule(store):
    _convert(store, expire_uploads=True)
    rule = (
        b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Prefix>ruled</Prefix>"
        b"<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation>"
        b"</AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>"
    )
    assert store.root.request("PUT", "/data?lifecycle", rule).code == "ok"
    for key in ("ruled", "idle", "busy"):
        upload_id = store.root.request("POST", f"/data/{key}?uploads")["UploadId"]
    assert _uploads_after(store, 23) == ["busy", "idle", "ruled"]
    store.root.put(f"busy?partNumber=1&uploadId={upload_id}")
    assert _uploads_after(store, 2) == ["busy", "ruled"]
    store.restart(idle_upload_s=0)
    assert _uploads_after(store, 200) == ["busy"]
    store.restart()
    assert _uploads_after(store, 0) == []


def test_a_restricted_user_pages_through_the_accessible_buckets(store):
    for name in ("hidden", "logs", "private"):
        store.root.request("PUT", f"/{name}")
    public = policy({"Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::hidden"})
    assert store.root.request("PUT", "/hidden?policy", public.encode()).code == "ok"
    below = {"StringLike": {"s3:prefix": "pri*"}}
    document = policy(
        {"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::data"},
        {"Action": "s3:GetBucketLocation", "Resource": "arn:aws:s3:::logs"},
        {"Action": "s3:ListBucket", "Resource": "arn:aws:s3:::private", "Condition": below},
    )
    app = store.user("app", document)
    assert app.request("GET", "/").code == "AccessDenied"
    store.restart(api=ApiBehavior(filter_bucket_list=True))
    first = app.request("GET", "/?max-buckets=1")
    second = app.request("GET", f"/?continuation-token={first['ContinuationToken']}")
    assert (first.texts("Name"), second.texts("Name")) == (["data"], ["logs"])
    assert app.request("GET", "/?prefix=pri").texts("Name") == []
    for caller in (store.nobody, store.user("none"), app.session(Policy=reading(""))):
        assert caller.request("GET", "/").code == "AccessDenied"


@pytest.mark.parametrize("arn", ["arn:aws:iam::123456789012:role/dummy", "arn:aws:s3:::data/*"])
def test_a_placeholder_role_gives_only_the_callers_permissions(store, arn):
    app = store.user("app", reading("a/"))
    assert app.assume(arn) != "ok"
    store.restart(api=ApiBehavior(placeholder_roles=True))
    session = app.session(RoleArn=arn)
    assert (session.get("a/1"), session.get("b/1")) == ("ok", "AccessDenied")


def test_a_missing_role_in_a_local_account_is_not_a_placeholder(store):
    store.restart(api=ApiBehavior(placeholder_roles=True))
    for caller in (store.user("app"), store.alice):
        assert caller.assume(f"arn:aws:iam::{store.account}:role/deleted") == "AccessDenied"
        assert caller.assume(f"arn:aws:iam:{store.account}:role/typo") == "ValidationError"


@pytest.mark.parametrize("account", ["", "12345678901", "123456789012"])
def test_a_local_role_with_a_wrong_account_is_not_a_placeholder(store, account):
    store.restart(api=ApiBehavior(placeholder_roles=True))
    store.role("narrow", reading("a/"))
    app = store.user("app", reading(""))
    assert app.assume(f"arn:aws:iam::{account}:role/narrow") == "AccessDenied"


@pytest.mark.parametrize(
    "arn",
    [
        *(f"arn:aws:iam::{each}:role/narrow" for each in ("$ACCOUNT", "None", "${account}")),
        *("narrow", "role/Narrow ", "arn:aws:iam:::role:narrow", "arn%3Aaws%3Arole%2Fnarrow"),
        "arn:minio:iam:::role/narrow",
    ],
)
def test_a_malformed_arn_that_names_a_local_role_is_not_a_placeholder(store, arn):
    store.restart(api=ApiBehavior(placeholder_roles=True))
    store.role("narrow", reading("a/"))
    assert store.user("app", reading("")).assume(arn) == "ValidationError"


def test_a_web_identity_cannot_skip_a_role_through_a_malformed_arn(store):
    store.restart({"policies_claim": "policy"}, api=ApiBehavior(placeholder_roles=True))
    store.role("narrow", reading("a/"))
    token = store.id_token(policy="readwrite")
    assert store.exchange(token, RoleArn="arn:aws:iam::$ACCOUNT:role/other") == "ok"
    assert store.exchange(token, RoleArn="arn:aws:iam::$ACCOUNT:role/narrow") == "ValidationError"
    session_arn = "arn:aws:sts::$ACCOUNT:assumed-role/narrow/session"
    assert store.exchange(token, RoleArn=session_arn) == "ValidationError"


def _rule(effect, resource, element="Resource", **more):
    return {"Effect": effect, "Action": "s3:*", element: f"arn:aws:s3:::{resource}", **more}


@pytest.mark.thorough
@pytest.mark.parametrize("place", ["bucket", "identity"])
@pytest.mark.parametrize("pattern", ["/private/*", "private/*", "//private//*", "/priv*/*"])
@pytest.mark.parametrize("is_deny", [True, False])
def test_a_restriction_applies_to_both_spellings_of_a_key(store, place, pattern, is_deny):
    old = "//private//old" if pattern.startswith("//") else "/private/old"
    store.root.request("PUT", f"/data/{old}", b"x")
    rules = [_rule("Allow", f"data/{pattern}", "NotResource")]
    if is_deny:
        rules = [_rule("Allow", "data/*"), _rule("Deny", f"data/{pattern}")]
    if place == "identity":
        reader = store.user("app", json.dumps({"Statement": rules}))
    else:
        document = json.dumps({"Statement": [each | {"Principal": "*"} for each in rules]})
        reader = store.nobody
    _convert(store, strip_leading_slashes=True)
    for key in ("/private/new", "/public/new"):
        assert store.root.request("PUT", f"/data/{key}", b"x").code == "ok"
    if place == "bucket":
        assert store.root.request("PUT", "/data?policy", document.encode()).code == "ok"

    assert {reader.get(key) for key in (old, "/private/new", "private/new")} == {"AccessDenied"}
    assert {reader.get(key) for key in ("/public/new", "public/new")} == {"ok"}


@pytest.mark.parametrize("strips", [True, False])
def test_a_denied_listing_prefix_has_two_spellings_only_if_slashes_are_stripped(store, strips):
    denial = _rule("Deny", "data", Condition={"StringLike": {"s3:prefix": "/private/*"}})
    app = store.user("app", json.dumps({"Statement": [_rule("Allow", "data"), denial]}))
    _convert(store, strip_leading_slashes=strips, expire_uploads=True)
    assert app.request("GET", "/data?prefix=private/").code == ("AccessDenied" if strips else "ok")
    assert app.request("GET", "/data?prefix=public/").code == "ok"


def test_a_deny_of_subfolders_does_not_match_a_key_through_its_other_spelling(store):
    rules = [_rule("Allow", "data/*"), _rule("Deny", "data/*/*")]
    app = store.user("app", json.dumps({"Statement": rules}))
    _convert(store, strip_leading_slashes=True)
    assert app.request("PUT", "/data//top", b"x").code == "ok"


@pytest.mark.parametrize(("is_lenient", "expected"), [(True, "ok"), (False, "NoSuchUpload")])
def test_aborting_an_upload_that_has_ended_succeeds_only_as_in_minio(store, is_lenient, expected):
    store.restart(api=ApiBehavior(idempotent_aborts=is_lenient))
    upload_id = store.root.request("POST", "/data/a?uploads")["UploadId"]
    assert store.root.request("DELETE", f"/data/a?uploadId={upload_id}").code == "ok"
    for each in (upload_id, "an-ID-from-MinIO"):
        assert store.root.request("DELETE", f"/data/a?uploadId={each}").code == expected
    assert store.nobody.request("DELETE", f"/data/a?uploadId={upload_id}").code == "AccessDenied"


def test_a_long_session_outlives_key_rotations_and_then_expires(store):
    app = store.user("app", reading(""))
    assert app.call("AssumeRole", DurationSeconds=_DAY_S).code == "ValidationError"
    store.restart(api=ApiBehavior(max_session_s=100 * _DAY_S))
    session = app.session(DurationSeconds=100 * _DAY_S)
    for expected in ("ok", "ok", "ok", "ExpiredToken"):
        store.advance(31 * 24 * HOUR_MS)
        store.runner.run(SessionKeys(store.gateway).maintain())
        assert session.get() == expected


@pytest.mark.parametrize("status", [200, 204])
def test_the_status_of_bucket_tagging_follows_the_setting(store, status):
    store.restart(api=ApiBehavior(minio_tagging_status=status == 200))
    body = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
    assert store.root.request("PUT", "/data?tagging", body).answer.status == status


@pytest.mark.parametrize(("is_required", "code"), [(True, "InvalidRequest"), (False, "ok")])
def test_a_locked_upload_needs_a_checksum_only_if_the_setting_requires_it(store, is_required, code):
    store.restart(api=ApiBehavior(require_lock_checksums=is_required))
    store.root.request("PUT", "/vault", **{"x-amz-bucket-object-lock-enabled": "true"})
    lock = {"x-amz-object-lock-legal-hold": "ON"}
    upload_id = store.root.request("POST", "/vault/a?uploads", **lock)["UploadId"]
    part = store.root.request("PUT", f"/vault/a?partNumber=1&uploadId={upload_id}", b"x")
    assert store.root.request("PUT", "/vault/a", b"x", **lock).code == part.code == code


@pytest.mark.parametrize(
    ("denied", "prefix", "expected"),
    [
        ("/private/", "priv", "AccessDenied"),
        ("private/", "/priv", "AccessDenied"),
        ("/private/", "public", "ok"),
    ],
)
def test_a_replication_rule_cannot_copy_the_other_spelling_of_a_denied_key(
    store, denied, prefix, expected
):
    versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    store.root.request("PUT", "/copy")
    for bucket in ("data", "copy"):
        store.root.request("PUT", f"/{bucket}?versioning", versioning)
    _convert(store, strip_leading_slashes=True)
    everything = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    rules = [everything, _rule("Deny", f"data/{denied}*")]
    app = store.user("app", json.dumps({"Statement": rules}))
    document = (
        f"<ReplicationConfiguration><Role></Role><Rule><Status>Enabled</Status><Prefix>{prefix}"
        "</Prefix><Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination></Rule>"
        "</ReplicationConfiguration>"
    )
    assert app.request("PUT", "/data?replication", document.encode()).code == expected


@pytest.mark.parametrize("is_deny", [True, False])
@pytest.mark.parametrize("pattern", ["*/private/*", "?private/*"])
def test_a_wildcard_in_a_restriction_matches_a_stripped_slash(store, pattern, is_deny):
    rules = [_rule("Allow", f"data/{pattern}", "NotResource")]
    if is_deny:
        rules = [_rule("Allow", "data/*"), _rule("Deny", f"data/{pattern}")]
    app = store.user("app", json.dumps({"Statement": rules}))
    _convert(store, strip_leading_slashes=True)

    assert {app.put("/private/a"), app.put("private/a")} == {"AccessDenied"}
    assert app.put("/public/a") == "ok"


def test_a_wildcard_in_a_denied_listing_prefix_matches_a_stripped_slash(store):
    condition = {"StringLike": {"s3:prefix": ["*/private/*", "*/*/*"]}}
    rules = [_rule("Allow", "data"), _rule("Deny", "data", Condition=condition)]
    app = store.user("app", json.dumps({"Statement": rules}))
    _convert(store, strip_leading_slashes=True)

    assert app.request("GET", "/data?prefix=private/").code == "AccessDenied"
    assert app.request("GET", "/data?prefix=public/").code == "ok"


@pytest.mark.parametrize("operation", ["delete", "batch", "rename"])
def test_repeating_the_removal_of_a_key_with_a_slash_spares_the_key_without_it(store, operation):
    store.root.request("PUT", "/data//a/1", b"literal")
    _convert(store, strip_leading_slashes=True)

    for _ in range(2):
        if operation == "batch":
            _delete(store.root, "/a/1")
        elif operation == "delete":
            store.root.request("DELETE", "/data//a/1")
        else:
            store.root.request(
                "PUT", "/data/c?renameObject", **{"x-amz-rename-source": "data//a/1"}
            )
        store.restart()

        assert [store.root.get("a/1"), store.root.get("/a/1")] == ["ok", "NoSuchKey"]


@pytest.mark.parametrize("remover", ["lifecycle", "replication", "emptying"])
def test_deleting_a_key_with_a_slash_that_the_server_has_removed_spares_the_other(store, remover):
    store.root.request("PUT", "/data//a/1", b"literal")
    _convert(store, strip_leading_slashes=True)
    bucket = store.gateway.index.read(lambda rows: find_bucket(rows, "data"))
    deletion = objects.Deletion("/a/1")
    if remover == "lifecycle":
        rule = (
            "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><ObjectSizeGreaterThan>"
            "2</ObjectSizeGreaterThan></Filter><Expiration><Days>1</Days></Expiration></Rule>"
            "</LifecycleConfiguration>"
        )
        assert store.root.request("PUT", "/data?lifecycle", rule.encode()).code == "ok"
        _uploads_after(store, 72)
    elif remover == "replication":
        store.runner.run(objects.delete_object(store.gateway, bucket, deletion))
    else:
        store.runner.run(objects.delete_objects(store.gateway, bucket, [deletion]))
    assert store.root.request("GET", "/data").texts("Key") == ["a/1", "b/1"]

    store.root.request("DELETE", "/data//a/1")

    assert store.root.get("a/1") == "ok"


def test_a_denied_deletion_of_a_key_with_a_slash_writes_nothing(store):
    store.root.request("PUT", "/data//a/1", b"literal")
    _convert(store, strip_leading_slashes=True)
    position = store.gateway.index.read(applied_position)

    assert store.nobody.request("DELETE", "/data//a/1").code == "AccessDenied"

    assert store.gateway.index.read(applied_position) == position
