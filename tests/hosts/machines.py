"""Machines of their own for tests: each has its systemd, SSH server, address, and files.

They are containers of systemd-nspawn on one bridge. What this machine has installed they see too,
and what they write lies above it, in memory; of its services they start none but SSH. Needs root.
"""

import os
import shutil
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from rucket_platform.wait import wait_until
from tests.support.paths import REPOSITORY

PROGRAMS = ("systemd-nspawn", "sshd", "ip", "ssh-keygen", "ssh")
DISK = "/mnt/disk"
"""A small one that each has for itself, and may fill."""
DISK_MIB = 1200
# The network namespace with the bridge: rules for traffic of this machine do not count there.
_SWITCH = "rkt-test"
_BRIDGE = "bridge"
_NETWORK = "10.243.7"
_START_TIMEOUT_S = 60.0
# Of this machine, but not of its copies: whatever would start, be mounted, or be Rucket's.
_HIDDEN = (
    *("etc/systemd/system", "etc/fstab", "etc/cron.d", "etc/machine-id"),
    *("opt/rucket", "etc/rucket", "var/lib/rucket", "etc/ssh/sshd_config.d"),
    # Each command by SSH would run them, and might wait for a lock that a power cut has left.
    *("root/.bashrc", "root/.bash_profile", "root/.bash_login", "root/.profile"),
)
_NETWORK_UNIT = """[Unit]
Before=ssh.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip address add {address}/24 dev host0
ExecStart=ip link set host0 up
[Install]
WantedBy=multi-user.target
"""
_SSH_UNIT = """[Service]
RuntimeDirectory=sshd
ExecStart={sshd} -D -e
[Install]
WantedBy=multi-user.target
"""
# Containers there have no cgroups, which are those of the machine's systemd alone, and no keyrings.
_PODMAN_RUNTIME = """#!/bin/sh
exec crun --cgroup-manager=disabled "$@"
"""
_PODMAN_SETTINGS = """[containers]
keyring = false
[engine]
cgroup_manager = "cgroupfs"
runtime = "here"
[engine.runtimes]
here = ["/usr/local/bin/crun-here"]
"""
_REBOOT = 133


