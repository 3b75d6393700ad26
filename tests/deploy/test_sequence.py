"""The shared sequence, with nodes as processes and in containers."""

import os
from contextlib import closing, suppress

import psutil
import pytest

from rucket_platform.clients.container_engine import connect_engine
from rucket_platform.wait import wait_until
from tests.deploy.project import CONTAINERS, IMAGE, PROCESSES, STACK
from tests.deploy.sequence import NODES, REGION, Sequence, Substrate
from tests.support.live_directory import remove_live_directory
from tests.support.server import free_port_pair, free_ports

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


class LocalProcesses(Substrate):
    is_local = True

    def __init__(self, directory):
        self._region = directory / "first" / ".rucket" / STACK / REGION

    def topology(self):
        ports = free_ports(2 * len(NODES))
        nodes = [
            {
                "name": name,
                "port": ports.pop(),
                "metrics_port": ports.pop(),
                "cluster_port": free_port_pair(),
            }
            for name in NODES
        ]
        return {"start_timeout_s": 180, "regions": [{"name": REGION, "nodes": nodes}]}

    def instances(self):
        return set(self._running().values())

    def removals(self):
        return [self._remove_a_majority_of_the_servers, self._remove_files]

    def _remove_a_majority_of_the_servers(self):
        """The first node survives, so Pulumi's requests reach a node that has no quorum."""
        for name in NODES[2:]:
            self._remove_server(name)

    def _remove_files(self):
        """The first node is one of those that bootstrapped the cluster."""
        (self._region / "credentials.json").unlink()
        (self._region / NODES[3] / "rucket.toml").unlink()
        progress = self._region / NODES[0] / "data" / "consensus.json"
        saved = progress.read_bytes()
        remove_live_directory(self._region / NODES[0])
        wait_until(
            lambda: NODES[0] not in self._running(),
            timeout_s=120,
            description="the node without data to stop",
        )
        # The server only sometimes writes this file again in its last seconds.
        progress.parent.mkdir(parents=True, exist_ok=True)
        progress.write_bytes(saved)

    def _running(self):
        names = {str(self._region / name / "rucket.toml"): name for name in NODES}
        return {
            names[process.info["cmdline"][-1]]: str(process.pid)
            for process in psutil.process_iter(["cmdline"])
            # A supervisor's children have the same command line.
            if process.info["cmdline"]
            and process.info["cmdline"][-1] in names
            and _is_session_leader(process)
        }

    def _remove_server(self, name):
        supervisor = psutil.Process(int(self._running()[name]))
        for process in (supervisor, *supervisor.children(recursive=True)):
            with suppress(psutil.NoSuchProcess):
                process.kill()


class LocalContainers(LocalProcesses):
    image = IMAGE

    def _running(self):
        with closing(connect_engine()) as engine:
            return {
                container.labels["rucket.node"]: container.id
                for container in engine.containers.list(ignore_removed=True)
                if "--check" not in container.attrs["Args"]
                and any(
                    mount["Source"].startswith(str(self._region))
                    for mount in container.attrs["Mounts"]
                )
            }

    def _remove_server(self, name):
        with closing(connect_engine()) as engine:
            engine.containers.get(self._running()[name]).remove(force=True)


def _is_session_leader(process):
    try:
        return os.getsid(process.pid) == process.pid
    except ProcessLookupError:
        return False


@pytest.mark.parametrize("substrate", [PROCESSES, CONTAINERS] if IMAGE else [PROCESSES])
def test_a_local_region_survives_the_sequence(substrate, tmp_path):
    adapter = LocalContainers if substrate == CONTAINERS else LocalProcesses

    Sequence(adapter(tmp_path), tmp_path).run()
