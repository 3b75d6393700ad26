"""Which regions hold the same objects, as the settings say."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.config.sources import load_settings
from rucket.model.encoding.bind_address import parse_peer_address
from rucket.model.errors import ConfigurationError

SECRET = "s" * 32
PLACES = ["eu=10.0.0.1:9004", "eu=10.0.0.2:9004", "us=10.1.0.1:9004"]


def _load(region="us", **geo):
    return load_settings(None, {"server": {"region": region}, "geo": geo}).geo


def test_a_region_of_several_nodes_is_reached_at_each_of_them():
    """In the order in which they are named."""
    geo = _load(regions=PLACES, secret=SECRET)
    assert {name: [str(place) for place in places] for name, places in geo.addresses.items()} == {
        "eu": ["10.0.0.1:9004", "10.0.0.2:9004"],
        "us": ["10.1.0.1:9004"],
    }
    assert str(geo.bind_address("us")) == "10.1.0.1:9004"


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"regions": PLACES}, "`secret` is missing"),
        ({"regions": PLACES, "secret": "short"}, "needs at least 32"),
        ({"secret": SECRET}, "`regions` is missing"),
        ({"regions": ["eu"], "secret": SECRET}, "REGION=HOST:PORT"),
        ({"regions": ["Eu!=10.0.0.1:1"], "secret": SECRET}, "REGION=HOST:PORT"),
        ({"regions": [*PLACES, PLACES[0]], "secret": SECRET}, "have the same address"),
        ({"regions": [*PLACES, "ap=10.0.0.1:9004"], "secret": SECRET}, "have the same address"),
        (
            {"regions": ["us=127.0.0.1:9000"], "secret": SECRET},
            "server.bind uses port 9000, but geo.regions",
        ),
        (
            {"regions": ["us=127.0.0.1:9001"], "secret": SECRET},
            "metrics.port uses port 9001, but geo.regions",
        ),
        ({"regions": PLACES, "secret": SECRET, "region": "asia"}, "a name from geo.regions"),
        ({"regions": PLACES, "secret": SECRET, "region": "eu"}, "geo.bind is missing"),
        ({"regions": [f"r{n}=10.0.0.1:{n + 1}" for n in range(17)], "secret": SECRET}, "at most"),
    ],
)
def test_what_can_t_be_is_refused_with_the_reason(settings, reason):
    """And never with the secret."""
    with pytest.raises(ConfigurationError) as refused:
        _load(**settings)
    assert reason in str(refused.value)
    assert SECRET not in str(refused.value)


def test_regions_can_have_dns_names():
    geo = {"regions": ["eu=EU.store.test:9004", "us=us.store.test.:9005"], "secret": SECRET}
    settings = load_settings(None, {"server": {"region": "us", "bind": "[::1]:9000"}, "geo": geo})

    assert str(settings.geo.addresses["eu"][0]) == "eu.store.test:9004"
    assert str(settings.region_address) == "[::1]:9005"


@pytest.mark.parametrize(
    "address",
    ["10.0.0.256:1", "a..test:1", "-a.test:1", "a.test", "a.test:0", "u@a.test:1", "a/b:1", "ä:1"],
)
def test_a_malformed_address_is_refused(address):
    with pytest.raises(ConfigurationError, match="IP address or a DNS name"):
        _load(regions=["us=10.0.0.1:1", f"eu={address}"], secret=SECRET)


@given(st.text("aZ09.:-_[]²\n", max_size=12))
def test_a_parsed_address_can_be_parsed_again(text):
    address = None
    with suppress(ValueError):
        address = parse_peer_address(text)
    assert address is None or parse_peer_address(str(address)) == address