class Machines:
    """Some machines, which end with `close`.

    Args:
        directory: For what belongs to them; a file system of its own is mounted there.
        count: How many.
    """

    def __init__(self, directory: Path, count: int) -> None:
        self._directory = directory
        self.addresses = [f"{_NETWORK}.{number}" for number in range(11, 11 + count)]
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._has_network = False
        self.ssh_config = directory / "ssh_config"
        self.known_hosts = directory / "known_hosts"
        try:
            self._prepare()
            for address in self.addresses:
                self._make(address)
                self.start(address)
            for address in self.addresses:
                self._wait(address)
        except BaseException:
            self.close()
            raise

    @property
    def ssh(self) -> str:
        """The command that reaches them."""
        return f"ssh -F {self.ssh_config}"

    def run(self, address: str, command: str) -> str:
        """Run a shell command there as root."""
        return _run("ssh", "-F", str(self.ssh_config), address, command)

    def start(self, address: str) -> None:
        """Switch it on."""
        root = self._root(address)
        name = _name(address)
        # Images can't lie above other layers.
        images = root.with_name("images")
        images.mkdir(exist_ok=True)
        nspawn = [
            *("nsenter", f"--net=/run/netns/{_SWITCH}"),
            *("systemd-nspawn", "--quiet", "--boot", "--register=no", "--keep-unit"),
            *(f"--directory={root}", f"--machine={name}", f"--network-bridge={_BRIDGE}"),
            *("--link-journal=no", "--resolv-conf=off", "--console=pipe"),
            f"--bind={images}:/var/lib/containers",
            f"--bind={root.with_name('disk')}:{DISK}",
            f"--bind-ro={REPOSITORY}",  # The overlay omits a checkout in /tmp or on another disk.
        ]
        # Each has a branch of cgroups for itself: services of one name would be mixed up.
        groups = " ".join(str(group / name) for group in _cgroup_roots())
        script = (
            f"for group in {groups}; do mkdir -p $group; echo $$ > $group/cgroup.procs; done; "
            f'while :; do "$@"; [ $? = {_REBOOT} ] || break; done'
        )
        with (self._directory / f"{name}.log").open("ab") as log:
            self._processes[address] = subprocess.Popen(
                ["bash", "-c", script, "machine", *nspawn],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def cut_power(self, address: str) -> None:
        """Have it end at once, without a word to anybody in it, or to others: nobody's connection
        is closed.
        """
        # Deleted, not down: what is left to send would keep it for minutes, and its name with it.
        _run("ip", "-n", _SWITCH, "link", "delete", f"vb-{_name(address)}", may_fail=True)
        process = self._processes.pop(address)
        branch = _cgroup_roots()[0] / _name(address)

        def is_gone() -> bool:
            pids = [
                int(pid)
                for file in branch.rglob("cgroup.procs")
                for pid in file.read_text().split()
            ]
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not pids

        wait_until(is_gone, timeout_s=_START_TIMEOUT_S, description=f"{address} to be gone")
        process.wait()

    def restart(self, address: str) -> None:
        """Switch it on again, and wait until it lets somebody in."""
        self.start(address)
        self._wait(address)

    def replace(self, address: str) -> None:
        """Put a new one where one without power was: it has the address, and nothing else of it."""
        _run("umount", "--lazy", str(self._root(address)))
        _run("umount", "--lazy", str(self._root(address).with_name("disk")))
        shutil.rmtree(self._root(address).parent)
        self._make(address)
        self.restart(address)

    def close(self) -> None:
        """End all of them, and take away what they had."""
        for address in list(self._processes):
            self.cut_power(address)
        for address in self.addresses:
            _run("umount", "--lazy", str(self._root(address)), may_fail=True)
        _run("umount", "--lazy", str(self._directory), may_fail=True)
        if not self._has_network:
            return  # then it is that of another run, whose machines have the same names
        _run("ip", "netns", "delete", _SWITCH, may_fail=True)
        for group in _cgroup_roots():
            for machine in group.glob("rkt-*"):
                branches = sorted(machine.rglob("*/"), reverse=True)
                for branch in (*branches, machine):
                    _run("rmdir", str(branch), may_fail=True)

    def _prepare(self) -> None:
        assert _cgroup_roots(), "no cgroups at /sys/fs/cgroup; `ip netns exec` hides them"
        self._directory.mkdir(parents=True, exist_ok=True)
        _run(
            "mount",
            "-t",
            "tmpfs",
            "-o",
            f"size={max(4, len(self.addresses))}g",
            "tmpfs",
            str(self._directory),
        )
        _run("ip", "netns", "add", _SWITCH)
        self._has_network = True
        inside = ("ip", "-n", _SWITCH, "link")
        _run(*inside, "add", _BRIDGE, "type", "bridge")
        _run(*inside, "set", _BRIDGE, "up")
        cable = ("type", "veth", "peer", "name", "outside", "netns", _SWITCH)
        _run("ip", "link", "add", _SWITCH, *cable)
        _run(*inside, "set", "outside", "master", _BRIDGE, "up")
        _run("ip", "address", "add", f"{_NETWORK}.1/24", "dev", _SWITCH)
        _run("ip", "link", "set", _SWITCH, "up")
        _run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self._directory / "key"))
        self.ssh_config.write_text(
            f"Host {_NETWORK}.*\n"
            f"  User root\n"
            f"  IdentityFile {self._directory / 'key'}\n"
            f"  UserKnownHostsFile {self.known_hosts}\n"
            f"  ConnectTimeout 3\n"
        )

    def _make(self, address: str) -> None:
        root = self._root(address)
        upper, work, disk = (root.with_name(name) for name in ("upper", "work", "disk"))
        for folder in (root, upper, work, disk):
            folder.mkdir(parents=True)
        _run("mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m,mode=755", "tmpfs", str(disk))
        layers = f"lowerdir=/,upperdir={upper},workdir={work}"
        _run("mount", "-t", "overlay", "overlay", "-o", layers, str(root))
        for name in _HIDDEN:
            path = root / name
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
        (root / "etc/machine-id").touch()
        (root / "etc/hostname").write_text(f"host-{address.rpartition('.')[2]}\n")
        (root / "etc/containers").mkdir(exist_ok=True)
        (root / "etc/containers/containers.conf").write_text(_PODMAN_SETTINGS)
        runtime = root / "usr/local/bin/crun-here"
        runtime.write_text(_PODMAN_RUNTIME)
        runtime.chmod(0o755)
        self._let_in(root, address)
        wanted = root / "etc/systemd/system/multi-user.target.wants"
        wanted.mkdir(parents=True)
        sshd = shutil.which("sshd", path="/usr/sbin:/usr/bin")
        units = {
            "address.service": _NETWORK_UNIT.format(address=address),
            "ssh.service": _SSH_UNIT.format(sshd=sshd),
        }
        for name, text in units.items():
            (wanted.parent / name).write_text(text)
            (wanted / name).symlink_to(f"../{name}")
        (wanted.parent / "default.target").symlink_to("/lib/systemd/system/multi-user.target")

    def _let_in(self, root: Path, address: str) -> None:
        for key in (root / "etc/ssh").glob("ssh_host_*"):
            key.unlink()
        host_key = root / "etc/ssh/ssh_host_ed25519_key"
        _run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(host_key))
        (root / "etc/ssh/sshd_config").write_text("PermitRootLogin prohibit-password\n")
        with self.known_hosts.open("a") as known:
            known.write(f"{address} {host_key.with_suffix('.pub').read_text()}")
        home = root / "root/.ssh"
        shutil.rmtree(home, ignore_errors=True)
        home.mkdir(mode=0o700, parents=True)
        shutil.copy(self._directory / "key.pub", home / "authorized_keys")

    def _wait(self, address: str) -> None:
        wait_until(
            lambda: _answers(self.ssh_config, address),
            timeout_s=_START_TIMEOUT_S,
            description=f"{address} to let somebody in",
        )

    def _root(self, address: str) -> Path:
        return self._directory / address / "root"


def _name(address: str) -> str:
    return f"rkt-{address.rpartition('.')[2]}"


def missing_programs() -> list[str]:
    """What this machine lacks to run others."""
    path = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"
    return [program for program in PROGRAMS if shutil.which(program, path=path) is None]


def _answers(config: Path, address: str) -> bool:
    command = ["ssh", "-F", str(config), "-o", "BatchMode=yes", address, "true"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def _cgroup_roots() -> Sequence[Path]:
    """Where systemd keeps its processes apart: one hierarchy, or two in the older arrangement."""
    root = Path("/sys/fs/cgroup")
    if (root / "cgroup.controllers").exists():
        return (root,)
    return [path for path in (root / "systemd", root / "unified") if path.is_dir()]


def _run(*command: str, may_fail: bool = False) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert may_fail or done.returncode == 0, f"{command}: {done.stderr or done.stdout}"
    return done.stdout
