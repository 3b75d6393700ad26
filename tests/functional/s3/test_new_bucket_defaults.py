"""A server with default settings gives new buckets Amazon's defaults for ownership and access."""

import json
from collections.abc import Iterator

import httpx
import pytest

from conformance.recorder import open_new_buckets
from rucket.config.settings import Settings
from rucket_platform.clients.connection import Connection
from rucket_platform.provider.contents.bucket import BucketKind
from tests.support.clients import code_of, s3_client
from tests.support.image_mc import run_image_mc
from tests.support.server import ALICE, ROOT, RucketProcess

_ACLS = {"BlockPublicAcls", "IgnorePublicAcls"}
_POLICIES = {"BlockPublicPolicy", "RestrictPublicBuckets"}


@pytest.fixture(scope="module")
def store(tmp_path_factory) -> Iterator[RucketProcess]:
    buckets = [{"name": "by-policy", "anonymous": "read"}, {"name": "by-acl", "acl": "public-read"}]
    config = {"server": {"workers": 1}, "declare": {"buckets": buckets}}
    server = RucketProcess(tmp_path_factory.mktemp("defaults"), config)
    del server.config["server"]["aws_bucket_defaults"]
    with server:
        yield server


@pytest.fixture
def root(store):
    return s3_client(store, ROOT)


def _blocks(client, bucket):
    block = client.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"]
    return {name for name, is_on in block.items() if is_on}


def _status(store, path):
    return httpx.get(store.endpoint + path, trust_env=False).status_code


def _policy(bucket, principal, action):
    resource = f"arn:aws:s3:::{bucket}/*"
    allow = {"Effect": "Allow", "Principal": principal, "Action": action, "Resource": resource}
    return {"Version": "2012-10-17", "Statement": [allow]}


def test_an_uploader_cannot_publish_its_object_or_hide_it_from_the_owner(store, root):
    alice = s3_client(store, ALICE)
    partner = {"CanonicalUser": alice.list_buckets()["Owner"]["ID"]}
    root.create_bucket(Bucket="inbox")
    policy = _policy("inbox", partner, "s3:PutObject")
    root.put_bucket_policy(Bucket="inbox", Policy=json.dumps(policy))
    alice.put_object(Bucket="inbox", Key="k", Body=b"data")

    assert code_of(alice.put_object_acl, Bucket="inbox", Key="k", ACL="public-read") != "ok"
    assert _status(store, "/inbox/k") == 403
    assert root.get_object(Bucket="inbox", Key="k")["Body"].read() == b"data"
    assert _blocks(root, "inbox") == _ACLS | _POLICIES


@pytest.mark.parametrize(
    ("server", "expected"),
    [
        ({}, (True, False)),
        ({"aws_bucket_defaults": True}, (True, True)),
        ({"aws_bucket_defaults": False}, (False, False)),
        ({"profile": "minio"}, (False, False)),
    ],
)
def test_sse_c_is_blocked_only_on_request_and_minio_buckets_have_no_block(server, expected):
    api = Settings.model_validate({"server": server}).server.api_behavior

    assert (api.protects_new_buckets, api.blocks_customer_keys) == expected


def test_a_declared_grant_lifts_only_the_block_that_it_needs(store, root):
    root.put_object(Bucket="by-policy", Key="k")

    assert (_status(store, "/by-policy/k"), _blocks(root, "by-policy")) == (200, _ACLS)
    assert (_status(store, "/by-acl"), _blocks(root, "by-acl")) == (200, _POLICIES)


def test_a_stack_lifts_the_block_while_it_declares_a_public_grant(store, root):
    kind = BucketKind(Connection(store.endpoint, store.region, ROOT.access_key, ROOT.secret_key))
    private = {"bucket": "stack"}
    _, state = kind.create({**private, "policy": _policy("stack", "*", "s3:GetObject")})
    root.put_object(Bucket="stack", Key="k")
    assert (_status(store, "/stack/k"), _blocks(root, "stack")) == (200, _ACLS)

    state = kind.update("stack", state, {**private, "acl": "public-read"})
    assert (_status(store, "/stack"), _blocks(root, "stack")) == (200, _POLICIES)

    state = kind.update("stack", state, {**private, "public_access_block": {}})
    kind.update("stack", state, private)
    assert (_status(store, "/stack"), _blocks(root, "stack")) == (403, _ACLS | _POLICIES)


def test_the_images_mc_lifts_the_block_for_anonymous_downloads(store, root, tmp_path):
    alias = f"alias set s {store.endpoint} {ROOT.access_key} {ROOT.secret_key}"
    script = [alias, "mb s/site", "anonymous set download s/site"]

    assert [run_image_mc(tmp_path, line).stderr for line in script] == [""] * 3
    assert (_status(store, "/site"), _blocks(root, "site")) == (200, _ACLS)


def test_the_conformance_suite_gets_buckets_without_the_defaults(store, root):
    open_new_buckets(root)
    root.create_bucket(Bucket="suite", ACL="public-read")

    assert _status(store, "/suite") == 200
    assert "NotFound" in code_of(root.get_bucket_ownership_controls, Bucket="suite")
