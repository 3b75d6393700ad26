"""Data is erased only if the state permits it, and the operator consents in that run."""

import json
from contextlib import nullcontext
from dataclasses import replace

import pytest
from pulumi.provider.experimental.provider import CheckRequest, DeleteRequest

from rucket_platform.errors import ResourceRefused, StackError, SubstrateError
from rucket_platform.provider.engine import operation, stack_state
from rucket_platform.provider.erasure import CONSENT, erased_data, permitted_state
from rucket_platform.provider.properties import to_engine
from rucket_platform.provider.rucket_provider import RucketProvider
from rucket_platform.stacks.data_policy import (
    check_cloud_volumes,
    forbids_erasure,
    read_data_policy,
)
from rucket_platform.substrates.helm_releases import HelmReleases
from tests.unit.platform.provider.fake_helm import PLAN, helm
from tests.unit.platform.provider.fake_nodes import NODE_TYPE, FakeSubstrate, inputs, urn

__all__ = ["helm"]  # a fixture

NODE = {"region": "eu", "node": "eu-1", "data_dir": "/srv/data", "data": "delete"}
STATES = {
    "Node": NODE,
    "HostNode": NODE | {"hosts": {"eu-1": {"name": "rack-1"}}},
    "Monitoring": {"data": "delete"},
    "Credentials": {"data": "delete"},
    "HelmRelease": {
        "region": "eu",
        "namespace": "storage",
        "values": {"persistence": {"whenDeleted": "Delete"}},
    },
}


@pytest.fixture
def permitted(monkeypatch):
    def permitted_with(kind, consent, declared, **state):
        monkeypatch.setenv(CONSENT, consent)
        return permitted_state(f"rucket:platform:{kind}", STATES[kind] | state, declared)

    return permitted_with


@pytest.fixture
def policy(tmp_path):
    def read(topology, **config):
        file = tmp_path / "Pulumi.prod.yaml"
        file.write_text(json.dumps({"config": {"rucket:topology": topology, **config}}))
        return read_data_policy(file)

    return read


def resources(kind, **state):
    return [{"type": f"rucket:platform:{kind}", "outputs": STATES[kind] | state}]


@pytest.mark.parametrize("kind", ["Node", "HostNode", "Monitoring", "Credentials"])
@pytest.mark.parametrize(("consent", "declared"), [("", None), ("no", None), ("yes", "keep")])
def test_data_is_kept_without_consent_or_if_the_run_keeps_it(permitted, kind, consent, declared):
    state = permitted(kind, consent, declared)

    assert state["data"] == "keep"
    assert erased_data(f"rucket:platform:{kind}", state) is None


@pytest.mark.parametrize("kind", STATES)
@pytest.mark.parametrize("declared", [None, "delete"])
def test_consent_lets_the_state_decide(permitted, kind, declared):
    assert permitted(kind, "yes", declared) == STATES[kind]


@pytest.mark.parametrize("kind", ["Node", "HostNode", "Monitoring", "HelmRelease"])
def test_an_update_without_consent_refuses(permitted, kind):
    with pytest.raises(ResourceRefused, match=f"This update would erase .* {CONSENT}=yes"):
        permitted(kind, "", "delete")


@pytest.mark.parametrize(("consent", "declared"), [("", None), ("yes", "keep")])
def test_a_release_keeps_its_volumes_without_consent_or_if_the_run_keeps_them(
    permitted, consent, declared
):
    state = permitted("HelmRelease", consent, declared)

    assert state["values"] == {"persistence": {"whenDeleted": "Retain"}}


@pytest.mark.parametrize(("consent", "declared"), [("", None), ("yes", "keep")])
def test_a_clouds_volumes_that_must_stay_refuse_the_deletion(permitted, consent, declared):
    with pytest.raises(ResourceRefused, match="region eu was deployed with `data: delete`"):
        permitted("HostNode", consent, declared, instance_id="i")


@pytest.mark.parametrize("topology", [{"data": "keep"}, {}, {"data": "kep"}, '{"data": "keep"}'])
def test_a_stack_file_keeps_the_data_unless_it_deletes_it(policy, topology):
    assert policy(topology).keeps_data


@pytest.mark.parametrize("topology", [{"data": "delete"}, None, {"secure": "v1:abc"}])
def test_down_leaves_the_volumes_to_the_consent_if_the_file_does_not_keep_them(policy, topology):
    assert not forbids_erasure(resources("HelmRelease"), policy(topology))


def test_down_refuses_to_erase_a_clouds_volumes_that_the_file_keeps(policy):
    check_cloud_volumes(resources("HostNode"), policy({"data": "keep"}))
    with pytest.raises(ResourceRefused, match="its volumes would be erased"):
        check_cloud_volumes(resources("HostNode"), policy({"data": "keep"}, **{"rucket:aws": {}}))


