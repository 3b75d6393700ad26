"""Runs Rucket as a single server or as a cluster."""

import os
import re
import secrets
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import override

import httpx

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.servers.deployment import (
    CERTIFICATE,
    LOOPBACK,
    PRIVATE_KEY,
    Deployment,
    Server,
    create_certificate,
    create_homes,
)
from rucket_platform.clients.admin import AdminClient, MemberRecord
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.installation import scripts_directory
from rucket_platform.settings_file.server_config import ServerSettings, render
from rucket_platform.substrates.ports import find_free_pairs
from rucket_platform.topology import SettingValue

LEADER, FOLLOWER = "leader", "follower"
CAUGHT_UP_TIMEOUT_S = 600.0
METRICS_TIMEOUT_S = 60.0  # Allows for a node with a small share of a core.

Settings = Mapping[str, Mapping[str, SettingValue]]


class Rucket(Deployment):
    """A single server or a cluster. `RUCKET__SECTION__FIELD` variables apply to every node.

    Args:
        program: Another `rucket` executable, such as a baseline.
        settings: Sections for every node's `rucket.toml`.
        prefixes: A wrapper command for each node, which must `exec` the server.
        tls: Whether clients use TLS. Nodes always use TLS between each other.
    """

    def __init__(
        self,
        folder: Path,
        node_count: int = 1,
        *,
        name: str = "Rucket",
        program: Path | None = None,
        settings: Settings | None = None,
        prefixes: Sequence[Sequence[str]] = (),
        tls: bool = False,
        region: str = "us-east-1",
        secret_key: str | None = None,
    ) -> None:
        homes = create_homes(folder, node_count)
        # The metrics port follows the S3 port, and a node needs two ports for its peers.
        ports = find_free_pairs(LOOPBACK, 2 * node_count)
        secret_key = secret_key or secrets.token_hex(20)
        sections = {section: dict(values) for section, values in (settings or {}).items()}
        ca_file = create_certificate(homes[0]) if tls else None
        if tls:
            sections.setdefault("server", {}).update(
                tls_cert=str(homes[0] / CERTIFICATE), tls_key=str(homes[0] / PRIVATE_KEY)
            )
        self.names = [f"node-{number + 1}" for number in range(node_count)]
        peers = [f"{node}={LOOPBACK}:{ports[node_count + n]}" for n, node in enumerate(self.names)]
        cluster_secret = secrets.token_hex(32)
        executable = program.absolute() if program else scripts_directory() / "rucket"
        servers = []
        for number, home in enumerate(homes):
            if node_count > 1:
                sections.setdefault("cluster", {}).update(
                    node_id=self.names[number], peers=peers, secret=cluster_secret
                )
            port, config = ports[number], home / "rucket.toml"
            values = ServerSettings(
                LOOPBACK, port, port + 1, region, str(home / "data"), "bench", secret_key, sections
            )
            config.write_text(render(values))
            prefix = prefixes[number] if prefixes else ()
            servers.append(Server([*prefix, executable, "serve", "-c", config], home, os.environ))
        endpoint = Endpoint(
            name, LOOPBACK, ports[0], "bench", secret_key, region, ports[1:node_count], ca_file
        )
        super().__init__(endpoint, servers, "/minio/health/ready")

    @override
    def configure(self) -> None:
        self.await_caught_up()

    def admin(self, number: int = 0) -> AdminClient:
        """Return a client for a node's admin API."""
        return AdminClient(self.endpoint.node(number).connection())

    def metrics(self, number: int = 0) -> str:
        """Return a node's metrics for `metric_total`, or an empty string if it does not respond."""
        url = f"http://{LOOPBACK}:{self.endpoint.node(number).port + 1}/metrics"
        with suppress(httpx.HTTPError):
            # The URL uses no TLS, and loading the CA bundle would cost CPU time on every call.
            return httpx.get(url, timeout=METRICS_TIMEOUT_S, trust_env=False, verify=False).text
        return ""

    def find(self, role: str) -> int:
        """Return the number of a node with the given role. A single server has every role."""
        found = [] if len(self.servers) > 1 else [0]

        def is_known() -> bool:
            found.extend(self.names.index(m.name) for m in self._members() if m.role == role)
            return bool(found)

        if not found:
            self.wait_until(is_known, f"report a {role}")
        return min(found)

    def await_caught_up(self) -> None:
        """Wait until all nodes are reachable and have applied the whole Raft log."""

        def are_caught_up() -> bool:
            members = self._members()
            return bool(members) and not any(
                member.role == "unreachable" or member.behind_entries for member in members
            )

        if len(self.servers) > 1:
            self.wait_until(are_caught_up, "catch up on all nodes", CAUGHT_UP_TIMEOUT_S)

    def _members(self) -> tuple[MemberRecord, ...]:
        """Return the members as reported by the first node that knows a leader, if any does."""
        for number, server in enumerate(self.servers):
            with suppress(AdminApiError, ServerUnreachable):
                members = self.admin(number).members() if server.process else ()
                if any(member.role == LEADER for member in members):
                    return members
        return ()


def metric_total(metrics: str, name: str) -> float | None:
    """Return the sum of a metric's series, or None if it has none. `name` may include labels."""
    values = re.findall(rf"^{re.escape(name)}(?:{{[^}}]*}})? (\S+)$", metrics, re.MULTILINE)
    return sum(map(float, values)) if values else None
