"""Starts a local cluster with a proxy on every link and in front of every node."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from chaos.stages.server_stage import server_environment
from chaos.system.changing_cluster import ChangingCluster
from chaos.system.group import Group, Links
from chaos.system.stage import Stage
from rucket_platform.faults.toxiproxy import run_toxiproxy
from rucket_platform.settings_file.cluster_section import CLUSTER
from rucket_platform.substrates.ports import find_free
from rucket_platform.targets.local_cluster import combined_target, local_cluster

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from chaos.scenario import Rebalance, Scenario
    from rucket_platform.faults.toxiproxy import Proxy

MEMBER_COUNTS = (3, 5)
_HOST = "127.0.0.1"


@contextmanager
def local_cluster_stage(scenario: Scenario, toxiproxy: Path, member_count: int) -> Iterator[Stage]:
    """Start a fresh cluster for a scenario.

    Each node reaches its peers through a separate set of proxies, so a link can be cut in a single
    direction or for a single node.
    """
    with ExitStack() as stack:
        proxies = stack.enter_context(run_toxiproxy(toxiproxy))
        link_proxies: dict[tuple[int, int], tuple[Proxy, Proxy]] = {}

        def forward(sender: int, receiver: int, from_port: int, to_port: int) -> None:
            link_proxies[sender, receiver] = (
                proxies.proxy_to(_HOST, to_port, from_port),
                proxies.proxy_to(_HOST, to_port + 1, from_port + 1),
            )

        environments = [
            stack.enter_context(server_environment(scenario)) for _ in range(member_count)
        ]
        locations = [environment.location for environment in environments]
        cluster = stack.enter_context(local_cluster(locations, scenario.settings, forward))
        for server, environment in zip(cluster.servers, environments, strict=True):
            if devices := [{"path": str(path)} for path in environment.devices]:
                server.change_settings("storage", {"devices": devices})
        targets = cluster.start()
        ports = find_free(_HOST, member_count)
        client_proxies = [
            proxies.proxy_to(_HOST, server.plan.settings.port, port)
            for server, port in zip(cluster.servers, ports, strict=True)
        ]
        members = [
            Stage(target, (proxy,), server, environment)
            for target, proxy, server, environment in zip(
                targets, client_proxies, cluster.servers, environments, strict=True
            )
        ]
        yield Stage(
            combined_target(targets),
            tuple(client_proxies),
            _group=Group(members, Links(link_proxies)),
        )


@contextmanager
def changing_cluster_stage(scenario: Scenario, rebalance: Rebalance) -> Iterator[Stage]:
    """Start a fresh cluster without proxies, for a scenario that injects no network faults."""
    with ExitStack() as stack:
        count = rebalance.node_count + rebalance.joining_count
        locations = [
            stack.enter_context(server_environment(scenario)).location for _ in range(count)
        ]
        servers = stack.enter_context(local_cluster(locations, scenario.settings)).servers
        if zones := rebalance.zones:
            for number, server in enumerate(servers):
                server.change_settings(CLUSTER, {"location": f"zone={zones[number % len(zones)]}"})
        cluster = ChangingCluster(servers, rebalance.node_count)
        cluster.await_healthy()
        yield Stage(combined_target(cluster.targets), (), _cluster=cluster)
