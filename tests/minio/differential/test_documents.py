"""Bucket documents have the same effect on a real MinIO and on Rucket, or Rucket grants less."""

import base64
import hashlib
import json
import random
import re
from http.client import HTTPConnection

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from rucket.service.minio.bucket_policy_translation import translate_bucket_policy
from tests.minio.differential.servers import both_servers
from tests.minio.programs import Mc

_USER = ("ann", "user-secret")
_BUCKET, _OBJECTS = "arn:aws:s3:::data", "arn:aws:s3:::data/*"


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with both_servers(tmp_path_factory) as pair:
        for server in pair:
            mc = Mc(tmp_path_factory.mktemp("mc"))
            mc.alias("s", *server)
            mc("admin", "user", "add", "s", *_USER)
            mc("mb", "s/data", "s/settings")
            mc("mb", "--with-lock", "s/vault")
            for key in ("a", "private/a", "ann/a"):
                assert _send(server, "PUT", f"/data/{key}", "x")[0] == 200
        yield pair


def _send(server, method, target, body="", *, keys="root", **headers):
    """Returns the status and the body. `keys` is None for an anonymous request."""
    data = body.encode()
    if data:
        digest = hashlib.md5(data, usedforsecurity=False).digest()
        headers["content-md5"] = base64.b64encode(digest).decode()
    request = AWSRequest(method, server.endpoint + target, headers, data)
    if keys is not None:
        credentials = Credentials(*(server[1:] if keys == "root" else keys))
        S3SigV4Auth(credentials, "s3", "us-east-1").add_auth(request)
    connection = HTTPConnection(server.endpoint.removeprefix("http://"), timeout=60)
    try:
        connection.request(method, target, data, dict(request.headers))
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


_REQUESTS = (
    *(("GET", f"/data/{key}") for key in ("a", "private/a", "ann/a", "a?tagging", "a?acl")),
    *(("GET", f"/data?{query}") for query in ("prefix=", "prefix=ann%2F", "uploads", "policy")),
    *(("GET", f"/data?{query}") for query in ("location", "lifecycle", "acl")),
    *((method, f"/data/{key}") for key in ("new", "private/new") for method in ("PUT", "DELETE")),
)


def _allowed(server, keys):
    return {
        (*request, *headers)
        for request in _REQUESTS
        for headers in ({}, {"referer": "https://shop.example/"})[: 2 if keys is None else 1]
        if _send(server, *request, keys=keys, **headers)[0] != 403
    }


def _access(server, document):
    """Returns what a stranger, a user without policies and root may do, or None after a refusal."""
    assert _send(server, "DELETE", "/data?policy")[0] == 204
    status, body = _send(server, "PUT", "/data?policy", document)
    if status != 204:
        assert status == 400, body
        return None
    return [_allowed(server, keys) for keys in (None, _USER, "root")]


def _statement(action, resource=_OBJECTS, effect="Allow", **more):
    return {"Effect": effect, "Principal": "*", "Action": action, "Resource": resource} | more


def _policy(*statements, **more):
    return json.dumps({"Version": "2012-10-17", "Statement": statements} | more)


def _assert_not_more(expected, found, document):
    assert found[0] <= expected[0], document
    # A user gains nothing that is not available without a signature.
    assert found[1] <= expected[0] | expected[1], document


