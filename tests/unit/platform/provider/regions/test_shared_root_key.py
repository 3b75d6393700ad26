"""Rotating the root key of replicating regions, if only one region declares the key."""

import pytest

from rucket_platform.provider.hosts import host_secrets
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.regions.credentials import CredentialsKind
from rucket_platform.provider.regions.replication import ReplicationKind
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


@pytest.fixture(params=["local", "kubernetes", "hosts"])
def kept_regions(request, tmp_path, monkeypatch):
    """Return a kind and inputs for the shared secrets and for each region, as `down` left them."""
    kept = {"eu": _pair("old"), "us": _pair("old"), "ap": _pair("own")}
    shared = {"data": "keep", "regions": [f"{name}={name}" for name in kept]}
    if request.param == "hosts":

        def settings(node):
            access_key, secret_key = kept[node["region"]].values()
            auth = {"access_key": access_key, "secret_key": secret_key}
            return {"settings": {"auth": auth}, "sealing_key": None}

        monkeypatch.setattr(
            host_secrets, "_fetch_settings", lambda inputs: list(map(settings, inputs["nodes"]))
        )
        kind = HostSecretsKind(HelmReleases())
        regions = [secrets("cluster", f"{name}-1") for name in kept]
        return kind, secrets("geo", *(f"{name}-1" for name in kept)), kind, regions

    def read_secret(location):
        return dict(kept[location["release"]])

    kind = CredentialsKind(read_secret)
    if request.param == "kubernetes":
        locations = [{"release": name} for name in kept]
        shared |= {"pods": {name: {} for name in kept}, "chart_secrets": locations}
        regions = [{"data": "keep", "in_kubernetes": True, "chart_secret": it} for it in locations]
    else:
        shared["directory"] = str(tmp_path)
        regions = [{"data": "keep", "directory": str(tmp_path / name)} for name in kept]
        for inputs, name in zip(regions, ("old", "old", "own"), strict=True):
            kind.create(inputs | _pair(name, "given_"))
    return ReplicationKind(None, HelmReleases(), read_secret), shared, kind, regions


@pytest.mark.parametrize("declared", ["new", "old"])
def test_a_key_that_is_declared_after_down_replaces_only_the_shared_key(kept_regions, declared):
    shared_kind, shared_inputs, kind, regions = kept_regions
    shared_inputs |= _pair(declared, "given_")
    _, shared = shared_kind.create(shared_inputs)
    # An interrupted `up` is followed by a refresh, and possibly by an update.
    shared = shared_kind.read("id", shared, shared_inputs).state
    shared = shared_kind.update("id", shared, shared_inputs)
    inputs = _pair(declared, "shared_") | {
        "replaced_pair_digest": shared.get("replaced_pair_digest")
    }

    created = [kind.create(region | inputs)[1] for region in regions]

    assert [each["access_key_id"] for each in created] == [declared, declared, "own"]
    assert created[1]["secret_access_key"] == f"{declared}-secret"
