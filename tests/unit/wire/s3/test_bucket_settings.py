"""Bucket settings wait for their cluster version, and their checks hold when they are stored."""

import dataclasses
from contextlib import nullcontext

import pytest

from rucket.model.bucket_settings import BUCKET_SETTINGS
from rucket.model.buckets.declared_limits import DECLARED_LIMITS
from rucket.model.errors import InvalidRequest
from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.ports.index import Table
from rucket.service.commits import store_notes
from rucket.service.region_support import PEER_VERSION
from rucket.service.s3.setting_rules import require_support
from rucket.state.cluster_version import CLUSTER_VERSION, NEWEST_CLUSTER_VERSION
from tests.unit.fakes import SETTINGS
from tests.unit.wire.app_setting import Setting

_ABAC = "/data?abac", b"<AbacStatus><Status>Enabled</Status></AbacStatus>", {}
_TAGS = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
_POLICY = (
    b'{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", '
    b'"Resource": "arn:aws:s3:::data/*"}]}'
)
_BLOCK = (
    "/data?publicAccessBlock",
    (
        b"<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>"
        b"<BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>"
    ),
    {},
)
_ENFORCED = (
    "/data?ownershipControls",
    (
        b"<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>"
        b"</OwnershipControls>"
    ),
    {},
)
_PUBLIC_ACL = "/data?acl", b"", {"x-amz-acl": "public-read"}


async def _setting(version=NEWEST_CLUSTER_VERSION):
    setting = Setting()
    setting.node.index.put(Table.META, CLUSTER_VERSION, version.to_bytes(2, "big"))
    await setting.root.request("PUT", "/data")
    return setting


def _before_next_commit(setting, monkeypatch, request):
    """Completes another request between the checks and the commit of the next request."""
    commits = setting.node.gateway.commits
    commit = commits.commit

    async def overtaken(command):
        monkeypatch.setattr(commits, "commit", commit)
        assert (await setting.root.request(*request)).status < 300
        return await commit(command)

    monkeypatch.setattr(commits, "commit", overtaken)


async def test_declared_limits_are_refused_until_the_upgrade_is_finalized():
    gateway = (await _setting(DECLARED_ACCESS_VERSION - 1)).node.gateway

    with pytest.raises(InvalidRequest, match="until the upgrade is finalized"):
        require_support(gateway, [DECLARED_LIMITS])
    require_support(gateway, BUCKET_SETTINGS.keys() - {DECLARED_LIMITS})


@pytest.mark.parametrize(("peer_version", "is_refused"), [(0, False), (9, True), (10, False)])
async def test_an_access_setting_is_refused_while_another_region_would_ignore_it(
    peer_version, is_refused
):
    setting = await _setting()
    gateway = setting.node.with_settings(dataclasses.replace(SETTINGS, other_regions=("far",)))
    await store_notes(gateway, "geo/far", PEER_VERSION.update(peer_version))

    with pytest.raises(InvalidRequest, match="region far") if is_refused else nullcontext():
        require_support(gateway, [DECLARED_LIMITS])


@pytest.mark.parametrize(
    ("first", "second", "code"),
    [
        (_ABAC, ("/data?tagging", _TAGS, {}), b"BadRequest"),
        (_BLOCK, ("/data?policy", _POLICY, {}), b"AccessDenied"),
        (_BLOCK, _PUBLIC_ACL, b"AccessDenied"),
        (_ENFORCED, _PUBLIC_ACL, b"AccessControlListNotSupported"),
        (_PUBLIC_ACL, _ENFORCED, b"InvalidBucketAclWithObjectOwnership"),
    ],
    ids=["tags", "policy", "blocked acl", "disabled acl", "ownership"],
)
async def test_a_setting_is_checked_against_a_change_that_overtook_it(
    monkeypatch, first, second, code
):
    setting = await _setting()
    _before_next_commit(setting, monkeypatch, ("PUT", *first))

    response = await setting.root.request("PUT", *second)

    assert b"<Code>" + code in response.body


async def test_concurrent_tag_changes_are_both_kept(monkeypatch):
    def tag(key):
        body = (
            f"<TagResourceRequest><Tags><Tag><Key>{key}</Key><Value>v</Value></Tag></Tags>"
            "</TagResourceRequest>"
        )
        target = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Adata"
        return "POST", target, body.encode()

    setting = await _setting()
    _before_next_commit(setting, monkeypatch, tag("first"))

    assert (await setting.root.request(*tag("second"))).status == 204

    tags = (await setting.root.request("GET", "/data?tagging")).body
    assert b"first" in tags
    assert b"second" in tags
