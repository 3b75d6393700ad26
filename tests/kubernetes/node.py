"""A node of the local Kubernetes: kubelet, containerd and kube-proxy, on a machine of their own.

The machine is a set of namespaces, with a cable to the bridge. Its disks are XFS on loop devices.
"""

import fcntl
import json
import os
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil

from rucket_platform.wait import wait_until
from tests.kubernetes.commands import run
from tests.kubernetes.images import SANDBOX_IMAGE

CGROUPS: Final = "RUCKET_KUBERNETES_CGROUP"
"""The environment variable that names the cgroup below which all pods are."""
CNI_PLUGINS: Final = Path("/usr/lib/cni")

_TIMEOUT_S: Final = 120.0
# By default a cgroup gets the CPU time of one process, on which pods starve on a busy machine.
_PROCESSES_OF_PODS: Final = 10
# XFS_IOC_GOINGDOWN with XFS_FSOP_GOING_FLAGS_NOLOGFLUSH: nothing more reaches the disk.
_SHUT_DOWN: Final = (0x8004587D, struct.pack("I", 2))
_CONTAINERD: Final = """version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"] # which writes to this machine's /opt
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{sandbox}"
restrict_oom_score_adj = true # root may lack CAP_SYS_RESOURCE, and then no pod would start
cni = {{ bin_dir = "{plugins}", conf_dir = "{directory}/cni" }}
"""


@dataclass(frozen=True, slots=True)
class Site:
    """The names and addresses of a Kubernetes, none of which another on this machine has.

    Attributes:
        context: Its name in a kubeconfig.
        node_prefix: What the names of its nodes begin with.
        number: Counts from 0; addresses and ports follow from it.
    """

    context: str
    node_prefix: str
    number: int

    @property
    def bridge(self) -> str:
        return f"{self.node_prefix}s"

    @property
    def gateway(self) -> str:
        """The address on the bridge of control plane, DNS and tests."""
        return self.address(1)

    @property
    def pods(self) -> str:
        return f"{self._network(1)}.0.0/16"

    @property
    def services(self) -> str:
        return f"{self._network(2)}.0.0/16"

    def address(self, number: int) -> str:
        """One on the bridge."""
        return f"{self._network(0)}.0.{number}"

    def pods_of(self, node_number: int) -> str:
        """A node's part of `pods`."""
        return f"{self._network(1)}.{node_number}.0/24"

    def _network(self, offset: int) -> str:
        return f"10.{230 + 10 * self.number + offset}"


FIRST: Final = Site("local", "node", 0)
SECOND: Final = Site("other", "other", 1)


