"""The AWS template with several regions: placement, reachability and changes of instance type."""

import json
import re
from itertools import permutations

import pytest
import yaml

from rucket.config.tables.cluster import ClusterSettings
from rucket.config.tables.geo import GeoSettings
from tests.support.paths import REPOSITORY
from tests.unit.platform import aws_schema
from tests.unit.platform.aws_network import HEALTH_CHECKER_ADDRESS, AwsNetwork, Interface
from tests.unit.platform.aws_stacks import RELEASED, run_program, stack_config, template

OPERATOR, CLIENT, STRANGER = map(Interface, ("203.0.113.7", "198.51.100.9", "203.0.113.99"))
CERTIFICATE = "arn:aws:acm:ap-southeast-1:123456789012:certificate/1"
HOSTS = [f"{region}-{zone}" for region in ("eu", "us") for zone in "abc"]
RUNNING = dict.fromkeys(HOSTS, ("m7g.large", "running"))


@pytest.fixture(scope="module")
def three_regions():
    """The template plus a single server with its own ports and settings, and a reused node name."""
    topology = template()["rucket:topology"]
    node = {"name": "eu-1", "host": "ap-a", "geo_port": 9104, "devices": [{"path": "/mnt/rucket"}]}
    public = {"server": {"public_url": "https://ap.example.com"}}
    overrides = {
        "network": "172.20.0.0/19",
        "instance_type": "m7i.large",
        "certificate": CERTIFICATE,
    }
    config = stack_config(
        template(),
        {
            "regions": {"ap": overrides},
            "on_call": ["arn:aws:iam::123456789012:root"],
            "outgoing": [{"network": "172.20.0.0/19", "port": 9104}],  # repeats a derived rule
        },
        hosts=[*topology["hosts"], {"name": "ap-a", "location": "zone=ap-southeast-1a"}],
        regions=[*topology["regions"], {"name": "ap", "nodes": [node], "settings": public}],
        monitoring={"host": "us-a"},
    )
    return run_program(config)


def nodes_of(report):
    return [one for title, one in report["given"].items() if title.startswith("HostNode ")]


def host_of(node):
    return node["hosts"][node["node"]]["name"]


def test_every_node_reaches_the_addresses_in_its_settings_privately(three_regions):
    network = AwsNetwork(three_regions)
    private = {host.private for host in network.hosts.values()}
    reached = 0

    for node in nodes_of(three_regions):
        regions = GeoSettings(**node["sections"]["geo"]).addresses
        targets = [one for name in regions if name != node["s3_region"] for one in regions[name]]
        if cluster := node["sections"].get("cluster"):
            members = ClusterSettings(**cluster).members
            targets += [members[name] for name in members if name != node["node"]]
        for target in targets:
            assert target.host in private
            assert network.connects(network.hosts[host_of(node)], target.host, target.port)
            reached += 1

    assert reached == 7 * 6


def test_the_preflight_check_and_prometheus_reach_their_targets(three_regions):
    network, given = AwsNetwork(three_regions), three_regions["given"]
    scraped = re.findall(
        r"//([\d.]+):(\d+)", " ".join(given["Monitoring stack-monitoring"]["scraped"])
    )

    for node in given["HostCheck hosts"]["nodes"]:
        source = network.hosts[node["host"]["name"]]
        assert node["reaches"]
        assert all(network.connects(source, *target) for target in node["reaches"])
    assert len(scraped) == 7
    assert all(network.connects(network.hosts["us-a"], host, int(port)) for host, port in scraped)


def test_hosts_reach_only_the_ports_that_they_need_on_each_other(three_regions):
    network = AwsNetwork(three_regions)

    assert network.hosts.keys() == {*HOSTS, "ap-a"}
    for source, target in permutations(network.hosts, 2):
        expected = (
            {9002, 9003} if source[:2] == target[:2] else {9104 if target == "ap-a" else 9004}
        )
        expected |= {9001} if source.startswith("us") else set()
        origin, destination = network.hosts[source], network.hosts[target]
        assert network.open_ports(origin, destination.private) == expected, (source, target)
        assert network.open_ports(origin, destination.public) == set()


def test_only_listed_networks_reach_the_deployment_and_nodes_reach_no_outsider(three_regions):
    network = AwsNetwork(three_regions)

    def open_ports(address):
        return [network.open_ports(one, address) for one in (OPERATOR, CLIENT, STRANGER)]

    assert (len(network.hosts), len(network.balancers)) == (7, 3)
    for host in network.hosts.values():
        assert open_ports(host.public) == [{22, 9000}, set(), set()]
        assert network.open_ports(host, STRANGER.public) == set()
    for balancer in network.balancers.values():
        assert open_ports(balancer.public) == [set(), {443}, set()]


