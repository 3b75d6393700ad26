"""Two regions that replicate, on five nodes of Kubernetes, and what an operator does to them."""

from __future__ import annotations

import os
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from chaos.clients.workload import connect
from rucket_platform.stacks.automation import Engine
from rucket_platform.stacks.outputs import read_outputs
from rucket_platform.stacks.workspace import open_workspace
from rucket_platform.substrates.pods import Pods, is_ready
from rucket_platform.targets.stack import target_of
from rucket_platform.tools.install import ensure_tools
from rucket_platform.wait import wait_until
from tests.deploy.project import STACK, Project
from tests.hosts.fleet import PROGRESS, Marks
from tests.kubernetes.commands import run
from tests.kubernetes.images import NEXT_IMAGE, RUCKET_IMAGE
from tests.kubernetes.regions import REGIONS, VOLUME_BYTES, declare_regions, service_of

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket_platform.targets.target import Target
    from tests.kubernetes.cluster import Cluster

NODE_COUNT: Final = 5
_TIMEOUT_S: Final = 1800.0
_REGION_PORT: Final = "9004"


class PodFleet:
    """The stack, with the methods of `tests.hosts.fleet.Fleet`.

    Args:
        directory: For its project and its state.
        cluster: With `NODE_COUNT` nodes.
        log: A file for what its commands say.
    """

    def __init__(self, directory: Path, cluster: Cluster, log: Path) -> None:
        self._cluster, self._log = cluster, log
        self._project = Project(directory / "project")
        self._topology = declare_regions(cluster)
        self._marks: Marks | None = None
        # Not the first node, by which clients reach Services.
        self._lost = cluster.nodes[1]
        os.environ.update(self._project.environment())  # for what looks the stack up here

    @contextmanager
    def entrances(self) -> Iterator[Target]:
        """Bring the stack up; give the Service of each region."""
        self._cluster.load_next_image()
        self._make("up")
        engine = Engine(open_workspace(STACK), ensure_tools(PROGRESS), PROGRESS)
        target = target_of(STACK, read_outputs(engine.outputs()))
        joint = replace(target, endpoints=tuple(map(service_of, REGIONS)))
        self._marks = Marks([connect(joint.connection(), one) for one in joint.endpoints])
        self.await_recovery()
        yield joint

    def grow(self) -> None:
        """Give each region a pod on every node."""
        for region in self._topology["regions"]:
            region["kubernetes"]["replicas"] = NODE_COUNT
        self._make("up")

    def upgrade(self) -> None:
        """Have all pods run the next release."""
        self._topology["image"] = NEXT_IMAGE
        self._make("up")

    def roll_back(self) -> None:
        """Have all pods run the release before."""
        self._make("rollback")
        self._topology["image"] = RUCKET_IMAGE

    def reboot(self) -> None:
        """One node after another, each after a drain, as kured does it."""
        for node in self._cluster.nodes:
            run("kubectl", "drain", node.name, "--delete-emptydir-data", f"--timeout={_TIMEOUT_S}s")
            self._cluster.cut_power(node)
            node.switch_on()
            run("kubectl", "uncordon", node.name)
            self._await_pods()

    def lose(self) -> None:
        """Cut the power of a node, whose disks are lost."""
        self._cluster.cut_power(self._lost)

    def replace(self) -> None:
        """Have a node with empty disks take the name of the lost one."""
        for region in REGIONS:
            for pod in Pods(region, region).all():
                if pod["spec"]["nodeName"] == self._lost.name:
                    name = pod["metadata"]["name"]
                    run(
                        "kubectl",
                        "-n",
                        region,
                        "delete",
                        f"pvc/data-{name}",
                        f"pod/{name}",
                        "--force",
                    )
        self._lost.switch_on()
        run("kubectl", "wait", f"node/{self._lost.name}", "--for=condition=Ready", "--timeout=5m")
        for region in REGIONS:
            self._cluster.add_volume(self._lost, region, VOLUME_BYTES)

    def cut(self) -> None:
        """Let nothing pass between the regions."""
        self._filter("-I")

    def join(self) -> None:
        """Let it pass again."""
        self._filter("-D")

    def await_recovery(self) -> None:
        """Return once all pods are ready, and what one region is given can be read in the other.

        Raises:
            WaitTimeout: That takes too long.
        """
        assert self._marks is not None, "the stack is up"
        self._await_pods()
        self._marks.await_replication()

    def _await_pods(self) -> None:
        def are_ready(name: str, count: int) -> bool:
            return sum(map(is_ready, Pods(name, name).all())) == count

        for region in self._topology["regions"]:
            wait_until(
                partial(are_ready, region["name"], region["kubernetes"]["replicas"]),
                timeout_s=_TIMEOUT_S,
                description=f"all pods of {region['name']} to be ready",
            )

    def _make(self, name: str) -> None:
        self._project.declare(self._topology)
        said = self._project.run(name, timeout_s=_TIMEOUT_S).all
        with self._log.open("a") as log:
            log.write(f"\n=== {name}\n{said}")

    def _filter(self, action: str) -> None:
        for node in self._cluster.nodes:
            # Before the rules of kube-proxy, which accept connections that there are.
            rule = ("-t", "mangle", action, "FORWARD", "-p", "tcp", "-m", "multiport")
            node.run("iptables", "-w", *rule, "--ports", _REGION_PORT, "-j", "DROP")
