"""Hosts that are hard to reach, unfit or lost: each is named with its remedy, and the region goes
on.
"""

import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.deploy.project import create_bucket
from tests.hosts.deployment import FAILED, NAMES, Deployment, declared, is_one_store
from tests.hosts.machines import DISK

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
_BUCKET = "photos"


@pytest.fixture(scope="module")
def region(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """The region, brought up, and a machine to spare."""
    with declared(tmp_path_factory.mktemp("hosts"), len(NAMES) + 1) as made:
        made.terminal.type("make up")
        create_bucket(made.clients()[0], _BUCKET)
        yield made


@pytest.fixture
def deployment(region: Deployment) -> Iterator[Deployment]:
    """The same; afterwards its nodes have to be the same processes, and to serve."""
    region.project.declare(region.topology())
    before = region.pids()
    yield region
    assert region.pids() == before
    assert is_one_store(region.clients(), _BUCKET)


def _declare_fourth_node(deployment: Deployment, **more: Any) -> str:
    """Return the address of its host."""
    topology, address = deployment.topology(), deployment.machines.addresses[-1]
    topology["hosts"].append({"name": "spare", "address": address})
    topology["regions"][0]["nodes"].append({"name": "eu-4", "host": "spare", **more})
    deployment.project.declare(topology)
    return address


def _has_rucket(deployment: Deployment, address: str) -> bool:
    return bool(deployment.machines.run(address, "ls -d /opt/rucket /etc/rucket || true"))


def test_an_unknown_key_is_refused_with_a_command_that_accepts_it(
    deployment: Deployment, tmp_path: Path
) -> None:
    """Also where OpenSSH is named by a path that has its name in it."""
    machines, address = deployment.machines, deployment.host["eu-2"]
    terminal = deployment.terminal_of(deployment.project)
    program, person = tmp_path / "openssh" / "ssh", tmp_path / "person"
    program.parent.mkdir()
    program.symlink_to(str(shutil.which("ssh")))
    person.write_text("#!/bin/sh\necho yes\n")
    person.chmod(0o755)
    terminal.type(f"export RUCKET_SSH='{program} -F FILE'")
    terminal.type(f"ssh-keygen -f {machines.known_hosts} -R {address}")
    deployment.forget_connections()

    refused = terminal.type("make up", expect=FAILED).err

    assert f"host host-eu-2 ({address}): the SSH host key is unknown" in refused
    assert address not in machines.known_hosts.read_text()
    accepting = re.findall(r"accept it once: (.* true)", refused)[0]
    terminal.type(f"SSH_ASKPASS={person} SSH_ASKPASS_REQUIRE=force {accepting}")
    terminal.type("make up")


def test_a_changed_key_is_refused_with_a_command_that_forgets_the_old_one(
    deployment: Deployment,
) -> None:
    """Also at another port than 22, which OpenSSH notes with the address."""
    machines, topology = deployment.machines, deployment.topology()
    address, known = deployment.host["eu-3"], machines.known_hosts.read_text()
    machines.run(address, "systemd-run /usr/sbin/sshd -D -p 2222")
    of_another = machines.run(deployment.host["eu-1"], "cat /etc/ssh/ssh_host_ed25519_key.pub")
    machines.known_hosts.write_text(f"{known}[{address}]:2222 {of_another}")
    topology["hosts"][-1]["port"] = 2222
    deployment.project.declare(topology)

    refused = deployment.terminal.type("make up", expect=FAILED).err

    assert f"host host-eu-3 ({address}): the SSH host key has changed" in refused
    forgetting = re.findall(r"remove the old key: (.*)", refused)[0]
    deployment.terminal.type(f"{forgetting} -f {machines.known_hosts}")
    assert machines.known_hosts.read_text() == known


def test_a_blocked_port_is_named_by_both_ends(deployment: Deployment) -> None:
    """That one alone, before the new host gets anything."""
    address = _declare_fourth_node(deployment)
    rule = f"INPUT -s {deployment.host['eu-2']} -p tcp --dport 9002 -j DROP"
    deployment.machines.run(address, f"iptables -w -I {rule}")

    refused = deployment.terminal.type("make up", expect=FAILED).err

    deployment.machines.run(address, f"iptables -w -D {rule}")
    (told,) = set(re.findall(r"host \S+ can't reach .*", refused))
    assert told.startswith(f"host host-eu-2 can't reach host spare at {address} port 9002 ")
    assert told.endswith("Open the port between these hosts.")
    assert not _has_rucket(deployment, address)


def test_a_full_disk_is_named_before_anything_changes(deployment: Deployment) -> None:
    """With what it has, and what it takes."""
    address = _declare_fourth_node(deployment, devices=[{"path": f"{DISK}/rucket"}])
    deployment.machines.run(address, f"fallocate --length 300M {DISK}/other")

    refused = deployment.terminal.type("make up", expect=FAILED).err

    deployment.machines.run(address, f"rm {DISK}/other")
    lack = f"{DISK}/rucket has 900 MiB free, but needs 1024 MiB. Free some space"
    assert f"host spare ({address}): {lack}" in refused
    assert not _has_rucket(deployment, address)


def test_a_clock_that_is_apart_is_named(deployment: Deployment) -> None:
    """Machines share the clock of this one, so the Python of one is told another time."""
    libraries = list(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"))
    if not libraries:
        pytest.skip("libfaketime isn't installed")
    address, python = _declare_fourth_node(deployment), "/usr/local/sbin/python3"
    late = f'#!/bin/sh\nLD_PRELOAD={libraries[0]} FAKETIME=-90 exec python3.15 "$@"'
    deployment.machines.run(address, f"echo {shlex.quote(late)} > {python}; chmod +x {python}")

    refused = deployment.terminal.type("make up", expect=FAILED).err

    deployment.machines.run(address, f"rm {python}")
    ((host, apart_s),) = set(re.findall(r"host (\S+) \S+ its clock is (\S+) s behind", refused))
    assert host == "spare"
    assert 80 < float(apart_s) <= 90
    assert "timedatectl set-ntp true" in refused
    assert not _has_rucket(deployment, address)


def test_a_host_is_reached_through_a_jump_host(deployment: Deployment) -> None:
    """One that lets nobody in from elsewhere any more."""
    machines, bastion = deployment.machines, deployment.machines.addresses[-1]
    address, keys = deployment.host["eu-3"], ".ssh/authorized_keys"
    machines.run(address, f"""sed -i.before 's/^/from="{bastion}" /' {keys}""")
    deployment.forget_connections()
    try:
        refused = deployment.terminal.type("make up", expect=FAILED).err
        topology = deployment.topology()
        topology["hosts"][-1]["jump_host"] = bastion
        deployment.project.declare(topology)

        deployment.terminal.type("make up")

        assert f"host host-eu-3 ({address}): the SSH login was denied" in refused
        assert deployment.running_count() == len(NAMES)
    finally:
        deployment.terminal.type(f"ssh -F FILE -J {bastion} {address} mv {keys}.before {keys}")


def test_the_node_of_a_lost_host_is_filled_on_another_one(region: Deployment) -> None:
    """Once the operator has said that it is lost. The last test: it doesn't come back."""
    region.clients()[0].put_object(Bucket=_BUCKET, Key="cat.jpg", Body=bytes(100_000))
    region.machines.cut_power(region.host["eu-2"])
    topology, spare = region.topology(), region.machines.addresses[-1]
    topology["hosts"][1] = {"name": "spare", "address": spare}
    topology["regions"][0]["nodes"][1]["host"] = "spare"
    region.project.declare(topology)

    refused = region.terminal.type("make up STACK=hosts", expect=FAILED).err

    assert "RUCKET_LOST_HOSTS=host-eu-2 make up" in refused
    assert is_one_store(region.clients()[::2], _BUCKET)

    region.terminal.type("RUCKET_LOST_HOSTS=eu-b make up STACK=hosts")

    clients = region.clients()
    assert clients[1].meta.endpoint_url == f"http://{spare}:9000"
    assert clients[1].get_object(Bucket=_BUCKET, Key="cat.jpg")["Body"].read() == bytes(100_000)
    assert is_one_store(clients, _BUCKET)
    assert "test is already up" in region.terminal.type("make up").out
