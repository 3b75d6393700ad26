"""Reading a topology: what is accepted, and which key an error names."""

from typing import Any

import pytest

from docs.generators import settings_page
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology import SECRET_SETTINGS, Credentials, DataRemoval, Device, Node
from tests.unit.platform.topologies import (
    NODE,
    REGION,
    contained,
    members,
    node,
    region,
    replicating,
    topology,
)

DEFAULT_CREDENTIALS = {"access_key_id": "rucket", "secret_access_key": "rucket123"}


def test_a_short_topology_gets_careful_defaults() -> None:
    """One region on loopback, data kept, credentials generated, data in the node's directory."""
    read = read_topology(topology())

    assert read.bind == "127.0.0.1"
    assert read.data is DataRemoval.KEEP
    (eu,) = read.regions
    assert (eu.s3_region, eu.credentials) == ("eu", None)
    assert eu.nodes == (Node("eu-1", 9000, 9001, (Device("data"),)),)


@pytest.mark.parametrize(
    ("config", "image"),
    [
        (topology(), None),
        (topology(substrate="processes"), None),
        (topology(substrate="containers"), "rucket:latest"),
        (topology(substrate="containers", image="rucket:0.1.0"), "rucket:0.1.0"),
    ],
)
def test_the_substrate_decides_whether_there_is_an_image(
    config: dict[str, Any], image: str | None
) -> None:
    """Nodes are processes unless containers are asked for."""
    assert read_topology(config).image == image


def test_whole_numbers_may_arrive_as_floats() -> None:
    """Pulumi's configuration gives 9000.0 for 9000."""
    read = read_topology(node(port=9000.0))

    assert read.regions[0].nodes[0].port == 9000


def test_a_regions_settings_win_over_the_deployments() -> None:
    """Settings merge key by key."""
    shared = {"logging": {"level": "info", "format": "json"}}
    own = {"logging": {"level": "debug"}, "server": {"workers": 1.0}}

    read = read_topology({**region(settings=own), "settings": shared})

    assert read.regions[0].settings == {
        "logging": {"level": "debug", "format": "json"},
        "server": {"workers": 1},
    }


@pytest.mark.parametrize("numbers", [(1, 2, 3), (1, 2, 3, 4, 5)])
def test_members_of_a_region_talk_above_their_other_ports(numbers: tuple[int, ...]) -> None:
    """Three or five nodes are one region; where they meet needs no word in the stack file."""
    (eu,) = read_topology(region(nodes=members(*numbers))).regions

    assert eu.is_cluster
    assert [node.cluster_ports for node in eu.nodes] == [
        (9002 + 10 * number, 9003 + 10 * number) for number in numbers
    ]


def test_regions_that_replicate_talk_above_all_other_ports() -> None:
    """The port stays the same when a single node becomes one of three."""
    us = {"name": "us", "nodes": [{"name": "us-1", "port": 9100, "metrics_port": 9101}]}
    alone = {"name": "eu", "nodes": members(1)}
    three = {"name": "eu", "nodes": members(1, 2, 3)}
    given = {"name": "eu", "nodes": members(1, geo_port=9200.0)}

    ports = [
        read_topology(topology(replicate=True, regions=[eu, us])).regions[0].nodes[0]
        for eu in (alone, three, given)
    ]

    assert [node.replication_port for node in ports] == [9014, 9014, 9200]


def test_one_endpoint_leads_to_all() -> None:
    """It needs regions with the same objects, or a single one."""
    assert read_topology(replicating(endpoint={"port": 9300.0})).endpoint_port == 9300
    assert read_topology(topology(endpoint={"port": 9300})).endpoint_port == 9300
    assert read_topology(topology()).endpoint_port is None


def test_members_may_talk_elsewhere() -> None:
    """What is said wins over what is derived."""
    (eu,) = read_topology(region(nodes=members(1, 2, 3, cluster_port=9100.0))).regions

    assert [node.cluster_ports[0] for node in eu.nodes] == [9100, 9022, 9032]


