"""Runs a temporary local cluster for the duration of a test run."""

from __future__ import annotations

import secrets
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import AdminApiError, ServerUnreachable, TargetError
from rucket_platform.settings_file.cluster_section import CLUSTER
from rucket_platform.substrates.ports import find_free_pairs
from rucket_platform.targets.local_server import (
    LocalServer,
    LocalServers,
    generate_root_credentials,
    plan_server,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from pathlib import Path

    from rucket_platform.clients.admin import MemberRecord
    from rucket_platform.targets.target import Target
    from rucket_platform.topology import SettingValue

    Forward = Callable[[int, int, int, int], None]
    """Sets up a proxy between two nodes, given (sender, receiver, listen port, target port).

    The proxy must also forward the next port: listen port + 1 to target port + 1.
    """

_HOST = "127.0.0.1"
_SECRET_BYTES = 32


@dataclass(frozen=True, slots=True)
class NodeLocation:
    """The directory and the wrapper command of a node.

    Attributes:
        command_prefix: A wrapper command that must `exec` the server.
    """

    directory: Path
    command_prefix: tuple[str, ...] = ()


class LocalCluster(LocalServers):
    """The nodes of a local cluster. They are not running until `start` is called."""

    def __init__(
        self,
        locations: Sequence[NodeLocation],
        settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
        forward: Forward | None = None,
    ) -> None:
        members = range(len(locations))
        links = [
            (sender, receiver) for sender in members for receiver in members if sender != receiver
        ]
        ports = list(find_free_pairs(_HOST, 2 * len(locations) + (len(links) if forward else 0)))
        s3_ports = [ports.pop() for _ in members]
        cluster_ports = [ports.pop() for _ in members]
        peer_ports = {
            (sender, receiver): cluster_ports[receiver]
            for sender in members
            for receiver in members
        }
        if forward is not None:
            for sender, receiver in links:
                peer_ports[sender, receiver] = ports.pop()
                forward(sender, receiver, peer_ports[sender, receiver], cluster_ports[receiver])
        names = [f"node-{number + 1}" for number in members]
        secret = secrets.token_hex(_SECRET_BYTES)
        root = generate_root_credentials()
        sections = settings or {}

        def section(sender: int) -> dict[str, SettingValue]:
            peers = [
                f"{names[receiver]}={_HOST}:{peer_ports[sender, receiver]}" for receiver in members
            ]
            generated: dict[str, SettingValue] = {
                "node_id": names[sender],
                "peers": peers,
                "secret": secret,
            }
            return dict(sections.get(CLUSTER, {})) | generated

        super().__init__(
            LocalServer(
                plan_server(
                    location.directory,
                    {**sections, CLUSTER: section(number)},
                    location.command_prefix,
                    name=names[number],
                    ports=(s3_ports[number], s3_ports[number] + 1),
                    root=root,
                )
            )
            for number, location in enumerate(locations)
        )


def combined_target(members: Sequence[Target]) -> Target:
    """Combine the nodes into a single target that has all their endpoints."""
    return replace(
        members[0],
        endpoints=tuple(member.endpoint for member in members),
        metrics=tuple(url for member in members for url in member.metrics),
        pids=tuple(pid for member in members for pid in member.pids),
    )


def fetch_members(members: Sequence[Target]) -> tuple[MemberRecord, ...]:
    """Return the state of all nodes, sorted by name, from the first node that knows the leader.

    Raises:
        TargetError: No node responds or knows the leader.
    """
    reason = ""
    for member in members:
        try:
            records = AdminClient(member.connection()).members()
        except (AdminApiError, ServerUnreachable) as error:
            reason = str(error)
            continue
        if any(record.role == "leader" for record in records):
            return tuple(sorted(records, key=lambda record: record.name))
        reason = "there is no leader"
    raise TargetError(f"no node reports a cluster leader: {reason}")


@contextmanager
def local_cluster(
    locations: Sequence[NodeLocation],
    settings: Mapping[str, Mapping[str, SettingValue]] | None = None,
    forward: Forward | None = None,
) -> Iterator[LocalCluster]:
    """Yield a cluster that is not yet started. On exit, stop it and keep its directories.

    Args:
        locations: The directory of each node. At least three are required.
        settings: Sections for every node's `rucket.toml`.
        forward: Sets up proxies between the nodes. By default, the nodes connect directly.
    """
    cluster = LocalCluster(locations, settings, forward)
    try:
        yield cluster
    finally:
        with interrupts_deferred():
            cluster.stop()