class Node:
    """A node that is switched off; `number` counts from 1."""

    def __init__(self, directory: Path, number: int, site: Site, kubeconfig: Path) -> None:
        self.name = f"{site.node_prefix}-{number}"
        self.address = site.address(10 + number)
        self.pods = site.pods_of(number)
        self.directory = directory / self.name
        self._number, self._site, self._kubeconfig = number, site, kubeconfig
        self._process: subprocess.Popen[bytes] | None = None
        (self.directory / "disks").mkdir(parents=True)
        (self.directory / "cni").mkdir()
        self._write_settings()

    @property
    def is_on(self) -> bool:
        return self._process is not None

    def switch_on(self) -> None:
        """Start it with what its disks have; Kubernetes knows when it is ready."""
        apart = ("--net", "--mount", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child")
        init = Path(__file__).with_name("node_init.sh")
        arguments = (self.name, self.address, self._site.gateway, f"zone-{self._number}")
        log = self.directory / "init.log"
        with log.open("wb") as file:
            self._process = subprocess.Popen(
                ["unshare", *apart, "bash", init, *arguments],
                cwd=self.directory,
                env={**os.environ, "KUBECONFIG": str(self._kubeconfig)},
                stdin=subprocess.PIPE,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        wait_until(lambda: "cable" in log.read_text(), timeout_s=_TIMEOUT_S, description=self.name)
        # The same card after each start, or others would send to the one before for a while.
        card = ("name", "eth0", "address", f"02:00:00:00:00:{self._number:02x}")
        run("ip", "link", "add", self.name, "type", "veth", "peer", *card, "netns", self._pid())
        run("ip", "link", "set", self.name, "master", self._site.bridge, "up")
        assert self._process.stdin is not None
        with self._process.stdin as cable:
            cable.write(b"\n")

    def cut_power(self) -> None:
        """End it at once: no connection is closed, and disks lose what wasn't synced."""
        assert self._process is not None
        run("ip", "link", "delete", self.name)
        disks = sorted((self.directory / "disks").glob("*.img"))
        for disk in disks:
            mounted = os.open(self.files_of(disk.stem), os.O_RDONLY)
            try:
                fcntl.ioctl(mounted, *_SHUT_DOWN)
            finally:
                os.close(mounted)
        self.end()
        wait_until(
            lambda: not any(run("losetup", "--associated", disk) for disk in disks),
            timeout_s=_TIMEOUT_S,
            description=f"the disks of {self.name} to be unmounted",
        )

    def end(self) -> None:
        """Kill all of its processes."""
        if self._process is not None:
            for init in psutil.Process(self._process.pid).children():
                init.kill()
            self._process.wait()
            self._process = None

    def add_disk(self, name: str, size_bytes: int) -> Path:
        """Give it an empty disk; return where the node has it mounted, from now on."""
        place = self.directory / "disks" / name
        place.mkdir()
        disk = place.with_suffix(".img")
        disk.touch()
        os.truncate(disk, size_bytes)
        run("mkfs.xfs", "-q", disk)
        self.run("mount", "-o", "loop", disk, place)
        return place

    def remove_disk(self, name: str) -> None:
        """Unmount a disk, and free its memory."""
        place = self.directory / "disks" / name
        if self.is_on:
            self.run("umount", "--lazy", place)
        place.with_suffix(".img").unlink()
        place.rmdir()

    def enlarge_disk(self, name: str, size_bytes: int) -> None:
        """Do what the driver of a storage class does when a claim grows."""
        place = self.directory / "disks" / name
        os.truncate(place.with_suffix(".img"), size_bytes)
        device = self.run("findmnt", "--noheadings", "--output=SOURCE", place).strip()
        run("losetup", "--set-capacity", device)
        self.run("xfs_growfs", place)

    def files_of(self, disk: str) -> Path:
        """Where this process finds the files on one of its disks."""
        return Path(f"/proc/{self._pid()}/root{self.directory}/disks/{disk}")

    def run(self, *command: str | Path) -> str:
        """Run a command there."""
        return run("nsenter", "--all", f"--target={self._pid()}", *command)

    def _pid(self) -> str:
        assert self._process is not None, f"{self.name} is off"
        (init,) = psutil.Process(self._process.pid).children()
        return str(init.pid)

    def _write_settings(self) -> None:
        (self.directory / "containerd.toml").write_text(
            _CONTAINERD.format(sandbox=SANDBOX_IMAGE, plugins=CNI_PLUGINS, directory=self.directory)
        )
        addresses = {"type": "host-local", "subnet": self.pods, "routes": [{"dst": "0.0.0.0/0"}]}
        plugins = [{"type": "ptp", "ipam": addresses}]
        documents = {
            "cni/pods.conflist": {"cniVersion": "0.4.0", "name": "pods", "plugins": plugins},
            "kubelet.json": self._kubelet_settings(),
            "kube-proxy.json": {
                "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
                "kind": "KubeProxyConfiguration",
                "clientConnection": {"kubeconfig": str(self._kubeconfig)},
                "clusterCIDR": self._site.pods,
                "oomScoreAdj": 0,
                # Zero leaves the limits of this machine as they are.
                "conntrack": {"maxPerCore": 0},
            },
        }
        for name, document in documents.items():
            (self.directory / name).write_text(json.dumps(document))

    def _kubelet_settings(self) -> dict[str, object]:
        return {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            # Nobody but the tests is in this network.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "cgroupDriver": "cgroupfs",
            "cgroupRoot": f"/{_make_cgroup(self.name)}",
            "enforceNodeAllocatable": [],
            "failCgroupV1": False,
            "failSwapOn": False,
            "oomScoreAdj": 0,
            "clusterDNS": [self._site.gateway],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "volumePluginDir": "/var/lib/kubelet/volume-plugins",
            # How full this machine is says nothing about the node.
            "evictionHard": {"memory.available": "0%"},
            "imageGCHighThresholdPercent": 100,
            "nodeStatusUpdateFrequency": "4s",
        }


def cgroup_hierarchies() -> list[Path]:
    """One, or one for each controller in the older arrangement."""
    root = Path("/sys/fs/cgroup")
    if (root / "cgroup.controllers").exists():
        return [root]
    return sorted({found.parent.resolve() for found in root.glob("*/cgroup.procs")})


def _make_cgroup(node: str) -> Path:
    """Each kubelet needs a branch for itself: it ends the pods there that it doesn't know."""
    branch = Path(os.environ[CGROUPS], node)
    for hierarchy in cgroup_hierarchies():
        for group in (hierarchy / branch.parent, hierarchy / branch):
            group.mkdir(exist_ok=True)
            if hierarchy.name == "cpuset":  # which begins without any
                for name in ("cpuset.cpus", "cpuset.mems"):
                    (group / name).write_text((hierarchy / name).read_text())
            elif hierarchy.name == "cgroup":  # where controllers are handed down
                controllers = (group / "cgroup.controllers").read_text().split()
                handed_down = " ".join(f"+{name}" for name in controllers)
                (group / "cgroup.subtree_control").write_text(handed_down)
        for name, of_one_process in (("cpu.shares", 1024), ("cpu.weight", 100)):
            if (weight := hierarchy / branch.parent / name).exists():
                weight.write_text(str(of_one_process * _PROCESSES_OF_PODS))
    return branch
