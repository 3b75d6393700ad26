"""With the MinIO profile, the S3 API reads bucket documents as the import does."""

import json

import pytest

from rucket.service.context import ApiBehavior
from rucket.service.minio.bucket_policy_translation import translate_bucket_policy

_BUCKET, _OBJECTS = "arn:aws:s3:::data", "arn:aws:s3:::data/*"
_READ = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": _OBJECTS}
_NOT_B = _READ | {"Effect": "Deny", "Resource": f"{_BUCKET}/b/*"}
_WITHOUT_TLS = {"Condition": {"Bool": {"aws:SecureTransport": "false"}}}
_DENIED = "AccessDenied"


@pytest.fixture
def profiled(store):
    store.restart(api=ApiBehavior(minio_documents=True))
    return store


def _policy(*statements, **more):
    return json.dumps({"Version": "2012-10-17", "Statement": statements} | more).encode()


def _put(store, document, kind="policy"):
    return store.root.request("PUT", f"/data?{kind}", document).code


def _shown(store, kind="policy"):
    return store.root.request("GET", f"/data?{kind}").answer.body


def _reads(caller):
    return [caller.get(key) == "ok" for key in ("a/1", "b/1")]


@pytest.mark.parametrize(
    "document",
    [
        _policy(_READ | {"Action": ["s3:GetObject", "s3:HeadBucket", "s3:ListAllMyBuckets"]}),
        _policy(_READ, _READ | {"Action": "s3:ListenBucketNotification", "Resource": _BUCKET}),
        _policy(_READ | {"Sid": "A"}, _READ | {"Sid": "A"}),
        _policy(_READ | {"Principal": {"AWS": ["*", "ann"]}}),
    ],
)
def test_only_the_profile_accepts_minios_dialect_and_returns_the_same_text(store, document):
    assert _put(store, document) == "MalformedPolicy"
    store.restart(api=ApiBehavior(minio_documents=True))

    assert _put(store, document) == "ok"

    assert _shown(store) == document
    assert _reads(store.nobody) == [True, True]
    for query in ("list-type=2", "events=s3:ObjectCreated:*"):
        assert store.nobody.request("GET", f"/data?{query}").code == _DENIED
    store.restart()  # Without the profile, a client must see a policy that it can store again.
    assert _put(store, _shown(store)) == "ok"
    assert _reads(store.nobody) == [True, True]


def test_an_exception_to_public_access_does_not_bind_signed_requests(profiled):
    assert _put(profiled, _policy(_READ, _NOT_B)) == "ok"

    assert _reads(profiled.nobody) == [True, False]
    assert _reads(profiled.root) == [True, True]
    assert _reads(profiled.user("ann")) == [False, False]


@pytest.mark.parametrize(
    "statements",
    [
        [_NOT_B],
        [_READ, _NOT_B | _WITHOUT_TLS],
        [_READ, _NOT_B | {"Condition": {"StringNotEquals": {"aws:PrincipalAccount": "1"}}}],
    ],
)
def test_a_denial_that_guards_signed_requests_still_binds_them(profiled, statements):
    assert _put(profiled, _policy(*statements)) == "ok"

    assert _reads(profiled.root) == [True, False]
    assert not _reads(profiled.nobody)[1]
    assert _shown(profiled) == _policy(*statements)


def test_a_grant_to_a_user_of_rucket_keeps_its_effect_and_its_denials(profiled):
    ann = profiled.user("ann")
    arn = profiled.root.do("GetUser", UserName="ann")["Arn"]
    grant = _READ | {"Principal": {"AWS": arn}, "Action": ["s3:GetObject", "s3:HeadBucket"]}
    document = _policy(grant, _NOT_B, _READ | {"Resource": f"{_BUCKET}/public/*"})

    assert _put(profiled, document) == "ok"

    assert (_reads(ann), _reads(profiled.nobody)) == ([True, False], [False, False])
    assert _shown(profiled) == document


def test_a_policy_without_an_effect_replaces_a_public_policy(profiled):
    for document in (_policy(), _policy(_READ | {"Principal": {"AWS": "ann"}})):
        _put(profiled, _policy(_READ))

        assert _put(profiled, document) == "ok"

        assert _shown(profiled) == document
        assert (_reads(profiled.nobody), _reads(profiled.root)) == ([False] * 2, [True] * 2)


