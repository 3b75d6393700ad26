"""Supports hosts whose addresses are outputs of other resources, such as cloud instances.

The topology declares these hosts by name. Their addresses are unknown in a preview until the
machines exist.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.provider.host_properties import host_properties

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rucket_platform.topology import Host, Topology


@dataclass(frozen=True, slots=True)
class HostAddress:
    """The addresses and SSH key of a host. See `topology.Host`.

    Attributes:
        instance_id: A value that changes when the machine is replaced. `up` then waits for the new
            machine to boot, even if its addresses and its key are the same.
    """

    address: pulumi.Input[str]
    private_address: pulumi.Input[str] | None = None
    host_key: pulumi.Input[str] | None = None
    replication_address: pulumi.Input[str] | None = None
    instance_id: pulumi.Input[str] | None = None

    def properties(self) -> dict[str, pulumi.Input[str]]:
        """Return the fields of `topology.Host` that are set."""
        keys = (key for key in HostAddress.__dataclass_fields__ if key != "instance_id")
        values = {key: getattr(self, key) for key in keys}
        return {key: value for key, value in values.items() if value is not None}


def properties_of(host: Host, addresses: Mapping[str, HostAddress]) -> dict[str, Any]:
    """Return a host's provider properties, with any overrides from `addresses`."""
    override = addresses.get(host.name)
    return {**host_properties(host), **({} if override is None else override.properties())}


def with_addresses[Result](
    topology: Topology,
    addresses: Mapping[str, HostAddress],
    hosts: Iterable[str | None],
    function: Callable[[Topology], Result],
) -> Result | pulumi.Output[Result]:
    """Call the given function with the topology as soon as the hosts' addresses are known.

    The call is immediate if none of these addresses comes from another resource.
    """
    pending = {
        name: addresses[name].properties()
        for name in hosts
        if name is not None and name in addresses
    }
    if not pending:
        return function(topology)
    resolved: pulumi.Output[dict[str, dict[str, Any]]] = pulumi.Output.all(**pending)
    return resolved.apply(lambda found: function(_apply_addresses(topology, found)))


def _apply_addresses(topology: Topology, found: Mapping[str, dict[str, Any]]) -> Topology:
    hosts = (replace(host, **found.get(host.name, {})) for host in topology.hosts)
    return replace(topology, hosts=tuple(hosts))


def merged_tables(*parts: pulumi.Input[Mapping[str, Any]]) -> pulumi.Input[dict[str, Any]]:
    """Merge mappings once all are known. Later mappings take precedence."""
    resolved = [part for part in parts if isinstance(part, Mapping)]
    if len(resolved) == len(parts):
        return _merged(resolved)
    return pulumi.Output.all(*parts).apply(_merged)


def _merged(parts: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    return {key: value for part in parts for key, value in part.items()}


def report_unknown_hosts(addresses: Mapping[str, HostAddress]) -> None:
    """Log which hosts a preview cannot check because they have no address yet."""
    outputs = {name: pulumi.Output.from_input(host.address) for name, host in addresses.items()}

    async def log_unknown_hosts() -> list[str]:
        unknown = [name for name, output in outputs.items() if not await output.is_known()]
        if unknown:
            pulumi.log.info(
                f"hosts {', '.join(unknown)} do not exist yet, so they will be checked after "
                "`up` has created them"
            )
        return unknown

    # Registering an output keeps the program running until the message is logged.
    pulumi.Output.all(log_unknown_hosts())
