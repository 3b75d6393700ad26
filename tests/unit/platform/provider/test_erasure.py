"""Data is erased only if both the Pulumi state and the stack file permit it."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest
from pulumi.provider.experimental.property_value import PropertyValue
from pulumi.provider.experimental.provider import CheckRequest
from pulumi.runtime.proto import provider_pb2

from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.provider.engine import operation
from rucket_platform.provider.engine.operation import find_stack_file
from rucket_platform.provider.erasure import erased_data, permitted_state, read_consent
from rucket_platform.provider.plugin import PlainErrorServicer
from rucket_platform.provider.properties import to_engine
from rucket_platform.provider.rucket_provider import RucketProvider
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
    "Bucket": {"bucket": "photos", "force_destroy": True},
}


@pytest.fixture
def permitted(tmp_path):
    def permitted_with(kind, topology, **config):
        file = tmp_path / "Pulumi.prod.yaml"
        file.write_text(json.dumps({"config": {"rucket:topology": topology, **config}}))
        return permitted_state(f"rucket:platform:{kind}", STATES[kind], read_consent(file))

    return permitted_with


@pytest.mark.parametrize("kind", ["Node", "HostNode", "Monitoring", "Credentials"])
@pytest.mark.parametrize("topology", [{"data": "keep"}, {}, {"data": "kep"}, '{"data": "keep"}'])
def test_data_is_kept_unless_the_stack_file_deletes_it(permitted, kind, topology):
    state = permitted(kind, topology)

    assert state["data"] == "keep"
    assert erased_data(f"rucket:platform:{kind}", state) is None


@pytest.mark.parametrize("kind", STATES)
@pytest.mark.parametrize("topology", [{"data": "delete"}, None, {"secure": "v1:abc"}])
def test_the_state_decides_if_the_stack_file_agrees_or_has_no_topology(permitted, kind, topology):
    assert permitted(kind, topology) == STATES[kind]


@pytest.mark.parametrize(
    ("kind", "config"), [("HelmRelease", {}), ("HostNode", {"rucket:aws": {}})]
)
def test_volumes_that_only_up_can_protect_refuse_the_deletion(permitted, kind, config):
    with pytest.raises(ResourceRefused, match="region eu was deployed with `data: delete`"):
        permitted(kind, {"data": "keep"}, **config)


def test_chart_values_that_retain_the_volumes_outweigh_data_delete(permitted):
    def retaining(name):
        values = {"persistence": {"whenDeleted": "Retain"}}
        return {"data": "delete", "regions": [{"name": name, "kubernetes": {"values": values}}]}

    assert permitted("HelmRelease", retaining("us")) == STATES["HelmRelease"]
    with pytest.raises(ResourceRefused, match=r"remove `persistence\.whenDeleted`"):
        permitted("HelmRelease", retaining("eu"))


def test_the_refusal_names_a_chart_value_that_deletes_the_volumes(permitted):
    values = {"persistence": {"whenDeleted": "Delete"}}
    topology = {"data": "keep", "regions": [{"name": "eu", "kubernetes": {"values": values}}]}

    with pytest.raises(ResourceRefused, match=r"remove any chart value `persistence\.whenDeleted"):
        permitted("HelmRelease", topology)


def uninstall(helm, recorded, response):
    (helm / "kubectl_answer").touch()
    (helm / "answer").write_text(f'if [ "$1" = get ]; then {response}; fi')
    HelmReleases().remove(replace(PLAN, values={"persistence": {"whenDeleted": recorded}}))


DELETING = """echo '{"persistence": {"whenDeleted": "Delete"}}'"""


def test_a_failed_upgrade_to_data_delete_does_not_permit_erasing_the_volumes(helm):
    with pytest.raises(SubstrateError, match="its volumes would be erased"):
        uninstall(helm, "Retain", DELETING)

    assert "uninstall" not in (helm / "arguments").read_text()


@pytest.mark.parametrize(
    ("recorded", "response"),
    [
        ("Delete", DELETING),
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


async def destroy_node(project, before, after):
    """Check a node with the stack file `before`, and destroy it with the file `after`."""
    file, substrate = project / "Pulumi.test.yaml", FakeSubstrate()
    node = inputs(data="delete", directory=str(project / "eu-1"), data_dir=str(project / "data"))
    file.write_text(before)
    request = CheckRequest(urn(NODE_TYPE), {}, to_engine(node, frozenset()), b"")
    checked = await RucketProvider(substrate).check(request)
    file.write_text(after or "")
    if after is None:
        file.unlink()

    async def abort(_code, message):
        raise ResourceRefused(message)

    deletion = provider_pb2.DeleteRequest(
        urn=urn(NODE_TYPE),
        id=node["directory"],
        properties=PropertyValue.marshal_map(to_engine(node, frozenset())),
        old_inputs=PropertyValue.marshal_map(checked.inputs),
    )
    servicer = PlainErrorServicer([], "0", RucketProvider(substrate), engine_address="")
    await servicer.Delete(deletion, SimpleNamespace(abort=abort))
    return [deletes_data for _, deletes_data in substrate.removed]


@pytest.fixture
def project(tmp_path, monkeypatch):
    (tmp_path / "Pulumi.yaml").write_text("name: rucket")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(operation, "_engine_arguments", lambda: ["destroy"])
    return tmp_path


DELETING_FILE = "config: {'rucket:topology': {data: delete}}"


@pytest.mark.parametrize("after", [None, "", "config: {'rucket:topolgy': {data: keep}}"])
async def test_a_lost_stack_file_permits_no_erasure(project, after):
    with pytest.raises(ResourceRefused, match="deployed from a stack file"):
        await destroy_node(project, DELETING_FILE, after)


@pytest.mark.parametrize(("before", "after"), [(DELETING_FILE, DELETING_FILE), ("", None)])
async def test_a_node_is_erased_with_its_stack_file_or_if_it_never_had_one(project, before, after):
    assert await destroy_node(project, before, after) == [True]


def test_an_unreadable_topology_permits_no_erasure(permitted):
    with pytest.raises(ResourceRefused, match=r"Pulumi\.prod\.yaml is invalid"):
        permitted("Node", ["data: keep"])


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        ("HostNode", "the data of node eu-1 in /srv/data on host rack-1"),
        ("Bucket", "all objects in bucket photos"),
    ],
)
def test_erased_data_is_named(kind, expected):
    assert erased_data(f"rucket:platform:{kind}", STATES[kind]) == expected


def test_a_host_without_a_node_is_not_reported_as_erased():
    state = STATES["HostNode"] | {"status": "absent"}

    assert erased_data("rucket:platform:HostNode", state) is None


def test_the_erased_devices_of_a_host_are_named():
    storage = {"devices": [{"path": "/srv/data/blobs"}, {"path": "/mnt/b"}]}
    state = STATES["HostNode"] | {"sections": {"storage": storage}}

    assert "in /srv/data, /mnt/b on host" in erased_data("rucket:platform:HostNode", state)


def test_the_stack_file_is_found_as_pulumi_finds_it(tmp_path):
    (tmp_path / "Pulumi.yml").write_text("name: store\nstackConfigDir: stacks\n")
    (tmp_path / "stacks").mkdir()
    (file := tmp_path / "stacks/Pulumi.prod.yml").touch()

    assert find_stack_file("prod", ["destroy"], tmp_path / "stacks") == file
    assert find_stack_file("test", ["destroy"], tmp_path) is None
    assert find_stack_file("prod", ["--config-file", "a.yaml"], tmp_path) == tmp_path / "a.yaml"
    assert find_stack_file("prod", ["--config-file=b.yaml"], tmp_path) == tmp_path / "b.yaml"


async def test_a_setting_that_the_ledger_knows_is_not_reported_as_left_over(monkeypatch, caplog):
    monkeypatch.setattr(operation, "_engine_arguments", lambda: ["up"])
    released = {"bucket": "photos", "consistency": "Global"}
    types = "rucket:platform:Deployment$rucket:platform:Region$rucket:platform:BucketRouting"
    deletion = provider_pb2.DeleteRequest(
        urn=urn(types),
        id="photos",
        properties=PropertyValue.marshal_map(to_engine(released, frozenset())),
        old_inputs=PropertyValue.marshal_map(to_engine({"in_ledger": True}, frozenset())),
    )
    servicer = PlainErrorServicer([], "0", RucketProvider(FakeSubstrate()), engine_address="")

    await servicer.Delete(deletion, SimpleNamespace())

    assert "does not remove" not in caplog.text