_READ = _statement("s3:GetObject")
_REFERER = {"aws:Referer": "https://shop.example/*"}
_SAME_POLICIES = {
    **{
        action: _policy(_statement(["s3:GetObject", "s3:ListBucket", action], [_BUCKET, _OBJECTS]))
        for action in """
        s3:HeadBucket s3:ListAllMyBuckets s3:ListenBucketNotification s3:ListenNotification
        s3:ForceDeleteBucket s3:GetBucketCors s3:PutObjectFanOut
        """.split()
    },
    "only MinIO's actions": _policy(_statement("s3:ListenBucketNotification", _BUCKET)),
    "no statements": _policy(),
    "one Sid twice": _policy(_READ | {"Sid": "A"}, _statement("s3:PutObject", Sid="A")),
    "ID in capitals": _policy(_READ, ID="x"),
    "names in lower case": re.sub(r'"\w+":', lambda name: name[0].lower(), _policy(_READ)),
    "a user's name": _policy(_READ | {"Principal": {"AWS": ["ann"]}}),
    "a user's ARN": _policy(_READ | {"Principal": {"AWS": "arn:aws:iam:::user/ann"}}),
    "a user and everyone": _policy(_READ | {"Principal": {"AWS": ["ann", "*"]}}),
    "a private prefix": _policy(_READ, _statement("s3:*", f"{_BUCKET}/private/*", "Deny")),
    "no writes": _policy(_READ, _statement(["s3:PutObject", "s3:DeleteObject"], effect="Deny")),
    "no hotlinks": _policy(
        _READ, _READ | {"Effect": "Deny", "Condition": {"StringNotLike": _REFERER}}
    ),
    "home folders": _policy(_statement("s3:GetObject", _BUCKET + "/${aws:username}/*")),
    "everything on objects": _policy(_statement("s3:*")),
    "a denied version": _policy(_READ, _statement("s3:GetObjectVersion", effect="Deny")),
}


@pytest.mark.parametrize("name", _SAME_POLICIES)
def test_a_policy_has_the_same_effect_after_a_request_and_after_the_import(servers, name):
    (minio, rucket), document = servers, _SAME_POLICIES[name]
    expected = _access(minio, document)
    exported = _send(minio, "GET", "/data?policy")[1]
    imported = translate_bucket_policy(exported.encode(), "data", is_exported=True).document

    for text in filter(None, (document, imported.decode())):
        found = _access(rucket, text)
        assert (found[0], found[2]) == (expected[0], expected[2])
        _assert_not_more(expected, found, text)


@pytest.mark.parametrize(
    "statement",
    [
        _statement("s3:getobject", [_BUCKET, _OBJECTS]),
        _statement("s3:GetObjct", [_BUCKET, _OBJECTS], "Deny"),
        _READ | {"Conditions": {"StringLike": _REFERER}},
        _READ | {"Effect": "Deny", "Condition": {"StringEquals": {"aws:Referer": ""}}},
    ],
)
def test_a_statement_that_would_mislead_is_refused_although_minio_accepts_it(servers, statement):
    document = _policy(_READ, statement)

    assert [_access(server, document) is None for server in servers] == [False, True]


def _random_statement(rng):
    actions = "* Get* Put* GetObject GetObjectVersion PutObject DeleteObject ListBucket HeadBucket"
    resources = (
        "data",
        "data/*",
        "data*",
        "*",
        "data/private/*",
        "data/a",
        "data/${aws:username}/*",
    )
    condition = rng.choice(
        [
            *[{}] * 4,
            {rng.choice(["StringLike", "StringNotLike"]): _REFERER},
            {rng.choice(["StringEquals", "StringNotEquals"]): {"s3:prefix": "ann/"}},
            {rng.choice(["StringEquals", "StringNotEquals"]): {"aws:username": "ann"}},
            {"Bool": {"aws:SecureTransport": "false"}},
        ]
    )
    # This MinIO release fails to store a bucket policy with NotAction or NotResource.
    return {
        "Effect": rng.choice(["Allow", "Allow", "Deny"]),
        "Principal": rng.choice(["*", "*", {"AWS": "*"}, {"AWS": ["ann"]}]),
        "Action": [f"s3:{each}" for each in rng.sample(actions.split(), rng.randint(1, 2))],
        "Resource": [f"arn:aws:s3:::{each}" for each in rng.sample(resources, rng.randint(1, 3))],
        "Condition": condition,
    }


def test_random_policies_never_grant_more_than_on_minio(servers):
    (minio, rucket), rng, accepted, refused = servers, random.Random(1), 0, 0
    for _ in range(150):
        document = _policy(*(_random_statement(rng) for _ in range(rng.randint(1, 3))))
        if (expected := _access(minio, document)) is None:
            continue
        if (found := _access(rucket, document)) is None:
            refused += 1
        else:
            accepted += 1
            _assert_not_more(expected, found, document)
    assert accepted > 10 * refused


def _lifecycle(rule, root="LifecycleConfiguration"):
    return f"<{root}><Rule><ID>a</ID><Status>Enabled</Status>{rule}</Rule></{root}>"


