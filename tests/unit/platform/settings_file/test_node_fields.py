"""Devices and settings of single nodes, and the Alertmanagers of a stack."""

import json
import tomllib

import pytest

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.device_section import device_settings
from rucket_platform.settings_file.server_config import ServerSettings, render
from rucket_platform.settings_file.stack_config import read_topology
from tests.unit.platform.forked_programs import run_engineless
from tests.unit.platform.topologies import contained, members, node, region, topology

NODE = "regions[0].nodes[0]"


def on_host(**changes):
    return node(host="a", **changes) | {"substrate": "hosts", "hosts": [{"name": "a"}]}


def test_a_nodes_settings_override_the_regions_key_by_key():
    shared = {"logging": {"level": "info", "format": "json"}}
    (eu,) = read_topology(
        node(settings={"logging": {"level": "debug"}}) | {"settings": shared}
    ).regions

    assert eu.settings_of(eu.nodes[0]) == {"logging": {"level": "debug", "format": "json"}}
    assert eu.settings == shared


def test_a_nodes_settings_reach_only_its_own_container():
    changes = region(nodes=members(1, 2, 3, settings={"cluster": {"weight": 2}}))

    resources = run_engineless("deployment", "containers", json.dumps(changes))

    first, second = (resources[f"Node eu-eu-{number}"] for number in (1, 2))
    assert first["image"] == "rucket:latest"
    assert first["sections"]["cluster"]["weight"] == 2
    assert first["sections"]["cluster"]["node_id"] == "eu-1"
    assert "weight" not in second["sections"]["cluster"]


def test_several_devices_are_written_as_tables_with_the_first_in_the_data_directory():
    devices = [{"path": "/mnt/a", "weight": 0}, {"path": "b c", "storage_classes": ["GLACIER"]}]
    (read,) = read_topology(on_host(devices=devices)).regions[0].nodes
    sections = {"storage": device_settings(read)}

    text = render(ServerSettings("::1", 1, 2, "eu", "/mnt/a", "id", "secret", sections))

    assert tomllib.loads(text)["storage"]["devices"] == [
        {"path": "/mnt/a/blobs", "weight": 0},
        {"path": "/var/lib/rucket/b c", "storage_classes": ["GLACIER"]},
    ]


def test_a_single_device_adds_nothing_to_the_configuration():
    config = on_host(devices=[{"path": "/mnt/a", "allow_root_disk": True}])

    assert device_settings(read_topology(config).regions[0].nodes[0]) == {}


@pytest.mark.parametrize(
    ("config", "path", "reason"),
    [
        (node(devices=[{"path": "/a\nUser=x"}]), f"{NODE}.devices[0].path", "control character"),
        (
            node(settings={"backup": {"target": "/a\tb"}}),
            f"{NODE}.settings.backup.target",
            "control character",
        ),
        (
            on_host(devices=[{"path": "/a/"}, {"path": "/c/../a/b"}]),
            f"{NODE}.devices[1].path",
            "overlaps",
        ),
        (on_host(devices=[{"path": "/a", "draining": True}]), f"{NODE}.devices", "draining"),
        (
            contained(**node(devices=[{"path": "/a", "weight": 2}])),
            f"{NODE}.devices",
            "only `path`",
        ),
        (
            node(devices=[{"path": "/a", "allow_root_disk": True}]),
            f"{NODE}.devices[0].allow_root_disk",
            "substrate: hosts",
        ),
        (
            node(settings={"cluster": {"fragments_per": "disk"}}),
            f"{NODE}.settings.cluster.fragments_per",
            "same on all nodes",
        ),
        (
            node(settings={"server": {"bind": "x"}}),
            f"{NODE}.settings.server.bind",
            "is determined by",
        ),
        (
            contained(**node(settings={"storage.encryption": {"key_file": "/k"}})),
            f"{NODE}.settings.storage.encryption.key_file",
            "container",
        ),
        (
            topology(monitoring={"alertmanagers": ["alerts:9093"]}),
            "monitoring.alertmanagers[0]",
            "not a valid URL",
        ),
        (
            topology(monitoring={"alertmanagers": ["http://me:hush@alerts"]}),
            "monitoring.alertmanagers[0]",
            "password",
        ),
    ],
)
def test_invalid_values_are_refused_with_their_path(config, path, reason):
    with pytest.raises(TopologyError, match=reason) as refused:
        read_topology(config)

    assert refused.value.path == path
