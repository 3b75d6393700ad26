"""One node with several disks, awkward paths, a low port and backups, on a host with umask 077.

The tests share the node and run in order.
"""

import errno
import shlex
import shutil
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass
from typing import Any

import pytest

from rucket_platform.clients.health import Health, probe
from rucket_platform.wait import wait_until
from tests.deploy.project import create_bucket
from tests.hosts.deployment import FAILED, WAIT_S_MAX, Deployment, declared
from tests.hosts.docker_service import start_docker
from tests.hosts.machines import DISK
from tests.hosts.python_image import save_python

pytestmark = pytest.mark.timeout(900)
_FIRST_DISK = """/mnt/My 100%n $HOME ${USER} "a" 'b' \\n;"""
_DATA = f"{_FIRST_DISK}/rucket"
_SECOND_DISK = "/mnt/second disk\\"
_IN_HOME = "/home/alice/my %h blobs"
_BACKUP = "/srv/back up"
_PORT = 80
_FRONT_PORT = 443


@dataclass
class Node:
    deployment: Deployment

    @property
    def address(self) -> str:
        return self.deployment.host["eu-1"]

    def run(self, script: str, *words: str) -> str:
        """Run `script` on the host with `words` as its arguments."""
        command = shlex.join(["sh", "-ec", script, "sh", *words])
        return self.deployment.machines.run(self.address, command)

    def mount(self, path: str) -> None:
        disk = f"{DISK}/{(_FIRST_DISK, _SECOND_DISK).index(path)}"
        self.run('mkdir -p -m 755 "$1" "$2"; mount --bind "$1" "$2"', disk, path)

    def declare(self) -> None:
        devices: list[dict[str, Any]] = [
            {"path": _DATA, "weight": 0},
            {"path": _SECOND_DISK},
            {"path": _IN_HOME, "storage_classes": ["STANDARD_IA"], "allow_root_disk": True},
        ]
        settings = {"backup": {"target": _BACKUP}, "server": {"workers": 1}}
        node = {"name": "eu-1", "host": "a", "port": _PORT, "metrics_port": 9001}
        region = {"name": "eu", "nodes": [{**node, "devices": devices, "settings": settings}]}
        hosts = [{"name": "a", "address": self.address}]
        stack = {"substrate": "hosts", "data": "delete", "start_timeout_s": 180}
        stack["endpoint"] = {"port": _FRONT_PORT, "hosts": ["a"]}
        self.deployment.project.declare(
            {**stack, "allow_plain_http": True, "hosts": hosts, "regions": [region]}
        )

    def wait_until_ready(self) -> None:
        wait_until(
            lambda: probe(f"http://{self.address}:{_PORT}", timeout_s=2.0) is Health.READY,
            timeout_s=WAIT_S_MAX,
            description="the node to be ready",
        )


_ENGINES = [pytest.param(name, marks=pytest.mark.long) for name in ("podman", "docker")]


@pytest.fixture(scope="module", params=["python", *_ENGINES])
def node(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Node]:
    needed = {"python": (), "podman": ("podman", "crun"), "docker": ("dockerd", "crun", "jq")}
    if not all(map(shutil.which, needed[request.param])):
        pytest.skip(f"needs {', '.join(needed[request.param])}")
    with declared(tmp_path_factory.mktemp("hosts"), machine_count=1) as deployment:
        made = Node(deployment)
        if request.param == "docker":
            made.run("rm -f /usr/bin/podman")
            start_docker(deployment, made.address)
        if request.param != "python":
            made.run("rm -f /usr/bin/python3* /usr/local/bin/python3*")
            save_python(deployment.directory / "python.tar")
            deployment.terminal.type("export RUCKET_PYTHON_IMAGE=~/python.tar")
        made.run("echo 'umask 077' > /root/.bashrc; mkdir -p -m 700 /home/alice")
        assert made.run("umask") == "0077\n"
        made.declare()
        yield made


