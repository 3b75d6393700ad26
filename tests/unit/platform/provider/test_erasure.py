"""Data is erased only if both the Pulumi state and the stack file permit it."""

import json

import pytest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.engine.operation import find_stack_file
from rucket_platform.provider.erasure import erased_data, permitted_state, read_consent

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


@pytest.mark.parametrize("is_forced", [True, False])
def test_a_declared_bucket_is_emptied_only_with_force_destroy(permitted, is_forced):
    topology = {"regions": [{"buckets": [{"name": "photos", "force_destroy": is_forced}]}]}

    assert permitted("Bucket", topology)["force_destroy"] is is_forced


@pytest.mark.parametrize(("region", "is_forced"), [("eu", False), ("us", True)])
def test_force_destroy_in_one_region_does_not_empty_a_namesake(tmp_path, region, is_forced):
    regions = [
        {"name": "eu", "buckets": [{"name": "photos"}]},
        {"name": "us", "buckets": [{"name": "photos", "force_destroy": True}]},
    ]
    file = tmp_path / "Pulumi.prod.yaml"
    file.write_text(json.dumps({"config": {"rucket:topology": {"regions": regions}}}))

    state = permitted_state(
        "rucket:platform:Bucket", STATES["Bucket"], read_consent(file), f"{region}-photos"
    )

    assert state["force_destroy"] is is_forced


def test_an_unreadable_topology_permits_no_erasure(permitted):
    with pytest.raises(ResourceRefused, match=r"Pulumi\.prod\.yaml is invalid"):
        permitted("Node", ["data: keep"])


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        ("HostNode", "the data of node eu-1 in /srv/data on host rack-1"),
        ("HelmRelease", "the volumes of region eu in namespace storage"),
        ("Bucket", "all objects in bucket photos"),
    ],
)
def test_erased_data_is_named(kind, expected):
    assert erased_data(f"rucket:platform:{kind}", STATES[kind]) == expected


def test_the_stack_file_is_found_as_pulumi_finds_it(tmp_path):
    (tmp_path / "Pulumi.yml").write_text("name: store\nstackConfigDir: stacks\n")
    (tmp_path / "stacks").mkdir()
    (file := tmp_path / "stacks/Pulumi.prod.yml").touch()

    assert find_stack_file("prod", ["destroy"], tmp_path / "stacks") == file
    assert find_stack_file("test", ["destroy"], tmp_path) is None
    assert find_stack_file("prod", ["--config-file", "a.yaml"], tmp_path) == tmp_path / "a.yaml"
    assert find_stack_file("prod", ["--config-file=b.yaml"], tmp_path) == tmp_path / "b.yaml"
