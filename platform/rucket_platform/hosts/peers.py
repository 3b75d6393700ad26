"""Accesses a region's nodes through the agent on each host, so only SSH access is required."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import httpx

from rucket_platform.errors import HostUnreachable, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.restart_lock import RestartLock
from rucket_platform.substrates.peers import admin_client

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.topology import Host

LOST_HOSTS = "RUCKET_LOST_HOSTS"
"""The environment variable that lists the permanently lost hosts, separated by spaces."""


class HostTransport(httpx.BaseTransport):
    """Sends HTTP requests through the agent to the Rucket server on a host.

    Args:
        owner: The node that is expected on the host.
    """

    def __init__(self, host: Host, owner: messages.Owner) -> None:
        self._host = host
        self._owner = owner

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Forward one request."""
        signed: messages.ProxyRequest = {
            "owner": self._owner,
            "method": request.method,
            "path": request.url.raw_path.decode(),
            "headers": dict(request.headers),
            "body": request.read().decode(),
            "timeout_s": request.extensions["timeout"]["read"],
        }
        try:
            response = call(self._host, messages.PROXY_REQUEST, signed)
        except SubstrateError as error:
            raise httpx.ConnectError(str(error)) from error
        return httpx.Response(response["status"], text=response["body"], request=request)


class HostPeers:
    """Implements `Peers` for nodes on hosts.

    Args:
        hosts: The host of each node, by the node's name.
        target_node: The node that is being changed. An error is raised if its settings cannot be
            read, because empty settings would suggest a new node that needs no safety checks.
    """

    def __init__(
        self,
        stack: str,
        region: str,
        hosts: Mapping[str, Host],
        restarts: RestartLock | None = None,
        target_node: str | None = None,
    ) -> None:
        self._stack, self._region, self._hosts, self._target_node = (
            stack,
            region,
            hosts,
            target_node,
        )
        self._restarts = restarts or RestartLock()
        self._errors: dict[str, SubstrateError] = {}
        self._cached_settings: dict[str, Mapping[str, Any]] = {}

    def settings(self, name: str) -> Mapping[str, Any]:
        """See `Peers`."""
        found = self._fetch_settings(name)
        if name == self._target_node and name in self._errors:
            raise self._errors[name]
        return found["settings"]

    def ready(self, names: Sequence[str]) -> list[str]:
        """See `Peers`."""
        with ThreadPoolExecutor(max_workers=max(1, len(names))) as pool:
            responses = list(pool.map(self._fetch_settings, names))
        return [
            name for name, response in zip(names, responses, strict=True) if response["is_ready"]
        ]

    def admin(self, name: str) -> AdminClient | None:
        """See `Peers`."""
        settings = self._cached_settings.get(name) or self._fetch_settings(name)["settings"]
        if not settings:
            return None
        transport = HostTransport(self._hosts[name], self._owner(name))
        return admin_client(settings, f"http://{name}", transport)

    def host_problem(self, name: str) -> str:
        """See `Peers`."""
        error = self._errors.get(name)
        if not isinstance(error, HostUnreachable):
            return "" if error is None else f"{error}."
        return f"{error}. {replacement_advice(self._hosts[name])}"

    @contextmanager
    def region_lock(self) -> Iterator[None]:
        """See `Peers`."""
        with self._restarts.acquire((self._stack, self._region)):
            failed = self._restarts.failed_nodes.get(self._stack)
            if failed is not None:
                raise SubstrateError(
                    f"node {self._region}/{self._target_node} was left unchanged, because the "
                    f"update of {failed} failed. Fix that failure, and run `up` again."
                )
            yield

    def deployment_lock(self) -> AbstractContextManager[None]:
        """See `Peers`."""
        return self.region_lock()

    def halt_rolling_update(self) -> None:
        """Halt the rolling update of the stack, because this node has failed."""
        self._restarts.failed_nodes[self._stack] = f"{self._region}/{self._target_node}"

    def _owner(self, name: str) -> messages.Owner:
        return {"stack": self._stack, "region": self._region, "node": name}

    def _fetch_settings(self, name: str) -> messages.NodeSettings:
        found: messages.NodeSettings = {"settings": {}, "is_ready": False, "sealing_key": None}
        self._errors.pop(name, None)
        if name in self._hosts:
            request = messages.OwnerRequest(owner=self._owner(name))
            try:
                found = call(self._hosts[name], messages.SETTINGS, request)
            except SubstrateError as error:
                self._errors[name] = error
        self._cached_settings[name] = found["settings"]
        return found


def replacement_advice(host: Host) -> str:
    """Return advice on how to proceed without an unreachable host."""
    return (
        "Switch the host on. If it is permanently lost, give its node another `host` or remove "
        f"the node, and run `up` with {LOST_HOSTS}={host.name} in the environment."
    )
