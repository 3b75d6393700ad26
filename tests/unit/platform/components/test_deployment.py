"""What the provider is told of nodes that know each other."""

from rucket.config.tables.cluster import ClusterSettings
from rucket.config.tables.geo import GeoSettings
from rucket_platform.provider.regions.certificate_authority import create_ca, issue
from tests.unit.platform.resource_inputs import given, up_and_preview


def test_members_know_each_other_and_share_a_secret() -> None:
    """The server takes what each is told; buckets and users may be made through any of them."""
    resources = given("cluster")

    names = [f"home-{number}" for number in (1, 2, 3)]
    sections = [resources[f"Node home-{name}"]["sections"] for name in names]
    members = [ClusterSettings(**one["cluster"]) for one in sections]
    assert [member.node_id for member in members] == names
    assert [str(address) for address in members[0].members.values()] == [
        "127.0.0.1:9052",
        "127.0.0.1:9062",
        "127.0.0.1:9072",
    ]
    assert len({one["cluster"]["secret"] for one in sections}) == 1
    assert not any("geo" in one for one in sections)
    connection = resources["Contents home"]["connection"]["value"]
    assert connection["other_endpoints"] == ["http://home-home-2", "http://home-home-3"]


def test_regions_that_replicate_know_each_other_and_have_the_same_credentials() -> None:
    """The server takes what each is told; one endpoint leads to them in order."""
    resources = given("local")

    nodes = [resources[f"Node {name}"] for name in ("eu-eu-1", "us-us-1")]
    sections = [node["sections"]["geo"] for node in nodes]
    addresses = ["eu-central-1=127.0.0.1:9004", "us-east-1=127.0.0.1:9014"]
    assert [GeoSettings(**one).regions for one in sections] == [tuple(addresses)] * 2
    assert [one["bind"] for one in sections] == ["127.0.0.1:9004", "127.0.0.1:9014"]
    assert not any("certificate" in node for node in nodes)  # unless the stack file has `tls`
    (secret,) = {one["secret"] for one in sections}
    assert len(secret) == 64
    assert len({(node["access_key_id"], node["secret_access_key"]) for node in nodes}) == 1
    regions = resources["Endpoint local-endpoint"]["regions"]
    assert regions == ["eu=http://eu-eu-1", "us=http://us-us-1"]


def test_the_regions_template_has_two_clusters_that_replicate():
    resources = given("regions")

    nodes = [one["sections"] for name, one in resources.items() if name.startswith("Node ")]
    assert [len(ClusterSettings(**node["cluster"]).members) for node in nodes] == [3] * 6
    assert len({node["cluster"]["secret"] for node in nodes}) == 2
    for node in nodes:
        addresses = GeoSettings(**node["geo"]).addresses
        assert {name: len(all_) for name, all_ in addresses.items()} == {
            "eu-central-1": 3,
            "us-east-1": 3,
        }


def test_absent_outputs_do_not_make_an_unchanged_stack_differ_in_a_preview():
    """The stack has no sealing key, no CA of its own, and no Grafana."""
    supplied = issue(create_ca("test"), ["s3.example.com"])
    tls = {"certificate": supplied.certificate, "key": supplied.key}

    deployed, previewed = up_and_preview(
        "hosts", tls=tls, monitoring={"host": "eu-a"}, settings={"metrics": {"bind": "0.0.0.0"}}
    )

    assert deployed[1]["monitoring"]["grafana"] is None
    assert previewed == deployed


def test_other_regions_use_the_replication_address_of_a_host():
    hosts = [
        {"name": "a", "address": "192.0.2.1", "replication_address": "fd00::1"},
        {"name": "b", "address": "192.0.2.2"},
    ]
    regions = [{"name": name, "nodes": [{"name": "n", "host": name}]} for name in "ab"]

    resources = given("hosts", hosts=hosts, regions=regions)

    geo = resources["HostNode a-n"]["sections"]["geo"]
    assert (geo["regions"], geo["bind"]) == (["a=[fd00::1]:9004", "b=192.0.2.2:9004"], "[::]:9004")
    assert [node["reaches"] for node in resources["HostCheck hosts"]["nodes"]] == [
        [["192.0.2.2", 9004]],
        [["fd00::1", 9004]],
    ]
