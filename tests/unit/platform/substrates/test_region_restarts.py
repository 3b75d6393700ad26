"""A change never stops two local regions at the same time."""

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from rucket_platform.errors import NodeStartFailed, PlatformError
from rucket_platform.settings_file.server_config import ServerSettings
from rucket_platform.substrates.local_substrate import LocalSubstrate
from rucket_platform.substrates.substrate import NodePlan, NodeStatus
from tests.support.server import free_port_pair, free_ports
from tests.unit.platform.substrates.stand_in_location import LOOPBACK, SERVER


class Regions:
    """Two independent regions, whose nodes are all changed at once, as the engine does."""

    def __init__(self, directory, size):
        self.journal = directory / "journal"
        self._substrate = LocalSubstrate()
        self._nodes = {}
        for region in ("eu", "us"):
            names = [f"{region}-{number}" for number in range(size)]
            peers = [f"{name}={LOOPBACK}:{free_port_pair()}" for name in names]
            for name in names:
                cluster = {"cluster": {"node_id": name, "peers": peers, "secret": "s"}}
                self._nodes[directory / region / name] = free_ports(2), cluster if size > 1 else {}

    def ensure(self, **behavior):
        """Return each node's observation or error."""
        with ThreadPoolExecutor(len(self._nodes)) as pool:
            return list(pool.map(lambda node: self._ensure(node, behavior), self._nodes))

    def remove(self):
        for directory in self._nodes:
            self._substrate.remove(directory, directory / "data", delete_data=True)

    def _ensure(self, directory, behavior):
        (ports, cluster), region = self._nodes[directory], directory.parent.name
        sections = {**cluster, "stand_in": {"journal": str(self.journal), **behavior}}
        data_dir = str(directory / "data")
        settings = ServerSettings(LOOPBACK, *ports, region, data_dir, "root", "hush", sections)
        command = (sys.executable, str(SERVER))
        plan = NodePlan(region, directory.name, directory, command, settings, start_timeout_s=60)
        try:
            return self._substrate.ensure(plan)
        except PlatformError as error:
            return error


@pytest.fixture
def regions(request, tmp_path):
    created = Regions(tmp_path, request.param)
    try:
        assert {seen.status for seen in created.ensure()} == {NodeStatus.RUNNING}
        created.journal.unlink()
        yield created
    finally:
        created.remove()


@pytest.mark.parametrize("regions", [1, 3], indirect=True)
def test_the_nodes_of_all_regions_restart_one_at_a_time(regions):
    outcomes = regions.ensure(colour="red")

    events = regions.journal.read_text().split()[1::2]
    assert events == ["stopped", "started", "ready"] * len(outcomes)


@pytest.mark.parametrize("regions", [1], indirect=True)
def test_a_failed_restart_leaves_the_other_region_running(regions):
    outcomes = regions.ensure(fail=True)

    (spared,) = (one for one in outcomes if not isinstance(one, NodeStartFailed))
    assert "was left unchanged, because the update of" in str(spared)
    assert regions.journal.read_text().split().count("stopped") == 1
    assert {seen.status for seen in regions.ensure()} == {NodeStatus.RUNNING}
