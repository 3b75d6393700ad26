"""The shared sequence, with nodes on five hosts."""

import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from tests.deploy.sequence import NODES, REGION, Sequence, Substrate
from tests.hosts.deployment import build_release, machines_or_skip

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


class Hosts(Substrate):
    def __init__(self, machines, sockets):
        self._machines, self._sockets = machines, sockets
        self._addresses = dict(zip(NODES, machines.addresses, strict=True))

    def topology(self):
        hosts = [{"name": name, "address": address} for name, address in self._addresses.items()]
        region = {"name": REGION, "nodes": [{"name": name, "host": name} for name in NODES]}
        return {
            "substrate": "hosts",
            "allow_plain_http": True,
            "start_timeout_s": 180,
            "hosts": hosts,
            "regions": [region],
        }

    def environment(self):
        return {"RUCKET_SSH": self._machines.ssh, "XDG_RUNTIME_DIR": str(self._sockets)}

    def instances(self):
        def pid_of(name):
            return self._run(name, "systemctl show --value --property MainPID rucket").strip()

        with ThreadPoolExecutor(len(NODES)) as pool:
            pids = dict(zip(NODES, pool.map(pid_of, NODES), strict=True))
        return {f"{name}/{pid}" for name, pid in pids.items() if pid != "0"}

    def removals(self):
        return [self._remove_a_majority_of_the_services, self._replace_a_host, self._remove_files]

    def _remove_a_majority_of_the_services(self):
        """The first node survives, so Pulumi's requests reach a node that has no quorum."""
        for name in NODES[2:]:
            self._run(name, "systemctl disable --now rucket; rm /etc/systemd/system/rucket.service")

    def _replace_a_host(self):
        """The first node is one of those that bootstrapped the cluster."""
        address = self._addresses[NODES[0]]
        self._machines.cut_power(address)
        self._machines.replace(address)
        # A real replacement takes longer than OpenSSH keeps its connection to the old machine.
        for socket in self._sockets.glob("*/*"):
            socket.unlink(missing_ok=True)

    def _remove_files(self):
        """The nodes keep running without these files, but could not start again."""
        self._run(NODES[1], "rm /opt/rucket/current")
        self._run(NODES[3], "rm -r /etc/rucket")

    def _run(self, name, command):
        return self._machines.run(self._addresses[name], command)


def test_a_region_on_hosts_survives_the_sequence(tmp_path):
    with (
        closing(machines_or_skip(tmp_path / "machines", len(NODES))) as machines,
        tempfile.TemporaryDirectory(dir="/tmp") as sockets,
    ):
        build_release()
        Sequence(Hosts(machines, Path(sockets)), tmp_path).run()
