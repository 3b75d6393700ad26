"""The provider's routing settings, applied to two real replicating regions."""

import secrets
from contextlib import ExitStack
from dataclasses import asdict

import pytest

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.contents.bucket_routing import BucketRoutingKind
from rucket_platform.settings_file.bucket_routing import read_routing
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT, free_ports

pytestmark = pytest.mark.slow
EU, US = NAMES


@pytest.fixture(scope="module")
def regions(tmp_path_factory):
    pair = Regions(tmp_path_factory.mktemp("routing"))
    with ExitStack() as stack:
        pair.start(stack)
        yield [
            Connection(server.endpoint, name, ROOT.access_key, ROOT.secret_key)
            for name, server in pair.servers.items()
        ]


def new_bucket(region):
    return BucketKind(region).create({"bucket": secrets.token_hex(8), "versioning": "Enabled"})[0]


def declare(regions, **settings):
    return {"bucket": new_bucket(regions[0]), "peers": [asdict(regions[1])], **settings}


def drift(kind, state, inputs):
    return set(kind.diff(kind.read(inputs["bucket"], state, inputs).state, inputs))


def test_every_region_applies_the_settings_and_their_removal_before_the_provider_returns(regions):
    kind, remote = map(BucketRoutingKind, regions)
    other = new_bucket(regions[0])
    rule = {"Status": "Enabled", "Destination": {"Bucket": f"arn:aws:s3:::{other}"}}
    documents = read_routing(
        {"replication": {"Rules": [rule]}, "logging": {"TargetBucket": other}}, ""
    )
    inputs = declare(regions, home=US, consistency="Global", reads="Any", **documents)

    name, state = kind.create(inputs)

    assert drift(remote, state, inputs) == drift(kind, state, inputs) == set()

    kind.update(name, state, {"bucket": name, "peers": inputs["peers"]})

    assert drift(remote, state, inputs) == {"consistency", "reads", "replication", "logging"}

    state = kind.update(name, kind.read(name, state, inputs).state, inputs)

    assert not drift(remote, state, inputs)


def test_an_empty_document_causes_no_drift(regions):
    kind, inputs = BucketRoutingKind(regions[0]), declare(regions, logging={}, replication={})

    assert not drift(kind, kind.create(inputs)[1], inputs)


def test_an_unreachable_region_fails_an_update(regions):
    inputs = declare(regions, consistency="Global")
    name, state = BucketRoutingKind(regions[0]).create(inputs)
    inputs["peers"][0]["endpoint"] = f"http://127.0.0.1:{free_ports(1)[0]}"
    impatient = BucketRoutingKind(regions[0], timeout_s=0)

    with pytest.raises(ResourceRefused, match=f"region {US} did not confirm"):
        impatient.update(name, state, {**inputs, "reads": "Any"})


def test_a_failover_is_reported_and_stays_until_the_stack_accepts_it(regions, caplog):
    kind, inputs = BucketRoutingKind(regions[0]), declare(regions, home=EU)
    eu, us = map(AdminClient, regions)
    name, state = kind.create(inputs)
    us.change_placement(name, {"home_region": US})

    with pytest.raises(ResourceRefused, match="could undo a failover"):
        kind.update(name, state, {**inputs, "reads": "Any"})  # There was no refresh.
    state = kind.read(name, state, inputs).state
    kind.preview(state, inputs)

    assert f"The home of bucket {name} is {US}" in caplog.text
    assert eu.placement(name)["home_region"] == US

    accepted = {**inputs, "home": US}
    assert kind.diff(state, accepted)
    kind.update(name, kind.update(name, state, accepted), inputs)

    assert us.placement(name)["home_region"] == EU


def test_a_failover_survives_the_loss_of_the_state(regions):
    inputs, admin = declare(regions, home=EU), AdminClient(regions[0])
    with Buckets(regions[0]) as buckets:
        buckets.client.put_object(Bucket=inputs["bucket"], Key="used", Body=b"")
    admin.change_placement(inputs["bucket"], {"home_region": US})

    with pytest.raises(ResourceRefused, match="could undo a failover"):
        BucketRoutingKind(regions[0]).create(inputs)
