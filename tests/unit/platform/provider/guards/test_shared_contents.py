"""Which deletions a region's provider skips, because another region has the declaration."""

import asyncio

import pytest
from pulumi.provider.experimental.provider import ConfigureRequest, DeleteRequest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.guards.shared_contents import DECLARED_ELSEWHERE, declared_elsewhere
from rucket_platform.provider.properties import to_engine
from rucket_platform.provider.rucket_provider import RucketProvider
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.provider.fake_nodes import FakeSubstrate, urn

_ALLOW = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
_TRUST = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "root"}}
_CONTENTS = {
    "buckets": [{"name": "photos"}],
    "users": [{"name": "alice b"}, {"name": "App", "iam": True}],
    "groups": [{"name": "ops"}],
    "policies": [{"name": "all", "document": {"Version": "2012-10-17", "Statement": [_ALLOW]}}],
    "roles": [{"name": "ci", "trust_policy": {"Version": "2012-10-17", "Statement": [_TRUST]}}],
    "oidc_providers": [{"url": "https://login.example.com/a", "client_ids": ["rucket"]}],
}


def _is_kept(type_name, resource_id, *, region="eu", replicate=True):
    eu = {"name": "eu", "nodes": [{"name": "eu-1", "port": 1000, "metrics_port": 1001}]}
    us = {"name": "us", "nodes": [{"name": "us-1", "port": 2000, "metrics_port": 2001}]}
    topology = read_topology({"replicate": replicate, "regions": [eu, us | _CONTENTS]})
    settings = to_engine({DECLARED_ELSEWHERE: declared_elsewhere(topology, region)}, frozenset())
    provider = RucketProvider(FakeSubstrate())
    configuration = ConfigureRequest({}, settings, accept_secrets=True, accept_resources=True)
    asyncio.run(provider.configure(configuration))
    request = DeleteRequest(urn(f"rucket:platform:{type_name}"), resource_id, {}, 0)
    try:
        asyncio.run(provider.delete(request))
    except ResourceRefused:  # The provider has no endpoint, so an attempt to delete is refused.
        return False
    return True


@pytest.mark.parametrize(
    ("type_name", "resource_id"),
    [
        ("Bucket", "photos"),
        ("BucketRouting", "photos"),
        ("User", "alice b"),
        ("UserKeys", "alice b"),
        ("IamUser", "App"),
        ("IamGroup", "ops"),
        ("IamPolicy", "all"),
        ("IamRole", "ci"),
        ("OidcProvider", "https://login.example.com/a"),
    ],
)
def test_a_resource_is_kept_only_if_another_replicating_region_declares_it(type_name, resource_id):
    assert _is_kept(type_name, resource_id)
    assert not _is_kept(type_name, resource_id, replicate=False)
    assert not _is_kept(type_name, resource_id, region="us")


@pytest.mark.parametrize("name", ["photos", "App", "alice"])
def test_a_similar_declaration_does_not_keep_an_account(name):
    assert not _is_kept("User", name)
