"""The settings of a region of several nodes."""

from __future__ import annotations

import pytest
from pydantic import ValidationError

from rucket.config.settings import Settings
from rucket.config.tables.cluster import ClusterSettings
from rucket.config.tables.discovery import DnsSource, Ec2Source, parse_source

PEERS = ("a=10.0.0.1:9002", "b=10.0.0.2:9002", "c=[fd00::3]:9002")
DNS = "dns:_rucket._tcp.store.test"
SECRET = "0123456789abcdef" * 2


def test_a_server_is_on_its_own_unless_peers_are_named() -> None:
    """Nothing has to be said for that."""
    assert not ClusterSettings().is_enabled


def test_a_member_listens_where_its_peers_reach_it() -> None:
    """At the port that is said, and at the one above it."""
    settings = ClusterSettings(node_id="c", peers=PEERS, secret=SECRET)

    assert settings.is_enabled
    assert str(settings.bind_address) == "[fd00::3]:9002"
    assert str(settings.blob_bind_address) == "[fd00::3]:9003"


def test_a_member_behind_another_address_listens_at_its_own() -> None:
    """Others go on using theirs."""
    settings = ClusterSettings(node_id="a", peers=PEERS, secret=SECRET, bind="0.0.0.0:7000")

    assert str(settings.bind_address) == "0.0.0.0:7000"
    assert str(settings.members["a"]) == "10.0.0.1:9002"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (
            {"peers": PEERS, "secret": SECRET},
            "node_id is '', but must be one of the names in `peers`: a, b, c",
        ),
        ({"node_id": "d", "peers": PEERS, "secret": SECRET}, "node_id is 'd'"),
        ({"node_id": "a", "peers": PEERS}, "`secret` is missing"),
        ({"node_id": "a", "peers": PEERS, "secret": "x" * 31}, "it has 31|has 31 characters"),
        ({"node_id": "a", "peers": PEERS[:2], "secret": SECRET}, "lists 2 nodes"),
        ({"node_id": "a", "peers": (*PEERS, PEERS[0]), "secret": SECRET}, "the same name"),
        (
            {"node_id": "a", "peers": (*PEERS, "d=10.0.0.2:9003"), "secret": SECRET},
            "b at 10.0.0.2:9002 and node d at 10.0.0.2:9003 would use the same port",
        ),
        ({"peers": ("a=nowhere:1",)}, "is not an IP address"),
        ({"peers": ("10.0.0.1:9002",)}, "must have the form NAME=HOST:PORT"),
        ({"peers": ("a=10.0.0.1:65535",)}, "two consecutive ports"),
        ({"secret": SECRET}, "`peers` is missing"),
        ({"peer_keys": [SECRET]}, "`peers` is missing"),
        ({"peer_keys": []}, "0 peer keys are configured. Specify 1 to 4"),
        (
            {"peer_keys": [SECRET, "None"]},
            "key 2 has 4 characters, which is too short. Use at least 32",
        ),
        ({"discover": DNS}, "`secret` is missing"),
        ({"discover": DNS, "peers": PEERS, "secret": SECRET}, "Remove one of the two"),
        ({"discover": DNS, "secret": SECRET, "expect_nodes": 2}, "greater than or equal to 3"),
        ({"discover": "_x._tcp.test", "secret": SECRET}, "not a discovery source. Use dns"),
        ({"discover": "dns:", "secret": SECRET}, "not a discovery source"),
        ({"discover": "dns:a..b", "secret": SECRET}, "'a..b' is not a valid DNS name"),
        ({"discover": "dns:a b", "secret": SECRET}, "'a b' is not a valid DNS name"),
        ({"discover": f"{DNS}:9002", "secret": SECRET}, "remove the port, because the SRV records"),
        (
            {"discover": "dns:a.test:65535", "secret": SECRET},
            "the port must be between 1 and 65534",
        ),
        ({"discover": "ec2:a", "secret": SECRET}, "not a discovery source"),
        (
            {"discover": "ec2:a=b", "secret": SECRET},
            r"needs a \[cluster.ec2\] section\. .* settings `url`, `access_key` and `secret_key`",
        ),
        ({"dns_server": "127.0.0.1"}, "is not a valid HOST:PORT address"),
        ({"dns_server": "169.254.169.254:53"}, "is a cloud metadata service, which Rucket never"),
        ({"ec2": {"url": "http://169.254.169.254/"}}, "A cloud metadata service is not allowed"),
        ({"ec2": {"url": "ftp://ec2.test"}}, "a URL such as"),
        ({"ec2": {"url": "https://ec2.test"}}, "must also set `access_key` and"),
        (
            {"ec2": {"url": "https://ec2.test", "access_key": "KEY"}},
            "one of secret_key and secret_key",
        ),
    ],
)
def test_what_can_not_be_meant_is_said(values, message) -> None:
    """Without repeating the secret."""
    with pytest.raises(ValidationError, match=message) as error:
        ClusterSettings(**values)

    assert SECRET not in str(error.value)


def test_members_that_find_each_other_are_a_region() -> None:
    """Before they have, too: what members can't keep is refused."""
    settings = ClusterSettings(discover=DNS, secret=SECRET)

    assert settings.is_enabled
    assert settings.expect_nodes == 3


@pytest.mark.parametrize(
    ("text", "source"),
    [
        (DNS, DnsSource("_rucket._tcp.store.test", None)),
        (
            "dns:rucket.default.svc.cluster.local:7000",
            DnsSource("rucket.default.svc.cluster.local", 7000),
        ),
        ("dns:rucket.test.", DnsSource("rucket.test", 9002)),
        ("ec2:rucket=store:a=b", Ec2Source("rucket", "store:a=b")),
    ],
)
def test_where_members_are_announced_is_one_text(text, source) -> None:
    """With a port where records have none that is meant."""
    assert parse_source(text) == source


def test_a_cluster_refuses_other_syncs_than_before_the_answer() -> None:
    """Rather than obeyed by one node and not by the others."""
    cluster = {"node_id": "a", "peers": PEERS, "secret": SECRET}
    with pytest.raises(ValidationError, match=r"storage\.sync is not supported in a cluster"):
        Settings(cluster=cluster, storage={"sync": {"data": "periodic"}})