@pytest.mark.parametrize(
    ("config", "path", "said"),
    [
        pytest.param([], "rucket:topology", "must be a mapping", id="no-mapping"),
        pytest.param({}, "regions", "at least one region", id="no-region"),
        pytest.param(topology(regoins=[]), "regoins", "is not a valid key", id="unknown-top"),
        pytest.param(
            region(colour="red"), "regions[0].colour", "not a valid key", id="unknown-region"
        ),
        pytest.param(
            node(prot=1), "regions[0].nodes[0].prot", "not a valid key", id="unknown-node"
        ),
        pytest.param(node(port=None), "regions[0].nodes[0].port", "is missing", id="no-port"),
        pytest.param(node(port="x"), "regions[0].nodes[0].port", "whole number", id="text-port"),
        pytest.param(node(port=True), "regions[0].nodes[0].port", "whole number", id="bool-port"),
        pytest.param(
            node(port=70000), "regions[0].nodes[0].port", "not a valid port", id="big-port"
        ),
        pytest.param(
            node(metrics_port=9000),
            "regions[0].nodes[0].metrics_port",
            "is already used",
            id="one-port",
        ),
        pytest.param(
            topology(regions=[REGION, {"name": "us", "nodes": [NODE]}]),
            "regions[1].nodes[0].port",
            "is already used by regions[0].nodes[0].port",
            id="port-of-another-region",
        ),
        pytest.param(
            topology(regions=[REGION, REGION]),
            "regions[1].name",
            "'eu' is already used in regions[0].name",
            id="same-region-twice",
        ),
        pytest.param(
            region(nodes=members(1, 2)),
            "regions[0].nodes",
            "either one node or at least three",
            id="two-nodes",
        ),
        pytest.param(region(nodes=[]), "regions[0].nodes", "0 nodes are declared", id="no-node"),
        pytest.param(
            region(nodes=members(1, 2, 3, name="eu-3")),
            "regions[0].nodes[2].name",
            "is already used in regions[0].nodes[0].name",
            id="same-node-twice",
        ),
        pytest.param(
            node(cluster_port=9002),
            "regions[0].nodes[0].cluster_port",
            "has several",
            id="cluster-port-of-a-single-node",
        ),
        pytest.param(
            region(nodes=members(1, 2, 3, cluster_port=65535)),
            "regions[0].nodes[0].cluster_port",
            "the next higher port",
            id="no-port-above-the-cluster-port",
        ),
        pytest.param(
            region(nodes=members(1, 2, 3, cluster_port=9020)),
            "regions[0].nodes[0].cluster_port",
            "port 9020 is already used by regions[0].nodes[1].port",
            id="taken-cluster-port",
        ),
        pytest.param(
            region(nodes=members(1, 2, 3, cluster_port=9023)),
            "regions[0].nodes[1].cluster_port",
            "port 9023 is already used by regions[0].nodes[0].cluster_port",
            id="taken-port-above-the-cluster-port",
        ),
        pytest.param(
            replicating({"s3_region": "eu"}),
            "regions[1].s3_region",
            "is also the S3 region of regions[0]",
            id="same-s3-region-of-regions-that-replicate",
        ),
        pytest.param(
            replicating(
                regions=[
                    {**REGION, "credentials": {"access_key_id": "a", "secret_access_key": "b"}},
                    {
                        "name": "us",
                        "nodes": members(2),
                        "credentials": {"access_key_id": "a", "secret_access_key": "c"},
                    },
                ]
            ),
            "regions[1].credentials",
            "the same root credentials",
            id="other-credentials-of-regions-that-replicate",
        ),
        pytest.param(
            replicating(settings={"geo": {"secret": "hush"}}),
            "regions[0].settings.geo.secret",
            "is controlled by `replicate`",
            id="owned-geo-setting",
        ),
        pytest.param(
            replicating({"nodes": members(1, geo_port=9004)}),
            "regions[1].nodes[0].geo_port",
            "port 9004, which is already used by regions[0].nodes[0].geo_port",
            id="taken-geo-port",
        ),
        pytest.param(
            node(geo_port=9004), "regions[0].nodes[0].geo_port", "replicate: true", id="no-others"
        ),
        pytest.param(
            replicating({"nodes": members(1, geo_port=70000)}),
            "regions[1].nodes[0].geo_port",
            "not a valid port",
            id="big-geo-port",
        ),
        pytest.param(
            replicating(replicate="yes"), "replicate", "true or false", id="bad-replicate"
        ),
        pytest.param(
            replicating(endpoint={"port": 9004}),
            "regions[0].nodes[0].geo_port",
            "which is already used by endpoint.port",
            id="geo-port-of-the-endpoint",
        ),
        pytest.param(
            topology(endpoint={"port": 9001}),
            "endpoint.port",
            "is already used",
            id="taken-endpoint-port",
        ),
        pytest.param(
            topology(endpoint={"port": 0}), "endpoint.port", "not a valid port", id="port-0"
        ),
        pytest.param(topology(endpoint={}), "endpoint.port", "is missing", id="endpoint-nowhere"),
        pytest.param(
            replicating(replicate=False, endpoint={"port": 9300}),
            "endpoint",
            "requires replication",
            id="endpoint-of-independent-regions",
        ),
        pytest.param(
            node(devices=[{"path": "a"}, {"path": "b"}]) | {"substrate": "containers"},
            "regions[0].nodes[0].devices",
            "only one device",
            id="two-devices",
        ),
        pytest.param(node(devices=[]), "regions[0].nodes[0].devices", "is empty", id="no-device"),
        pytest.param(
            region(name="EU west"), "regions[0].name", "is not a valid name", id="bad-name"
        ),
        pytest.param(topology(data="burn"), "data", "keep or delete", id="bad-data"),
        pytest.param(topology(bind="here"), "bind", "not an IP address", id="bad-bind"),
        pytest.param(
            topology(start_timeout_s=0), "start_timeout_s", "greater than 0", id="no-time"
        ),
        pytest.param(
            {
                **region(credentials={"access_key_id": "x", "secret_access_key": "rucket123"}),
                "bind": "0.0.0.0",
            },
            "regions[0].credentials",
            "listen on a loopback address",
            id="default-credentials-in-public",
        ),
        pytest.param(
            topology(substrate="moon"),
            "substrate",
            "processes, containers, hosts or",
            id="bad-substrate",
        ),
        pytest.param(topology(image="rucket:1"), "image", "applies only to", id="image-of-process"),
        pytest.param(contained(image=""), "image", "not be empty", id="empty-image"),
        pytest.param(
            contained(regions=[{**REGION, "credentials": DEFAULT_CREDENTIALS}]),
            "regions[0].credentials",
            "cannot be used with containers",
            id="default-credentials-in-a-container",
        ),
        pytest.param(
            contained(settings={"storage.encryption": {"key_file": "/etc/keys"}}),
            "regions[0].settings.storage.encryption.key_file",
            "containers cannot access",
            id="file-outside-the-container",
        ),
        pytest.param(
            region(settings={"server": {"tls_cert": "/etc/cert.pem"}}),
            "regions[0].settings.server.tls_cert",
            "by the stack's top-level",
            id="tls",
        ),
        pytest.param(
            region(credentials={"access_key_id": "x"}),
            "regions[0].credentials.secret_access_key",
            "is missing",
            id="half-credentials",
        ),
        pytest.param(
            region(settings={"server": {"bind": "0.0.0.0:1"}}),
            "regions[0].settings.server.bind",
            "is determined by the topology's bind",
            id="owned-setting",
        ),
        pytest.param(
            region(settings={"cluster": {"secret": "hush"}}),
            "regions[0].settings.cluster.secret",
            "is determined by the region's nodes",
            id="owned-cluster-setting",
        ),
        pytest.param(
            topology(settings={"logging": "loud"}), "settings.logging", "mapping", id="bad-section"
        ),
        pytest.param(
            topology(settings={"logging": {"level": None}}),
            "settings.logging.level",
            "must be a text",
            id="bad-setting",
        ),
        pytest.param(
            region(buckets=[{"name": "Photos"}]),
            "regions[0].buckets[0].name",
            "not a valid bucket name",
            id="bad-bucket",
        ),
        pytest.param(
            region(buckets=[{"name": "photos", "force_destroy": "yes"}]),
            "regions[0].buckets[0].force_destroy",
            "true or false",
            id="bad-flag",
        ),
        pytest.param(
            region(users=[{"name": "alice"}, {"name": "alice"}]),
            "regions[0].users[1].name",
            "is already used in regions[0].users[0].name",
            id="same-user-twice",
        ),
        pytest.param(
            region(users=[{"name": "alice", "access_keys": -1}]),
            "regions[0].users[0].access_keys",
            "0 or more",
            id="negative-keys",
        ),
    ],
)
def test_a_wrong_topology_is_refused_by_the_keys_name(config: object, path: str, said: str) -> None:
    """The error names the first bad key and says what is wrong with it."""
    with pytest.raises(TopologyError) as refused:
        read_topology(config)

    assert refused.value.path == path
    assert said in refused.value.reason


def test_default_credentials_are_allowed_on_loopback() -> None:
    """What the server allows on loopback, the topology allows."""
    read = read_topology(region(credentials=DEFAULT_CREDENTIALS))

    assert read.regions[0].credentials == Credentials("rucket", "rucket123")
    assert "rucket123" not in repr(read)


def test_every_secret_of_the_server_is_known_as_one() -> None:
    """What isn't would lie in a stack's state for all to read."""
    assert settings_page.secrets() - set(SECRET_SETTINGS) == set()