def test_route_53_reaches_the_load_balancers_only_with_the_setting_in_the_manual(three_regions):
    page = (REPOSITORY / "docs/guides/deploy-aws.md").read_text()
    setting = yaml.safe_load(re.search(r"`(dns_failover: \w+)`", page)[1])
    report = run_program(stack_config(template(), setting))
    checker, network = Interface(HEALTH_CHECKER_ADDRESS), AwsNetwork(report)

    for balancer in network.balancers.values():
        assert network.open_ports(checker, balancer.public) == {443}
        assert not network.open_ports(STRANGER, balancer.public)
    assert not any(network.open_ports(checker, host.public) for host in network.hosts.values())
    lists = {one["prefix_list_id"] for one in report["given"].values() if "prefix_list_id" in one}
    assert lists == {"pl-route53-eu-central-1", "pl-route53-us-east-1"}
    closed = AwsNetwork(three_regions)
    assert not any(closed.open_ports(checker, each.public) for each in closed.balancers.values())


def test_each_load_balancer_reaches_only_the_s3_port_of_its_own_region(three_regions):
    network = AwsNetwork(three_regions)
    regions = {"rucket": "eu", "rucket-us-east-1": "us", "rucket-ap-southeast-1": "ap"}

    assert network.hosts.keys() == {*HOSTS, "ap-a"}
    for balancer, region in regions.items():
        for name, host in network.hosts.items():
            ports = network.open_ports(network.balancers[balancer], host.private)
            assert ports == ({9000} if name.startswith(region) else set())


@pytest.mark.parametrize(
    "title",
    [
        "Route rucket-us-east-1-to-eu-central-1",
        "Route rucket-eu-central-1-to-us-east-1",
        "VpcPeeringConnectionAccepter rucket-eu-central-1-us-east-1",
        "SecurityGroupEgressRule rucket-nodes-replication-9004-to-10.21.0.0/16",
        "SecurityGroupIngressRule rucket-us-east-1-nodes-replication-9004-from-10.20.0.0/16",
    ],
)
def test_replication_needs_each_route_and_rule_and_the_nodes_wait_for_them(three_regions, title):
    remaining = [one for one in three_regions["types"] if one != title]
    network = AwsNetwork(three_regions | {"types": remaining})
    dependencies = three_regions["dependencies"]
    direct = dependencies["HostCheck hosts"]

    assert not network.connects(network.hosts["eu-a"], network.hosts["us-a"].private, 9004)
    assert title in {*direct, *(one for each in direct for one in dependencies[each])}


def test_resources_refer_only_to_resources_in_their_own_aws_region(three_regions):
    given = three_regions["given"]
    regions = {
        title.replace(" ", "-", 1): given[title].get("region", "eu-central-1")
        for title, kind in three_regions["types"].items()
        if kind not in {"PrivateKey", "Role", "RolePolicy"}  # These have no region.
    }

    for resource, region in regions.items():
        inputs = dict(given[resource.replace("-", " ", 1)])
        if "peer_vpc_id" in inputs:
            accepter = resource.replace("Connection", "ConnectionAccepter")
            assert regions[inputs.pop("peer_vpc_id")] == inputs["peer_region"] == regions[accepter]
        inputs.pop("vpc_peering_connection_id", None)
        references = set(re.findall(r'"(?:arn:)?([^"]+)"', json.dumps(inputs))) & regions.keys()
        assert {regions[one] for one in references} <= {region}, resource
        assert inputs.get("availability_zone", region).startswith(region)
    assert given["Instance us-a"]["ami"] == "ami-1-us-east-1"


def test_names_and_rules_stay_within_the_limits_of_aws(three_regions):
    given, types = three_regions["given"], three_regions["types"]
    rules = [
        (kind, json.dumps(given[title] | {"description": None}, sort_keys=True))
        for title, kind in types.items()
        if kind.endswith("Rule")
    ]

    assert len(set(rules)) == len(rules)
    for title, kind in types.items():
        if kind in {"LoadBalancer", "TargetGroup"}:  # Pulumi appends 8 of at most 32 characters.
            assert re.fullmatch(r"[a-z0-9-]{1,24}", title.partition(" ")[2])


def test_regions_have_their_own_settings_keys_and_load_balancers(three_regions):
    given, exports = three_regions["given"], three_regions["exports"]
    grant = json.loads(given["RolePolicy rucket-on-call"]["policy"])["Statement"][-1]

    assert given["Instance ap-a"]["instance_type"] == "m7i.large"
    assert given["Listener rucket-ap-southeast-1"]["certificate_arn"] == CERTIFICATE
    assert "certificate_arn" not in given["Listener rucket-us-east-1"]
    assert len(grant["Resource"]) == 3
    assert (exports["replicates"], exports["preferred_region"]) == (True, "eu")
    assert exports["load_balancers"].keys() == {"eu", "us", "ap"}
    names = given["Certificates stack-certificates"]["more_names"]
    assert set(names) == {*exports["load_balancers"].values(), "ap.example.com"}