def test_the_first_up_refuses_a_disk_that_is_not_mounted(node: Node) -> None:
    node.mount(_SECOND_DISK)

    refused = node.deployment.terminal.type("make up", expect=FAILED).err

    assert f"{_DATA} is on the root disk" in refused
    assert node.run('test ! -e "$1"; test ! -e /etc/rucket', _FIRST_DISK) == ""


def test_objects_and_scheduled_backups_reach_their_disks(node: Node) -> None:
    node.mount(_FIRST_DISK)
    node.deployment.terminal.type("make up")
    (client,) = node.deployment.clients()
    create_bucket(client, "photos")

    client.put_object(Bucket="photos", Key="hot", Body=bytes(2_000_000))
    client.put_object(
        Bucket="photos", Key="cold", Body=bytes(2_000_000), StorageClass="STANDARD_IA"
    )

    for device in (_SECOND_DISK, _IN_HOME):
        assert node.run('find "$1" -type f -size +1500k', device), device
    wait_until(
        lambda: bool(node.run('find "$1" -type f -path "*/backups/*" || true', _BACKUP)),
        timeout_s=WAIT_S_MAX,
        description="the first scheduled backup",
    )
    assert node.run("systemd-analyze verify /etc/systemd/system/rucket.service 2>&1") == ""
    assert "photos" in node.run("rucket admin bucket list")


def test_the_load_balancer_accepts_connections_while_it_restarts(node: Node) -> None:
    main_pid = "systemctl show --property MainPID rucket-front"
    before, refusals = node.run(main_pid), 0
    node.run("rm /etc/rucket-front/front/applied")

    with ThreadPoolExecutor(1) as threads:
        up = threads.submit(node.deployment.terminal.type, "make up")
        while not wait([up], timeout=0.05).done:
            # A connection that is queued on a socket as it closes is reset, but not refused.
            with socket.socket() as client:
                refusals += client.connect_ex((node.address, _FRONT_PORT)) == errno.ECONNREFUSED
        up.result()

    assert refusals == 0
    assert node.run(main_pid) != before
    assert "standby" not in node.run("ls /etc/systemd/system")


def test_a_node_stays_down_until_its_data_disk_is_mounted_again(node: Node) -> None:
    node.run('systemctl stop rucket; umount "$1"', _FIRST_DISK)
    # The server could write here, as it can after an earlier release has filled the root disk.
    node.run('install -d -o rucket "$1"', _DATA)

    refused = node.deployment.terminal.type("make up", expect=FAILED).err
    node.run("sed -i 's/^seconds=[0-9]*$/seconds=0/' /etc/rucket/check-mounts")
    node.run("! systemctl start rucket")

    assert f"no disk is mounted at {_FIRST_DISK}" in refused
    wait_until(
        lambda: f"No disk is mounted at {_FIRST_DISK}" in node.run("journalctl -u rucket"),
        timeout_s=WAIT_S_MAX,
        description="the log to name the disk",
    )
    assert node.run('ls -A "$1"', _DATA) == ""
    node.mount(_FIRST_DISK)
    node.wait_until_ready()


def test_a_node_starts_without_a_further_disk_and_writes_nothing_in_its_place(node: Node) -> None:
    node.run('systemctl stop rucket; umount "$1"; systemctl start rucket', _SECOND_DISK)
    node.wait_until_ready()
    (client,) = node.deployment.clients()

    assert len(client.get_object(Bucket="photos", Key="cold")["Body"].read()) == 2_000_000
    assert node.run('ls -A "$1"', _SECOND_DISK) == ""
    node.mount(_SECOND_DISK)


def test_down_erases_all_devices_and_keeps_the_backups(node: Node) -> None:
    node.deployment.terminal.type("make down")

    node.run('for path; do test ! -e "$path"; done', _DATA, _IN_HOME, "/usr/local/bin/rucket")
    assert node.run('ls -A "$1"', _SECOND_DISK) == ""
    assert node.run('ls -A "$1"', _BACKUP) != ""
