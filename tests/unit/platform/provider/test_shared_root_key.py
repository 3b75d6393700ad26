"""Rotating the root key of replicating regions, if only one region declares the key."""

import pytest

from rucket_platform.provider.credentials import CredentialsKind
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.substrates.helm_releases import HelmReleases
from tests.unit.platform.provider.hosts.local_agents import secrets


def _pair(name, prefix=""):
    return {f"{prefix}access_key_id": name, f"{prefix}secret_access_key": f"{name}-secret"}


@pytest.fixture(params=["local", "hosts"])
def resource(request, tmp_path):
    if request.param == "hosts":
        return HostSecretsKind(HelmReleases()), secrets("cluster", "us-1")
    return CredentialsKind(), {"directory": str(tmp_path), "data": "keep", "stored": True}


def _rotate(resource, own_key, *, joined_later=False):
    """Return the diff, the preview and the new state after the shared key has changed."""
    kind, inputs = resource
    recorded = {**inputs, **_pair("old", "shared_")}
    state = {**(inputs if joined_later else recorded), **_pair(own_key), "secret": "0"}
    state = {**kind.read("id", state, recorded).state, "stored": True}
    rotated = {**inputs, **_pair("new", "shared_")}
    return (
        kind.diff(state, rotated),
        kind.preview(state, rotated),
        kind.update("id", state, rotated),
    )


@pytest.mark.parametrize("joined_later", [False, True])
def test_a_region_that_uses_the_shared_key_gets_the_new_key(resource, joined_later):
    effects, previewed, updated = _rotate(resource, "old", joined_later=joined_later)

    assert effects
    assert _pair("new").items() <= previewed.items()
    assert _pair("new").items() <= updated.items()


def test_a_region_with_its_own_key_keeps_it(resource):
    effects, previewed, updated = _rotate(resource, "own")

    assert not effects
    assert _pair("own").items() <= previewed.items()
    assert _pair("own").items() <= updated.items()
