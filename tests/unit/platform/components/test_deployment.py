"""What the provider is told of nodes that know each other."""

from rucket.config.cluster import ClusterSettings
from rucket.config.geo import GeoSettings
from tests.unit.platform.resource_inputs import given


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
    assert resources["rucket home"]["other_endpoints"] == "http://home-home-2 http://home-home-3"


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
