"""A Kubernetes on this machine: a control plane, and nodes in as many zones.

It runs in the namespaces that `local.py` makes, and its files are in memory. Tests reach the
addresses of nodes, pods and Services.
"""

import json
import os
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import Any, Final

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from rucket_platform.wait import wait_until
from tests.kubernetes.commands import run, succeeds
from tests.kubernetes.images import NEXT_ARCHIVE
from tests.kubernetes.node import FIRST, SECOND, Node, Site

SERVICES: Final = FIRST.services
_TIMEOUT_S: Final = 240.0
_LOG_LINES: Final = 8
_DNS: Final = """.:53 {{
    bind {address}
    kubernetes cluster.local in-addr.arpa {{
        kubeconfig {kubeconfig} {context}
    }}
}}
test:53 {{
    bind {address}
    file test.zone {{
        reload 1s
    }}
}}
"""


class Cluster:
    """A Kubernetes that `start` brings up and `close` ends; `KUBECONFIG` leads to the first."""

    def __init__(self, directory: Path, node_count: int = 3, site: Site = FIRST) -> None:
        if site == FIRST:
            assert not json.loads(run("ip", "-json", "route")), "this isn't a network of its own"
            self._directory = directory / "cluster"
            self.kubeconfig = Path(os.environ["KUBECONFIG"])
        else:
            self._directory = directory / site.context
            self.kubeconfig = self._directory / "kubeconfig"
        self.site = site
        self._directory.mkdir()
        run("mount", "-t", "tmpfs", "tmpfs", self._directory)
        self._daemons: list[subprocess.Popen[bytes]] = []
        self.nodes = [
            Node(self._directory, number + 1, site, self.kubeconfig) for number in range(node_count)
        ]
        self._volume_numbers = count()
        self._zone_serials = count(1)

    def start(self) -> None:
        """Return once all nodes take pods."""
        bridge = self.site.bridge
        run("ip", "link", "set", "lo", "up")
        # By default a bridge takes the address of a port, and another one when that port goes.
        run("ip", "link", "add", bridge, "address", "02:00:00:00:01:00", "type", "bridge")
        run("ip", "address", "add", f"{self.site.gateway}/24", "dev", bridge)
        run("ip", "link", "set", bridge, "up")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        self._start_control_plane()
        for node in self.nodes:
            run("ip", "route", "add", node.pods, "via", node.address)
            node.switch_on()
        self._route_services()
        wait_until(self._all_take_pods, timeout_s=_TIMEOUT_S, description="all nodes to take pods")

    def close(self) -> None:
        """End all of its processes."""
        for node in self.nodes:
            node.end()
        for daemon in self._daemons:
            daemon.kill()
            daemon.wait()

    @contextmanager
    def beside(self) -> Iterator[Cluster]:
        """A second Kubernetes of one node, of which nothing stays after the block.

        Tests reach both; what is in one reaches nothing of the other.
        """
        other = Cluster(self._directory.parent, 1, SECOND)
        walls = [
            (*rule, "-i", here.bridge, "-j", "REJECT")
            for here, there in ((self.site, other.site), (other.site, self.site))
            for rule in (("FORWARD", "-o", there.bridge), ("INPUT", "-d", there.gateway))
        ]
        for wall in walls:
            run("iptables", "--append", *wall)
        try:
            try:
                other.start()
            except Exception:
                print(other.last_words())
                raise
            yield other
        finally:
            other.close()
            for wall in walls:
                run("iptables", "--delete", *wall)
            run("ip", "link", "delete", other.site.bridge)  # and with it the routes
            run("umount", "--lazy", other._directory)
            other._directory.rmdir()

    def kubectl(self, *arguments: str, text: str = "") -> str:
        """What kubectl prints for this one, with `text` as its input."""
        return run("kubectl", f"--kubeconfig={self.kubeconfig}", *arguments, text=text)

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
        self.kubectl("create", "-f", "-", text=json.dumps(storage_class))
        for node in self.nodes * volumes_per_node:
            self.add_volume(node, name, size_bytes)

    def add_volume(self, node: Node, storage_class: str, size_bytes: int) -> None:
        """Give a class one more."""
        name = f"{storage_class}-{node.name}-{next(self._volume_numbers)}"
        volume = _volume(node, name, storage_class, size_bytes)
        self.kubectl("create", "-f", "-", text=json.dumps(volume))

    def remove_unused_volumes(self) -> None:
        """Remove the volumes that have no claim. Even an empty disk occupies 64 MiB of memory."""
        volumes = json.loads(self.kubectl("get", "pv", "-o", "json"))["items"]
        unused = [one["metadata"]["name"] for one in volumes if one["status"]["phase"] != "Bound"]
        if unused:
            self.kubectl("delete", "pv", *unused, "--wait=false")
        for node in self.nodes:
            for disk in list((node.directory / "disks").glob("*.img")):
                if disk.stem in unused:
                    node.remove_disk(disk.stem)

    def publish_names(self, *records: str) -> None:
        """Replace the records of the DNS zone `test`, which pods can resolve."""
        header = ("$TTL 1", f"@ SOA ns admin {next(self._zone_serials)} 60 60 60 1")
        draft = self._directory / "test.zone.new"
        draft.write_text("\n".join([*header, *records, ""]))
        draft.replace(self._directory / "test.zone")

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

    @property
    def _api_port(self) -> int:
        return 6443 + self.site.number

    def _all_take_pods(self) -> bool:
        """A node has a taint from its first moment until a little after it is ready."""
        found = json.loads(self.kubectl("get", "nodes", "-o", "json"))["items"]
        return len(found) == len(self.nodes) and not any(one["spec"].get("taints") for one in found)

    def _route_services(self) -> None:
        """The kube-proxy of a node leads to them, as it does behind a load balancer."""
        living = next(node for node in self.nodes if node.is_on)
        run("ip", "route", "replace", self.site.services, "via", living.address)

    def _start_control_plane(self) -> None:
        self._write_credentials()
        etcd, peers = (f"http://127.0.0.1:{port + 10 * self.site.number}" for port in (2379, 2380))
        self._start(
            "etcd",
            *("--data-dir=etcd", "--unsafe-no-fsync", f"--listen-peer-urls={peers}"),
            *(f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}"),
        )
        self._start(
            "kube-apiserver",
            *(f"--etcd-servers={etcd}", f"--advertise-address={self.site.gateway}"),
            *("--cert-dir=.", "--token-auth-file=tokens.csv", "--authorization-mode=RBAC"),
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            f"--service-cluster-ip-range={self.site.services}",
            f"--secure-port={self._api_port}",
            "--kubelet-preferred-address-types=InternalIP",
            "--watch-cache=false",  # which takes a newer etcd
        )
        wait_until(
            lambda: succeeds("kubectl", f"--kubeconfig={self.kubeconfig}", "get", "--raw=/readyz"),
            timeout_s=_TIMEOUT_S,
            description="the API of Kubernetes",
        )
        alone = (f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self._start("kube-scheduler", *alone)
        self._start(
            "kube-controller-manager",
            *alone,
            *("--root-ca-file=apiserver.crt", "--service-account-private-key-file=accounts.key"),
            "--node-monitor-grace-period=25s",
        )
        (self._directory / "Corefile").write_text(
            _DNS.format(
                address=self.site.gateway, kubeconfig=self.kubeconfig, context=self.site.context
            )
        )
        self.publish_names()
        self._start("coredns")

    def _write_credentials(self) -> None:
        """One administrator is all users; pods have their accounts, with the chart's roles."""
        key = ec.generate_private_key(ec.SECP256R1())
        pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        (self._directory / "accounts.key").write_bytes(pem)
        token = secrets.token_hex()
        (self._directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        server = {
            "server": f"https://{self.site.gateway}:{self._api_port}",
            # The API server makes it at its start.
            "certificate-authority": str(self._directory / "apiserver.crt"),
        }
        name = self.site.context
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": name, "cluster": server}],
            "users": [{"name": name, "user": {"token": token}}],
            "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
            "current-context": name,
        }
        self.kubeconfig.touch(0o600, exist_ok=False)
        self.kubeconfig.write_text(json.dumps(config))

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