def test_storing_an_imported_policy_again_does_not_change_its_effect(profiled):
    document = _policy(_READ, _NOT_B | _WITHOUT_TLS)
    imported = translate_bucket_policy(document, "data", is_exported=True).document

    for each in (imported, _policy(_NOT_B | _WITHOUT_TLS, _READ | {"Sid": "Public"})):
        assert _put(profiled, each) == "ok"
        assert (_reads(profiled.nobody), _reads(profiled.root)) == ([True, False], [True, True])


def test_a_grant_cannot_hide_behind_another_text(store):
    disguise = "TranslatedFromMinio:" + _policy().decode()
    assert _put(store, _policy(_READ, Id=disguise)) == "ok"
    store.restart(api=ApiBehavior(minio_documents=True))

    assert json.loads(_shown(store))["Statement"] == [_READ]


def test_negated_elements_and_wildcards_do_not_open_acls(profiled):
    statement = {"Effect": "Allow", "Principal": "*", "NotAction": "s3:PutObject"}

    assert _put(profiled, _policy(statement | {"NotResource": f"{_BUCKET}/b/*"})) == "ok"

    assert (_reads(profiled.nobody), profiled.nobody.put("a/2")) == ([True, False], _DENIED)
    assert profiled.nobody.request("GET", "/data/a/1?acl").code == _DENIED


@pytest.mark.parametrize(
    "change",
    [
        {"Action": "s3:GetObjct", "Effect": "Deny"},
        {"Action": "s3:getobject"},
        {"Action": 5},
        {"Resource": "arn:aws:s3:::other/*"},
        {"Resource": "*"},
        {"Principal": {"AWS": "arn:aws:iam::123456789012:user/*"}, "Effect": "Deny"},
        {"Principal": {"AWS": [5]}},
        {"Effect": ["Allow"]},
        {"Conditions": {}},
        {"Condition": {"Bool": []}},
    ],
)
def test_a_faulty_statement_is_still_refused(profiled, change):
    assert _put(profiled, _policy(_READ, _READ | change)) == "MalformedPolicy"


def test_the_public_access_block_sees_the_translated_policy(profiled):
    block = "<BlockPublicPolicy>true</BlockPublicPolicy>"
    document = f"<PublicAccessBlockConfiguration>{block}</PublicAccessBlockConfiguration>"
    assert _put(profiled, document.encode(), "publicAccessBlock") == "ok"

    assert _put(profiled, _policy(_READ, _NOT_B)) == _DENIED


def _lifecycle(content):
    rule = f"<Status>Enabled</Status>{content}<Expiration><Days>1</Days></Expiration>"
    return f"<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>".encode()


_TAG = "<Tag><Key>k</Key><Value>v</Value></Tag>"


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("", "<Prefix></Prefix>"),
        (
            "<Filter><Prefix> &#13;</Prefix><And/></Filter>",
            "<Filter><Prefix> &#13;</Prefix></Filter>",
        ),
        ("<Prefix>a</Prefix><Filter/>", "<Filter><Prefix>a</Prefix></Filter>"),
        (f"<Prefix>a</Prefix><Filter>{_TAG}</Filter>", f"<And><Prefix>a</Prefix>{_TAG}</And>"),
    ],
)
def test_a_lifecycle_rule_keeps_its_filter(store, given, stored):
    assert _put(store, _lifecycle(given), "lifecycle") == "MalformedXML"
    store.restart(api=ApiBehavior(minio_documents=True))

    assert _put(store, _lifecycle(given), "lifecycle") == "ok"

    assert stored in _shown(store, "lifecycle").decode().replace("&#xD;", "&#13;")


@pytest.mark.parametrize(
    "given",
    [
        "<RuleFilter><Prefix>a</Prefix></RuleFilter>",
        "<Filter><Tag><Value>v</Value></Tag></Filter>",
        "<Filter><And>a</And></Filter>",
        "<Prefix>a</Prefix><Filter><Prefix>b</Prefix></Filter>",
    ],
)
def test_an_unclear_filter_never_selects_all_objects(profiled, given):
    assert _put(profiled, _lifecycle(given), "lifecycle") in ("MalformedXML", "NotImplemented")
