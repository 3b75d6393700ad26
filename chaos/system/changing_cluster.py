"""A local cluster that supports reconfiguring and adding nodes at run time."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from chaos.errors import ChaosError
from chaos.system.group import member_name
from rucket_platform.clients.admin import AdminClient, SafetyCheck
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.settings_file.cluster_section import CLUSTER, member_addresses
from rucket_platform.targets.local_server import LocalServers
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from rucket_platform.targets.local_server import LocalServer

_STEP_TIMEOUT_S = 90.0


class ChangingCluster:
    """Controls the running nodes of a cluster and the nodes that join later.

    Attributes:
        targets: The nodes that have been started.
        problems: A message for each step that did not work as documented.
    """

    def __init__(self, servers: Sequence[LocalServer], node_count: int) -> None:
        self._servers = servers
        self._addresses = member_addresses(servers[0].plan.settings.sections)
        self.problems: list[str] = []
        peers = [f"{name}={self._address(name)}" for name in self._addresses]
        for server in servers[:node_count]:
            server.change_settings(CLUSTER, {"peers": peers[:node_count]})
        self.targets = list(LocalServers(servers[:node_count]).start())

    def admins(self) -> list[AdminClient]:
        """An admin client for each node that has been started."""
        return [AdminClient(target.connection()) for target in self.targets]

    def directories(self) -> list[Path]:
        """The directory of each node, including the nodes that join later."""
        return [server.plan.directory for server in self._servers]

    def logs(self) -> dict[str, bytes]:
        """The log of each node that has been started, by name."""
        return {server.plan.name: server.log for server in self._servers[: len(self.targets)]}

    def await_healthy(self) -> None:
        """Wait until the nodes have agreed on a placement and can all reach each other.

        Raises:
            ChaosError: The wait timed out.
        """
        if not self._await("some nodes cannot reach each other", self._is_healthy):
            raise ChaosError(f"The cluster did not form: {self.problems[-1]}")

    def switch_placement(self, placement: str) -> None:
        """Change `cluster.placement` with a rolling restart.

        Each node is restarted only after the `ok-to-stop` check has passed for that node.
        """
        for number, server in enumerate(self._servers[: len(self.targets)]):
            if not self._await_ok_to_stop(number):
                return
            server.change_settings(CLUSTER, {"placement": placement})
            self.targets[number] = server.start()
        self._await(
            f"the nodes have not agreed on the placement rule {placement}",
            lambda: all(placement in admin.agreed_placement() for admin in self.admins()),
        )

    def grow(self) -> None:
        """Add all remaining nodes to the cluster, then start them at the same time."""
        joining, admin = self._servers[len(self.targets) :], self.admins()[0]
        for server in joining:
            name = server.plan.name

            def is_added(name: str = name) -> bool:
                if name not in admin.node_names():
                    admin.add_node(name, self._address(name))
                return True

            if not self._await(f"{name} could not be added to the cluster", is_added):
                return
        self.targets += LocalServers(joining).start()
        self._await("some nodes cannot reach each other", self._is_healthy)

    def _await_ok_to_stop(self, number: int) -> bool:
        name = member_name(number)
        admin = self.admins()[(number + 1) % len(self.targets)]

        def is_ok() -> bool:
            try:
                reasons = admin.run_check(SafetyCheck.STOP, [name])
            except AdminApiError as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
                # Restart anyway, so that the remaining checks can run against an old release.
                problem = (
                    "the server does not support /_cluster/ok-to-stop, so nodes were "
                    "restarted without a safety check"
                )
                if problem not in self.problems:
                    self.problems.append(problem)
                return self._is_healthy()
            if reasons:
                raise ChaosError(" ".join(reasons))
            return True

        return self._await(f"it is still not safe to stop {name}", is_ok)

    def _is_healthy(self) -> bool:
        return all(
            admin.agreed_placement()
            and len(health := admin.node_health()) == len(self.targets)
            and set(health.values()) <= {"healthy", "warning"}
            for admin in self.admins()
        )

    def _await(self, problem: str, condition: Callable[[], bool]) -> bool:
        """Wait for a condition, and return whether it became true before the timeout.

        After a timeout, `problem` and the last error are added to `problems`.
        """
        last_error = ""

        def is_met() -> bool:
            nonlocal last_error
            try:
                return condition()
            except (AdminApiError, ServerUnreachable, ChaosError) as error:
                last_error = f": {error}"
                return False

        if poll(is_met, timeout_s=_STEP_TIMEOUT_S):
            return True
        self.problems.append(f"{problem} after {_STEP_TIMEOUT_S:g} s{last_error}")
        return False

    def _address(self, name: str) -> str:
        host, port = self._addresses[name]
        return f"{host}:{port}"