def test_chart_values_that_retain_the_volumes_outweigh_data_delete(policy):
    def retaining(name):
        values = {"persistence": {"whenDeleted": "Retain"}}
        return {"data": "delete", "regions": [{"name": name, "kubernetes": {"values": values}}]}

    assert not forbids_erasure(resources("HelmRelease"), policy(retaining("us")))
    assert forbids_erasure(resources("HelmRelease"), policy(retaining("eu")))


def test_an_unreadable_topology_permits_no_erasure(policy):
    with pytest.raises(StackError, match=r"Pulumi\.prod\.yaml is invalid"):
        policy(["data: keep"])


def uninstall(helm, recorded, response):
    (helm / "kubectl_answer").touch()
    (helm / "answer").write_text(f'if [ "$1" = get ]; then {response}; fi')
    HelmReleases().remove(replace(PLAN, values={"persistence": {"whenDeleted": recorded}}))


DELETING = """echo '{"persistence": {"whenDeleted": "Delete"}}'"""


def test_a_release_that_cannot_be_changed_to_keep_its_volumes_is_not_uninstalled(helm):
    with pytest.raises(SubstrateError, match="could not change the release to keep its volumes"):
        uninstall(helm, "Retain", f"{DELETING}; else exit 1")

    assert (helm / "arguments").read_text().startswith("upgrade eu")


@pytest.mark.parametrize(
    ("recorded", "response"),
    [
        ("Delete", DELETING),
        ("Retain", DELETING),
        ("Retain", DELETING.replace('"Delete"', '"Retain"')),
        ("Retain", "echo null"),
        ("Retain", "echo 'Error: release: not found' >&2; exit 1"),
    ],
)
def test_a_release_is_uninstalled_if_it_erases_no_more_than_the_state_permits(
    helm, recorded, response
):
    uninstall(helm, recorded, response)

    assert (helm / "arguments").read_text().startswith("uninstall eu")


@pytest.mark.parametrize(("consent", "is_erased"), [("", False), ("yes", True)])
async def test_a_destroy_erases_a_node_only_with_consent(tmp_path, monkeypatch, consent, is_erased):
    monkeypatch.setenv(CONSENT, consent)
    monkeypatch.setattr(operation._Run, "is_destroying", True)
    substrate, directory = FakeSubstrate(), str(tmp_path / "eu-1")
    node = inputs(data="delete", directory=directory, data_dir=str(tmp_path / "data"))

    request = DeleteRequest(urn(NODE_TYPE), directory, to_engine(node, frozenset()), 0)
    await RucketProvider(substrate).delete(request)

    assert [deletes_data for _, deletes_data in substrate.removed] == [is_erased]


@pytest.mark.parametrize(
    ("consent", "retained", "is_refused"),
    [
        ("yes", ["Contents"], True),
        ("yes", ["Contents", "Region"], False),
        ("", ["Contents"], False),
    ],
)
async def test_a_destroy_erases_no_node_under_retained_contents(
    monkeypatch, consent, retained, is_refused
):
    monkeypatch.setenv(CONSENT, consent)
    shared = {"parent": "Region::eu", "retainOnDelete": True}
    found = [{"urn": f"{it}::eu", "type": f"rucket:platform:{it}", **shared} for it in retained]
    monkeypatch.setattr(stack_state, "read_resources", lambda _: found)
    state = to_engine({"stack": "organization/rucket/test", "data": "delete"}, frozenset())
    request = DeleteRequest(urn("rucket:platform:Removals"), "record", state, 0)

    with pytest.raises(ResourceRefused, match="region eu have") if is_refused else nullcontext():
        await RucketProvider(FakeSubstrate()).delete(request)


async def test_a_run_that_checks_a_resource_is_no_destroy(monkeypatch):
    monkeypatch.setattr(operation._Run, "is_destroying", False)
    with operation.announced(operation.Operation.UPDATE):
        operation.start_run()
    assert not operation.is_destroying()
    operation.start_run()
    assert operation.is_destroying()

    request = CheckRequest(urn("rucket:platform:CopySecret"), {}, {}, b"")
    await RucketProvider(FakeSubstrate()).check(request)

    assert not operation.is_destroying()


def test_erased_data_is_named():
    expected = "the data of node eu-1 in /srv/data on host rack-1"

    assert erased_data("rucket:platform:HostNode", STATES["HostNode"]) == expected


def test_a_host_without_a_node_is_not_reported_as_erased():
    state = STATES["HostNode"] | {"status": "absent"}

    assert erased_data("rucket:platform:HostNode", state) is None


def test_the_erased_devices_of_a_host_are_named():
    storage = {"devices": [{"path": "/srv/data/blobs"}, {"path": "/mnt/b"}]}
    state = STATES["HostNode"] | {"sections": {"storage": storage}}

    assert "in /srv/data, /mnt/b on host" in erased_data("rucket:platform:HostNode", state)
