"""The entry point of the agent."""

from __future__ import annotations

from rucket_platform.hosts.agent import (
    certificates,
    disks,
    machine,
    messages,
    node,
    releases,
    server,
    services,
    sites,
)
from rucket_platform.hosts.agent.dispatch import Route, serve

ROUTES = (
    Route(messages.FACTS, machine.facts),
    Route(messages.LISTEN, machine.listen),
    Route(messages.CONNECT, machine.connect),
    Route(messages.REBOOT, machine.reboot),
    Route(messages.INSTALL, releases.install),
    Route(messages.APPLY, node.apply),
    Route(messages.OBSERVE, node.observe),
    Route(messages.SETTINGS, node.settings),
    Route(messages.HIDE, node.hide),
    Route(messages.REMOVE, node.remove),
    Route(messages.INSPECT_DISKS, disks.inspect),
    Route(messages.RETIRE_DISKS, disks.retire),
    Route(messages.ERASE_DISKS, disks.erase),
    Route(messages.INSPECT_SITE, sites.inspect_site),
    Route(messages.WRITE_CLAIM, sites.write_claim),
    Route(messages.READ_KEYS, sites.read_keys),
    Route(messages.WRITE_KEYS, sites.write_keys),
    Route(messages.READ_LEDGER, sites.read_ledger),
    Route(messages.WRITE_LEDGER, sites.write_ledger),
    Route(messages.READ_MASTER_KEYS, sites.read_master_keys),
    Route(messages.WRITE_MASTER_KEYS, sites.write_master_keys),
    Route(messages.PROXY_REQUEST, server.proxy_request),
    Route(messages.INSTALL_CERTIFICATE, certificates.install_certificate),
    Route(messages.START_SERVICES, services.start),
    Route(messages.OBSERVE_SERVICES, services.observe),
    Route(messages.READ_ROUTING, services.routing),
    Route(messages.READ_METRICS, server.read_metrics),
    Route(messages.PIN_REGION, services.routing),
    Route(messages.REMOVE_SERVICES, services.remove),
)


def main() -> None:
    """Handle one request."""
    serve(*ROUTES)