def _nested(*names, text):
    return f"<{names[0]}>{_nested(*names[1:], text=text)}</{names[0]}>" if names else text


def _queues(*rules):
    target = "<Queue>arn:minio:sqs::hook:webhook</Queue>"
    texts = (f"<QueueConfiguration>{each}{target}</QueueConfiguration>" for each in rules)
    return f"<NotificationConfiguration>{''.join(texts)}</NotificationConfiguration>"


_WEEK, _PREFIX = "<Expiration><Days>7</Days></Expiration>", "<Prefix>a&amp;b/</Prefix>"
_TAG, _PUT = "<Tag><Key>k</Key><Value>v</Value></Tag>", "<Event>s3:ObjectCreated:Put</Event>"
_REMOVED = "<Event>s3:ObjectRemoved:*</Event>"
_DOCUMENTS = [
    *(
        ("settings?lifecycle", _lifecycle(rule))
        for rule in (
            _WEEK,
            f"<Filter>{_PREFIX}<And/></Filter>{_WEEK}",
            f"<Filter>{_PREFIX}<Tag><Key/><Value/></Tag></Filter>{_WEEK}",
            f"{_PREFIX}<Filter/>{_WEEK}",
            f"{_PREFIX}<Filter>{_TAG}</Filter>{_WEEK}",
            f"<Prefix/><Filter>{_TAG}</Filter>{_WEEK}",
            _WEEK.replace(
                "</Days>", "</Days><ExpiredObjectAllVersions>false</ExpiredObjectAllVersions>"
            ),
            _nested("NoncurrentVersionExpiration", "MaxNoncurrentVersions", text="2"),
        )
    ),
    ("settings?lifecycle", _lifecycle(_WEEK, "BucketLifecycleConfiguration")),
    (
        "settings?lifecycle",
        _lifecycle(_WEEK).replace(
            "</Rule>", "</Rule><ExpiryUpdatedAt>2025-01-01T00:00:00Z</ExpiryUpdatedAt>"
        ),
    ),
    ("settings?notification", _queues(_PUT, "<Event>s3:ObjectCreated:*</Event>")),
    ("settings?notification", _queues(f"<Id>a</Id>{_PUT}", f"<Id>a</Id>{_REMOVED}")),
    ("settings?notification", _queues(f"<Id/><Filter><S3Key/></Filter>{_PUT}")),
    *(
        ("settings?notification", _queues(f"{_PUT}<Event>s3:{name}</Event>"))
        for name in (
            "BucketCreated:*",
            "ObjectRemoved:NoOP",
            "ObjectTransition:*",
            "Scanner:BigPrefix",
        )
    ),
    *(
        (
            "settings?versioning",
            _nested("VersioningConfiguration", text=f"<Status>Enabled</Status>{more}"),
        )
        for more in ("<ExcludeFolders>false</ExcludeFolders>", "<MFADelete>Disabled</MFADelete>")
    ),
    ("settings?tagging", "<Tagging><TagSet><Tag><Key>a b</Key><Value/></Tag></TagSet></Tagging>"),
    (
        "vault?object-lock",
        _nested("ObjectLockConfiguration", "ObjectLockEnabled", text="Enabled"),
    ),
]


def _values(text):
    """Returns the elements of a document that have text, apart from generated IDs."""
    return sorted(re.findall(r"<(?!Id>|ExpiryUpdatedAt)(\w+)>(?!false<)([^<]+)</", text))


@pytest.mark.parametrize(("target", "document"), _DOCUMENTS)
def test_an_xml_document_is_stored_with_the_same_values(servers, target, document):
    shown = []
    for server in servers:
        status, body = _send(server, "PUT", f"/{target}", document)
        assert status == 200, (server.endpoint, body)
        shown.append(_values(_send(server, "GET", f"/{target}")[1]))
    assert shown[0] == shown[1] != []


def test_a_misspelled_filter_does_not_become_a_rule_for_all_objects(servers):
    document = _lifecycle(f"<RuleFilter>{_PREFIX}</RuleFilter>{_WEEK}")

    assert [_send(it, "PUT", "/settings?lifecycle", document)[0] for it in servers] == [200, 501]
