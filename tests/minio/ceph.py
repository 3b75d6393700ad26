"""Runs Debian's Ceph on loopback: a monitor, an OSD that keeps its data in memory, and RGW."""

import secrets
import shutil
import subprocess
import uuid

import pytest

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.servers.deployment import LOOPBACK, Deployment, Server, create_homes
from tests.minio.programs import COMMAND_TIMEOUT_S
from tests.support.server import free_ports

_PROGRAMS = ("ceph-mon", "ceph-osd", "radosgw")
_CONFIG = """\
[global]
fsid = {fsid}
mon host = v2:{host}:{monitor_port}
public addr = {host}
cluster addr = {host}
ms bind msgr1 = false
ms mon client mode = crc
auth cluster required = none
auth service required = none
auth client required = none
run dir = {home}
crash dir = {home}
admin socket =
log file =
log to stderr = true
mon cluster log file =
mon data = {home}/monitor
mon data avail crit = 0
osd data = {home}/osd
osd objectstore = memstore
memstore device bytes = 2147483648
osd crush chooseleaf type = 0
osd pool default size = 1
osd pool default pg num = 1
osd pool default pgp num = 1
osd pool default pg autoscale mode = off
paxos propose interval = 0.1
rgw data = {home}/gateway
rgw frontends = beast endpoint={host}:{s3_port}
rgw thread pool size = 16
debug rgw = 0
"""


class Ceph(Deployment):
    """There is no manager, so the telemetry module cannot run."""

    def __init__(self, folder):
        if not all(map(shutil.which, _PROGRAMS)):
            pytest.skip("the Debian packages ceph-mon, ceph-osd and radosgw are not installed")
        homes, (s3_port, monitor_port) = create_homes(folder, 3), free_ports(2)
        self._home, self._fsid = homes[0], str(uuid.uuid4())
        self._config = self._home / "ceph.conf"
        ports = {"s3_port": s3_port, "monitor_port": monitor_port}
        self._config.write_text(
            _CONFIG.format(fsid=self._fsid, host=LOOPBACK, home=self._home, **ports)
        )
        self._monitor_address = f"[v2:{LOOPBACK}:{monitor_port}]"
        servers = [
            Server([shutil.which(program), "-f", "-c", self._config, "--id", name], home)
            for program, name, home in zip(_PROGRAMS, ("a", "0", "gateway"), homes, strict=True)
        ]
        key = secrets.token_hex(10), secrets.token_hex(20)
        super().__init__(Endpoint("Ceph", LOOPBACK, s3_port, *key), servers)

    def start(self, *_):
        monitor, osd, gateway = self.servers
        for name in ("monitor", "osd", "gateway"):
            (self._home / name).mkdir()
        monmap = self._home / "monmap"
        members = "--addv", "a", self._monitor_address
        self._run("monmaptool", "--create", "--fsid", self._fsid, *members, monmap)
        self._run("ceph-mon", "--mkfs", "--id", "a", "--monmap", monmap)
        monitor.launch()
        osd_id = str(uuid.uuid4())
        self._run("ceph", "osd", "new", osd_id)
        self._run("ceph-osd", "--mkfs", "--id", "0", "--osd-uuid", osd_id)
        osd.launch()
        gateway.launch()
        self.wait_until(lambda: self.is_ready(0), "become ready")

    def configure(self):
        key = "--access-key", self.endpoint.access_key, "--secret-key", self.endpoint.secret_key
        self._run("radosgw-admin", "user", "create", "--uid=test", "--display-name=test", *key)

    def _run(self, program, *arguments):
        done = subprocess.run(
            [program, "-c", self._config, *arguments],
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        assert done.returncode == 0, done.stderr
