"""Changes instance types one host at a time, because EC2 stops an instance for the change.

Pulumi updates independent resources concurrently. An instance that is about to be stopped therefore
gets a dependency that resolves only when the previous node is ready again and `ok-to-stop` passes.
The running instances decide which hosts need this, so an interrupted `up` can be repeated.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pulumi
import pulumi_aws as aws
from machines import DEVICES_TAG

from rucket_platform.components.host_address import with_addresses
from rucket_platform.errors import SubstrateError
from rucket_platform.hosts.machine_restart import MachineRestart

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from machines import Machine

    from rucket_platform.topology import Topology

_RUNNING_STATES = ("pending", "running")


class RollingResize:
    """Orders the instances whose type changes. All other instances do not wait for each other.

    Args:
        machines: The machines of all regions, by host name.
        network: The routes and rules that SSH needs.
    """

    def __init__(
        self,
        topology: Topology,
        machines: Mapping[str, Machine],
        network: Sequence[pulumi.CustomResource],
    ) -> None:
        self._topology = topology
        self._addresses = {name: machine.address for name, machine in machines.items()}
        self._must_stop = {name: _must_stop(machine) for name, machine in machines.items()}
        # No instance stops before the change has been checked for all instances.
        self._previous: pulumi.Output[Any] = pulumi.Output.all(
            *self._must_stop.values(), *(resource.id for resource in network)
        )

    def declare(
        self, host: str, create: Callable[[pulumi.Output[Any]], aws.ec2.Instance]
    ) -> tuple[aws.ec2.Instance, pulumi.Output[Any]]:
        """Declare a host's instance, and return it with an output that waits for its restart.

        Args:
            create: Declares the instance, which must wait for the given output.
        """
        previous = self._previous

        def wait_for_turn(must_stop: bool) -> pulumi.Output[MachineRestart] | None:  # noqa: FBT001
            if not must_stop or pulumi.runtime.is_dry_run():
                return None
            return previous.apply(lambda _: self._wait_until_safe(host))

        turn: pulumi.Output[Any] = self._must_stop[host].apply(wait_for_turn)
        instance = create(turn)
        restarted: pulumi.Output[Any] = turn.apply(
            lambda restart: restart and instance.id.apply(lambda _: _run(restart.wait_until_back))
        )
        self._previous = pulumi.Output.all(previous, restarted).apply(lambda _: None)
        return instance, restarted

    def _wait_until_safe(self, host: str) -> pulumi.Output[Any]:
        stack = pulumi.get_stack()
        resolved = with_addresses(self._topology, self._addresses, self._addresses, lambda one: one)
        assert isinstance(resolved, pulumi.Output)
        return resolved.apply(
            lambda topology: _run(lambda: MachineRestart.begin(stack, topology, host))
        )


async def _run[Result](wait: Callable[[], Result]) -> Result:
    try:
        return await asyncio.to_thread(wait)
    except SubstrateError as error:
        raise pulumi.RunError(str(error)) from None


def _must_stop(machine: Machine) -> pulumi.Output[bool]:
    """Return whether the machine has a running instance of another type.

    The output fails if the existing instance cannot be changed as planned.
    """
    region = machine.network.site.region_override
    found = aws.ec2.get_instances_output(
        region=region,
        filters=[
            {"name": "network-interface.network-interface-id", "values": [machine.interface.id]}
        ],
        instance_state_names=[*_RUNNING_STATES, "stopping", "stopped"],
    )

    def compare(live: aws.ec2.GetInstanceResult) -> pulumi.Input[bool]:
        # Only a new instance mounts new volumes, and detaching a volume stops its instance.
        if (live.tags or {}).get(DEVICES_TAG) != machine.devices_tag:
            raise pulumi.RunError(
                f"the devices of host {machine.host.name} cannot change, because its instance "
                "mounts only the volumes that it was created with. No instance was stopped, and "
                "no volume was deleted. Restore the previous value of `devices`, add a node with "
                "the new devices on a new host, and then remove the old node."
            )
        if live.instance_type == machine.instance_type:
            return False
        described = aws.ec2.get_instance_type_output(
            region=region, instance_type=live.instance_type
        )
        result: pulumi.Output[bool] = described.apply(
            lambda current: check(live, current.supported_architectures)
        )
        return result

    def check(live: aws.ec2.GetInstanceResult, architectures: Sequence[str]) -> bool:
        # The provider would delete the instance, and then fail to boot its image on the new type.
        if machine.architecture not in architectures:
            raise pulumi.RunError(
                f"host {machine.host.name} cannot change from {live.instance_type} to "
                f"{machine.instance_type}, because the CPU architecture differs. No instance was "
                "stopped. Keep the old type in `instance_types`, add a node on a new host with "
                "the new type, and then remove the old node."
            )
        return live.instance_state in _RUNNING_STATES

    must_stop: pulumi.Output[bool] = found.apply(
        lambda instances: (
            aws.ec2.get_instance_output(region=region, instance_id=instances.ids[0]).apply(compare)
            if instances.ids
            else False
        )
    )
    return must_stop
