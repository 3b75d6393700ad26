"""The replication targets and peers that each substrate receives."""

import base64
import json

import pytest

from rucket.config.sources import load_settings
from rucket.config.tables.replication import ReplicationSettings
from tests.unit.platform.resource_inputs import chart_values, given, up_and_preview

PHOTOS = [{"name": "photos", "copies": {"regions": ["us"]}}]
TLS = {"tls": {"existingSecret": "tls"}}


def _items(inputs):
    """The mocks wrap an input that contains a secret."""
    return inputs["items"].get("value", inputs["items"])


def test_the_regions_template_has_a_global_bucket_that_the_other_region_confirms():
    routing = _items(given("regions")["Routing eu"])["replication and routing of state"]

    assert (routing["consistency"], routing["home"]) == ("Global", "eu-central-1")
    assert [peer["s3_region"] for peer in routing["peers"]] == ["us-east-1"]


def test_hosts_reach_every_node_of_the_destination_at_a_certified_address():
    hosts = [{"name": name, "replication_address": f"{name}.vpn"} for name in "abcd"]
    regions = [
        {"name": "eu", "nodes": [{"name": "a", "host": "a"}], "buckets": PHOTOS},
        {"name": "us", "nodes": [{"name": name, "host": name} for name in "bcd"]},
    ]

    deployed, previewed = up_and_preview(
        "hosts", hosts=hosts, regions=regions, replicate=False, endpoint=None, tls={}
    )

    resources, outputs = deployed
    (target,) = ReplicationSettings(**resources["HostNode eu-a"]["sections"]["replication"]).targets
    assert [target.url, *target.fallback_urls] == [f"https://{name}.vpn:9000" for name in "bcd"]
    assert target.ca_pem == outputs["regions"]["us"]["authority"]
    assert "b.vpn" in resources["Certificates hosts-certificates"]["names"]["us/b"]
    assert "replication" not in resources["HostNode us-b"]["sections"]
    assert previewed == deployed


@pytest.mark.parametrize(
    ("source_values", "destination", "url"),
    [
        ({}, {}, "http://us.far.svc:80"),
        (TLS, {"values": {**TLS, "service": {"port": 443}}}, "https://us.far.svc:443"),
        ({}, {"values": TLS}, "https://us.example.com"),
        ({}, {"context": "other"}, "https://us.example.com"),
    ],
)
def test_pods_get_their_targets_from_a_secret(source_values, destination, url, monkeypatch):
    own = {"name": "TZ", "value": "UTC"}
    eu = {"namespace": "near", "endpoint": "https://eu.example.com"}
    eu["values"] = {"extraEnv": [own], **source_values}
    us = {"namespace": "far", "endpoint": "https://us.example.com", **destination}
    regions = [
        {"name": "eu", "kubernetes": eu, "buckets": PHOTOS},
        {"name": "us", "kubernetes": us},
    ]

    resources = given(
        "kubernetes", regions=regions, replicate=False, tls=None, allow_plain_http=True
    )

    values = chart_values(resources, "eu")
    (secret,), (kept, variable, names) = values["extraObjects"], values["extraEnv"]
    assert "eu" in json.loads(names["value"])["regions"].values()
    monkeypatch.setenv(variable["name"], base64.b64decode(secret["data"]["secret"]).decode())
    (target,) = load_settings(None, {}).replication.targets
    key = _items(resources["Contents us"])["key for copy photos/eu/us"]["secret_access_key"]
    assert (kept, target.url, target.secret_key.get_secret_value()) == (own, url, key)
    assert key not in json.dumps(values)
