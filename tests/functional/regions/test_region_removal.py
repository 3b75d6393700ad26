"""A stack removes a region only after the remaining region has intact copies of its data."""

import random
import shlex
from contextlib import ExitStack

import pytest

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.regions.region_removal_processes import RemovedLocalRegion
from rucket_platform.provider.removal.region_removal import decommission_region
from rucket_platform.provider.removal.region_removal_pods import (
    RemovedKubernetesRegion,
    recorded_release,
)
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.pods import SETTINGS
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import rucket_command
from tests.unit.platform.provider.fake_helm import helm  # noqa: F401 -- a fixture
from tests.unit.platform.provider.fake_nodes import FakeSubstrate

EU, US = NAMES
BODY = random.Random(0).randbytes(2 * 1024 * 1024)

pytestmark = pytest.mark.slow


@pytest.fixture
def regions(tmp_path):
    pair = Regions(tmp_path)
    with ExitStack() as stack:
        s3, _ = pair.start(stack)
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key", Body=BODY)
        rucket_output("geo", "verify", "-e", pair.servers[EU].endpoint)
        yield pair


@pytest.fixture(params=["local", "kubernetes"])
def leaving(request, regions, tmp_path):
    settings = regions.servers[EU].config_path
    if request.param == "local":
        node = tmp_path / "eu" / "eu-1"
        node.mkdir(parents=True)
        (node / "rucket.toml").write_text(settings.read_text())
        return RemovedLocalRegion(node.parent, NodeKind(FakeSubstrate()))
    # The fake kubectl runs the pod's command against the real server.
    programs = request.getfixturevalue("helm")
    (programs / "answer").write_text("exit 0\n")
    (programs / "kubectl_answer").write_text(
        f'exec {shlex.join(rucket_command())} $(echo "$@" | '
        f"sed -e 's|.* -- rucket ||' -e 's|{SETTINGS[1]}|{settings}|')\n"
    )
    plan = recorded_release("eu", {"namespace": "store", "start_timeout_s": 5})
    return RemovedKubernetesRegion(plan, HelmReleases())


def damage_object(server):
    blob = max(server.data_dir.rglob("?" * 32), key=lambda path: path.stat().st_size)
    with blob.open("r+b") as file:
        file.seek(len(BODY) // 2)
        file.write(b"damage")


def test_a_damaged_copy_is_repaired_before_the_only_intact_copy_is_removed(regions, leaving):
    damage_object(regions.servers[US])

    decommission_region(leaving, frozenset({US}))
    regions.servers[EU].stop()

    assert regions.client(US).get_object(Bucket="bucket", Key="key")["Body"].read() == BODY


def test_a_region_is_not_removed_while_damage_cannot_be_repaired(regions, leaving):
    for server in regions.servers.values():
        damage_object(server)

    with pytest.raises(ResourceRefused, match=r"lost the data of 1 version.*LOST_REGIONS=eu"):
        decommission_region(leaving, frozenset({US}))
