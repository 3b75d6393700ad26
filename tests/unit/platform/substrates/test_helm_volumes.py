"""An uninstall follows the live volume claims, StatefulSet and Secret."""

import base64
import json
from dataclasses import replace

import pytest

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.pods import Pods
from tests.unit.platform.provider.fake_helm import PLAN, helm

__all__ = ["helm"]  # a fixture

OWNED = {"ownerReferences": [{"kind": "StatefulSet", "name": "eu"}]}


def claims(**metadata):
    return {"items": [{"metadata": {"name": name, **more}} for name, more in metadata.items()]}


def statefulset(policy):
    return {"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": policy}}}


def secret(value):
    return {"data": {"cluster_secret": base64.b64encode(value).decode()}}


HEALTHY = {
    "persistentvolumeclaims": claims(**{"data-eu-0": {}}),
    "statefulset": statefulset("Retain"),
    "secret": secret(b"original"),
}


@pytest.fixture
def uninstall(helm, monkeypatch):
    """Uninstall a release whose live objects differ from `HEALTHY`. Returns the patched objects."""

    def uninstall_with(persistence, auth=None, **live):
        patched = []

        def kubectl(_pods, verb, target, *_arguments):
            if verb == "patch":
                patched.append(target)
            found = (HEALTHY | live).get(target)
            return json.dumps(found) if found else ""

        monkeypatch.setattr(Pods, "kubectl", kubectl)
        values = {"persistence": persistence, "auth": auth or {"clusterSecret": "original"}}
        (helm / "answer").write_text(f"echo '{json.dumps(values)}'")
        HelmReleases().remove(replace(PLAN, values=values))
        assert (helm / "arguments").read_text().startswith("uninstall eu")
        return patched

    return uninstall_with


@pytest.mark.parametrize(
    ("live", "problem"),
    [
        ({"statefulset": statefulset("Delete")}, "its volumes would be erased"),
        ({"secret": None}, "Secret eu is missing or was changed"),
        ({"secret": secret(b"another")}, "Secret eu is missing or was changed"),
    ],
)
def test_drift_that_endangers_kept_volumes_stops_the_uninstall(helm, uninstall, live, problem):
    with pytest.raises(SubstrateError, match=problem):
        uninstall({"whenDeleted": "Retain"}, **live)

    assert "uninstall" not in (helm / "arguments").read_text()


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"statefulset": None},
        {"secret": None, "persistentvolumeclaims": None},
        {"secret": None, "auth": {"existingSecret": "mine"}},
    ],
)
def test_a_release_whose_volumes_are_safe_is_uninstalled_silently(uninstall, caplog, changes):
    assert uninstall({"whenDeleted": "Retain"}, **changes) == []
    assert caplog.messages == []


def test_a_claim_that_is_still_owned_from_an_earlier_policy_is_released(uninstall):
    live = claims(**{"data-eu-0": {}, "data-eu-3": OWNED})

    assert uninstall({"whenDeleted": "Retain"}, persistentvolumeclaims=live) == ["pvc/data-eu-3"]


def test_only_the_claims_that_kubernetes_deletes_are_reported_as_erased(uninstall, caplog):
    live = claims(**{"ssd-eu-0": OWNED, "mine": {}, "data-eu-3": {}, "data-eu-west-0": {}})

    uninstall({"whenDeleted": "Delete", "existingClaim": "mine"}, persistentvolumeclaims=live)

    erased, kept = caplog.messages
    assert erased == "Erased the volumes of region eu in namespace store: ssd-eu-0."
    assert "did not own them: data-eu-3, mine." in kept
