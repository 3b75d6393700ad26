"""A Kubernetes on this machine: a control plane, and nodes in as many zones.

It runs in the namespaces that `local.py` makes, and its files are in memory. Tests reach the
addresses of nodes, pods and Services.
"""

import json
import os
import secrets
import subprocess
from itertools import count
from pathlib import Path
from typing import Any, Final

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from rucket_platform.wait import wait_until
from tests.kubernetes.commands import run, succeeds
from tests.kubernetes.images import NEXT_ARCHIVE
from tests.kubernetes.node import BRIDGE, GATEWAY, Node

SERVICES: Final = "10.232.0.0/16"
_PATIENCE_S: Final = 240.0
_LOG_LINES: Final = 8
_DNS: Final = """.:53 {{
    bind {address}
    kubernetes cluster.local in-addr.arpa {{
        kubeconfig {kubeconfig} local
    }}
}}
"""


class Cluster:
    """A Kubernetes that `start` brings up and `close` ends; `KUBECONFIG` leads to it."""

    def __init__(self, directory: Path, node_count: int = 3) -> None:
        assert len(json.loads(run("ip", "-json", "route"))) == 0, "this isn't a network of its own"
        self._directory = directory / "cluster"
        self._directory.mkdir()
        run("mount", "-t", "tmpfs", "tmpfs", self._directory)
        self._kubeconfig = Path(os.environ["KUBECONFIG"])
        self._daemons: list[subprocess.Popen[bytes]] = []
        self.nodes = [Node(self._directory, number + 1) for number in range(node_count)]
        self._volume_numbers = count()

    def start(self) -> None:
        """Return once all nodes take pods."""
        run("ip", "link", "set", "lo", "up")
        # By default a bridge takes the address of a port, and another one when that port goes.
        run("ip", "link", "add", BRIDGE, "address", "02:00:00:00:01:00", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", BRIDGE)
        run("ip", "link", "set", BRIDGE, "up")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        self._start_control_plane()
        for node in self.nodes:
            run("ip", "route", "add", node.pods, "via", node.address)
            node.switch_on()
        self._route_services()
        wait_until(self._all_take_pods, timeout_s=_PATIENCE_S, what="all nodes to take pods")

    def close(self) -> None:
        """End all of its processes."""
        for node in self.nodes:
            node.end()
        for daemon in self._daemons:
            daemon.kill()
            daemon.wait()

    def node(self, name: str) -> Node:
        """The one of that name."""
        return next(node for node in self.nodes if node.name == name)

    def cut_power(self, node: Node) -> None:
        """See `Node.cut_power`; Services are reached by another node from then on."""
        node.cut_power()
        self._route_services()

    def load_next_image(self) -> None:
        """Give all nodes the image of the next release."""
        archive = self._directory.with_name(NEXT_ARCHIVE)
        for node in self.nodes:
            node.run("ctr", "--namespace", "k8s.io", "images", "import", archive)

    def add_storage_class(
        self, name: str, *, volumes_per_node: int, size_bytes: int, is_default: bool = False
    ) -> None:
        """Make a class of local volumes, each a disk of its own that has the volume's name."""
        default = {"storageclass.kubernetes.io/is-default-class": str(is_default).lower()}
        storage_class = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": name, "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": True,
        }
        run("kubectl", "create", "-f", "-", text=json.dumps(storage_class))
        for node in self.nodes * volumes_per_node:
            self.add_volume(node, name, size_bytes)

    def add_volume(self, node: Node, storage_class: str, size_bytes: int) -> None:
        """Give a class one more."""
        name = f"{storage_class}-{node.name}-{next(self._volume_numbers)}"
        volume = _volume(node, name, storage_class, size_bytes)
        run("kubectl", "create", "-f", "-", text=json.dumps(volume))

    def last_words(self) -> str:
        """The ends of the logs of all its programs."""
        logs = sorted([*self._directory.glob("*.log"), *self._directory.glob("*/*.log")])
        return "\n".join(
            line[:300]
            for log in logs
            for line in (
                f"--- {log.relative_to(self._directory)}",
                *log.read_text(errors="replace").splitlines()[-_LOG_LINES:],
            )
        )

    def _all_take_pods(self) -> bool:
        """A node has a taint from its first moment until a little after it is ready."""
        found = json.loads(run("kubectl", "get", "nodes", "-o", "json"))["items"]
        return len(found) == len(self.nodes) and not any(one["spec"].get("taints") for one in found)

    def _route_services(self) -> None:
        """The kube-proxy of a node leads to them, as it does behind a load balancer."""
        living = next(node for node in self.nodes if node.is_on)
        run("ip", "route", "replace", SERVICES, "via", living.address)

    def _start_control_plane(self) -> None:
        self._write_credentials()
        self._start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
        self._start(
            "kube-apiserver",
            *("--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={GATEWAY}"),
            *("--cert-dir=.", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC"),
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            f"--service-cluster-ip-range={SERVICES}",
            "--kubelet-preferred-address-types=InternalIP",
            "--watch-cache=false",  # which takes a newer etcd
        )
        wait_until(
            lambda: succeeds("kubectl", "get", "--raw=/readyz"),
            timeout_s=_PATIENCE_S,
            what="the API of Kubernetes",
        )
        alone = (f"--kubeconfig={self._kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self._start("kube-scheduler", *alone)
        self._start(
            "kube-controller-manager",
            *alone,
            *("--root-ca-file=apiserver.crt", "--service-account-private-key-file=accounts.key"),
            "--node-monitor-grace-period=25s",
        )
        (self._directory / "Corefile").write_text(
            _DNS.format(address=GATEWAY, kubeconfig=self._kubeconfig)
        )
        self._start("coredns")

    def _write_credentials(self) -> None:
        """One administrator is all users; pods have their accounts, with the chart's roles."""
        key = ec.generate_private_key(ec.SECP256R1())
        pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        (self._directory / "accounts.key").write_bytes(pem)
        token = secrets.token_hex()
        (self._directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        server = {
            "server": f"https://{GATEWAY}:6443",
            # The API server makes it at its start.
            "certificate-authority": str(self._directory / "apiserver.crt"),
        }
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "local", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "local", "context": {"cluster": "local", "user": "admin"}}],
            "current-context": "local",
        }
        self._kubeconfig.touch(0o600, exist_ok=False)
        self._kubeconfig.write_text(json.dumps(config))

    def _start(self, *command: str) -> None:
        with (self._directory / f"{command[0]}.log").open("wb") as log:
            self._daemons.append(
                subprocess.Popen(
                    command,
                    cwd=self._directory,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )
            )


def _volume(node: Node, name: str, storage_class: str, size_bytes: int) -> dict[str, Any]:
    there = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": {
            "capacity": {"storage": str(size_bytes)},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": storage_class,
            "local": {"path": str(node.add_disk(name, size_bytes))},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [there]}]}},
        },
    }