def test_adding_regions_changes_no_cloud_resource_of_a_released_stack(three_regions):
    kept = {
        title: inputs
        for title, inputs in RELEASED["resources"].items()
        if "on-call" not in title and not re.search("-(metrics|outgoing)-", title)
    }

    assert {title: three_regions["given"].get(title) for title in kept} == kept


def test_each_load_balancer_waits_for_the_internet_gateway_of_its_vpc(three_regions):
    def ancestors(title):
        parents = three_regions["dependencies"].get(title, ())
        return {one for parent in parents for one in (parent, *ancestors(parent))}

    for name in ("rucket", "rucket-us-east-1", "rucket-ap-southeast-1"):
        assert f"InternetGateway {name}" in ancestors(f"LoadBalancer {name}")


def test_regions_that_exchange_no_traffic_are_not_connected():
    report = run_program(stack_config(template(), replicate=False))
    network = AwsNetwork(report)

    assert "VpcPeeringConnection" not in report["types"].values()
    assert network.open_ports(network.hosts["eu-a"], network.hosts["us-a"].private) == set()


def test_a_region_reaches_the_destination_of_its_copies_but_not_the_reverse():
    declared = template()
    eu, _ = declared["rucket:topology"]["regions"]
    eu["buckets"] = [{"name": "photos", "copies": {"regions": ["us"]}}]

    report = run_program(stack_config(declared, replicate=False))

    network = AwsNetwork(report)
    source, destination = network.hosts["eu-a"], network.hosts["us-a"]
    assert network.open_ports(source, destination.private) == {9000}
    assert network.open_ports(destination, source.private) == set()
    assert f"//{destination.private}:9000" in json.dumps(report["given"]["HostNode eu-eu-1"])


def resize(instance_type, instances, **scenario):
    config = stack_config(template(), {"instance_type": instance_type})
    return run_program(config, instances=instances, **scenario)


def test_instances_change_their_type_one_at_a_time_while_the_cluster_allows_it():
    unaffected = {"eu-b": ("m7g.xlarge", "running"), "us-b": ("m7g.large", "stopped")}

    report = resize("m7g.xlarge", RUNNING | unaffected)

    steps = [
        step
        for number, host in enumerate(HOSTS, 1)
        if host not in unaffected
        for step in (f"ok-to-stop {host} at 192.0.2.{number}", f"apply {host}", f"ready {host}")
    ]
    concurrent = {f"apply {host}" for host in unaffected}
    assert [event for event in report["events"] if event not in concurrent] == [*steps, "deploy"]
    assert concurrent <= set(report["events"])


def test_no_further_instance_stops_once_a_node_cannot_be_stopped_safely():
    report = resize("m7g.xlarge", RUNNING, unsafe_hosts=["eu-b"])

    assert report["error"] == "host eu-b was not restarted"
    assert [event for event in report["events"] if event.startswith("apply")] == ["apply eu-a"]


@pytest.mark.parametrize("preview", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_change_of_architecture_is_refused_before_any_instance_stops(preview):
    instances = RUNNING | {"us-c": ("m7i.large", "running")}

    report = resize("m7g.xlarge", instances, preview=preview)

    assert "host us-c cannot change from m7i.large to m7g.xlarge" in report["error"]
    assert preview or report["events"] == []


@pytest.mark.slow
def test_a_preview_of_a_new_instance_type_waits_for_no_node():
    report = resize("m7g.xlarge", RUNNING, preview=True)

    assert sorted(report["events"]) == [*(f"apply {host}" for host in HOSTS), "deploy"]


def test_the_schema_extract_belongs_to_the_pinned_providers():
    lines = (REPOSITORY / "infra/aws/requirements.txt").read_text().splitlines()

    assert json.loads(aws_schema.FILE.read_text())["versions"] == lines[1:]


@pytest.mark.parametrize(
    "arguments",
    [{}, {"vpc_id": 1}, {"vpc_id": "a", "vpc": "a"}, {"vpc_id": "a", "routes": [{"cidr": "a"}]}],
)
def test_the_schema_check_rejects_wrong_arguments(arguments):
    schema = json.loads(aws_schema.FILE.read_text())["RouteTable"]

    with pytest.raises(AssertionError, match="RouteTable"):
        aws_schema.check_arguments("RouteTable", arguments, schema)
