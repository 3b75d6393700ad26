"""Which deletions of buckets, identities and keys reach the server."""

import asyncio

import pytest
from pulumi.provider.experimental.provider import ConfigureRequest, DeleteRequest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.properties import to_engine
from rucket_platform.provider.rucket_provider import RucketProvider
from tests.unit.platform.provider.fake_nodes import FakeSubstrate, urn

_PARENTS = "rucket:platform:Deployment$rucket:platform:Region$"
_TYPES = (
    *("Bucket", "BucketRouting", "CopyKey", "User", "UserKeys"),
    *("IamUser", "IamGroup", "IamPolicy", "IamRole", "OidcProvider"),
)


def _is_forgotten(types, resource_id="a b", **settings):
    provider, arguments = RucketProvider(FakeSubstrate()), to_engine(settings, frozenset())
    configuration = ConfigureRequest({}, arguments, accept_secrets=True, accept_resources=True)
    asyncio.run(provider.configure(configuration))
    state = to_engine({"bucket": resource_id}, frozenset())
    try:
        asyncio.run(provider.delete(DeleteRequest(urn(types), resource_id, state, 0)))
    except ResourceRefused:  # The provider has no endpoint, so an attempt to delete is refused.
        return False
    return True


@pytest.mark.parametrize("name", _TYPES)
def test_only_a_deployment_forgets_its_contents(name):
    assert _is_forgotten(f"{_PARENTS}rucket:platform:{name}")
    assert not _is_forgotten(f"rucket:platform:{name}")


def test_a_programs_own_provider_keeps_what_is_declared_elsewhere():
    assert _is_forgotten("rucket:platform:UserKeys", declared_elsewhere="Bucket/c User/a%20b")
    assert not _is_forgotten("rucket:platform:Bucket", declared_elsewhere="Bucket/c User/a%20b")
