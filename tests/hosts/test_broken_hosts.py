"""The scenarios of `python -m chaos` that break hosts, and take their time."""

from collections.abc import Iterator

import pytest

from tests.hosts.deployment import NAMES, Deployment, declared
from tests.hosts.machines import DISK, DISK_MIB

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """The region, with its data on disks that may be filled."""
    with declared(tmp_path_factory.mktemp("hosts")) as made:
        made.device = f"{DISK}/rucket"
        made.project.declare(made.topology())
        made.terminal.type("make up")
        for address in made.machines.addresses:
            size = made.machines.run(address, f"df --block-size=1M --output=size {made.device}")
            assert int(size.split()[-1]) == DISK_MIB
        yield made


@pytest.mark.parametrize(
    "scenario", ["host-freeze", "host-cut-off", "host-disk-full", "host-reboot"]
)
def test_a_host_that_is_broken_on_purpose_comes_back(deployment: Deployment, scenario: str) -> None:
    """Clients lose nothing, and the others go on."""
    judged = deployment.break_hosts(scenario)

    assert judged.code == 0, judged.all
    assert "to become ready during recovery" in judged.out
    assert deployment.running_count() == len(NAMES)
