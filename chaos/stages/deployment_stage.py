"""Starts two local replicating regions, with proxies between them and in front of them."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from chaos.scenario import Requirement
from chaos.stages.server_stage import server_environment
from chaos.system.group import Group, Links
from chaos.system.load_balancer import run_load_balancer
from chaos.system.stage import Stage
from rucket_platform.faults.toxiproxy import run_toxiproxy
from rucket_platform.substrates.ports import find_free
from rucket_platform.targets.local_cluster import combined_target
from rucket_platform.targets.local_deployment import local_deployment

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from chaos.scenario import Scenario
    from rucket_platform.faults.toxiproxy import Proxy

_HOST = "127.0.0.1"
_REGION_COUNT = 2


@contextmanager
def local_deployment_stage(scenario: Scenario, toxiproxy: Path) -> Iterator[Stage]:
    """Start fresh regions for a scenario. The regions reach each other through proxies."""
    with ExitStack() as stack:
        proxies = stack.enter_context(run_toxiproxy(toxiproxy))
        link_proxies: dict[tuple[int, int], tuple[Proxy, ...]] = {}

        def forward(receiver: int, from_port: int, to_port: int) -> None:
            # All regions share the same address list. With only two regions, each proxy still has a
            # single sender.
            link_proxies[1 - receiver, receiver] = (proxies.proxy_to(_HOST, to_port, from_port),)

        environments = [
            stack.enter_context(server_environment(scenario)) for _ in range(_REGION_COUNT)
        ]
        locations = [environment.location for environment in environments]
        deployment = stack.enter_context(local_deployment(locations, scenario.settings, forward))
        targets = deployment.start()
        client_proxies = [
            proxies.proxy_to(_HOST, server.plan.settings.port, port)
            for server, port in zip(
                deployment.servers, find_free(_HOST, _REGION_COUNT), strict=True
            )
        ]
        regions = [
            Stage(target, (proxy,), server, environment)
            for target, proxy, server, environment in zip(
                targets, client_proxies, deployment.servers, environments, strict=True
            )
        ]
        load_balancer = ""
        if Requirement.FRONT in scenario.needs:
            load_balancer = stack.enter_context(
                run_load_balancer([target.endpoint for target in targets])
            )
        yield Stage(
            combined_target(targets),
            tuple(client_proxies),
            _group=Group(regions, Links(link_proxies)),
            _load_balancer=load_balancer,
        )
