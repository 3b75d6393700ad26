"""Runs `deploy` in the provider, on behalf of a Pulumi program in another language.

The component is named after the stack, whatever the program calls it. Its resources therefore have
the same URNs in every language, and renaming the component changes nothing.
"""

from __future__ import annotations

import os
import signal
from dataclasses import fields
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.provider import ConstructResult, Provider
from pulumi.provider.experimental.property_value import PropertyValue
from pulumi.provider.server import ProviderServicer
from pulumi.resource import DependencyResource

from rucket_platform.components.host_address import HostAddress
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.properties import from_engine, is_unknown
from rucket_platform.provider.schema.component_schema import COMPONENT, DEPLOYMENT_TYPE
from rucket_platform.provider.schema.provider_schema import VERSION
from rucket_platform.stacks.program import deploy

if TYPE_CHECKING:
    from rucket_platform.provider.properties import Properties


async def construct(request: Any, context: Any, engine_address: str) -> Any:
    """Handle the engine's `Construct` request.

    Raises:
        ResourceRefused: The inputs are invalid.
    """
    if request.type != DEPLOYMENT_TYPE:
        raise ResourceRefused(f"{request.type} is not a component. Use {DEPLOYMENT_TYPE}.")
    # The SDK would wrap an input that contains a secret in an output. The topology determines
    # which resources exist, so it is needed as a plain value.
    inputs = from_engine(PropertyValue.unmarshal_map(request.inputs))
    check_inputs(inputs)
    urns = {urn for entry in request.inputDependencies.values() for urn in entry.urns}
    component = _Component(inputs, sorted(urns))
    # After a refused change, the engine never responds to the pending registrations. A normal exit
    # would wait for their threads, and the engine would report that delay as a crash.
    previous_handler = signal.signal(signal.SIGINT, lambda *_: os._exit(0))
    try:
        response = await ProviderServicer(component, [], engine_address).Construct(request, context)
    except pulumi.RunError as error:
        raise ResourceRefused(str(error)) from None
    signal.signal(signal.SIGINT, previous_handler)
    return response


def check_inputs(inputs: Properties) -> None:
    """Validate the inputs, except for the topology's fields, which `deploy` validates.

    Raises:
        ResourceRefused: An input is missing, misspelled, malformed or not known in time.
    """
    known = COMPONENT["inputProperties"]
    given = {key for key, value in inputs.items() if value is not None}
    if unexpected := sorted(given - set(known)):
        raise ResourceRefused(
            f"a Deployment has no input {unexpected[0]}. Its inputs are {', '.join(known)}. The "
            "fields of a stack file belong under `topology`."
        )
    if "topology" not in given:
        raise ResourceRefused("the input `topology` is missing")
    if is_unknown(inputs["topology"]):
        raise ResourceRefused(
            "`topology` contains an output of a resource that does not exist yet, so the change "
            "cannot be checked. Pass the addresses of new machines in `addresses`, and their DNS "
            "names in `names`. For other values, deploy that resource first."
        )
    names, addresses = inputs.get("names") or [], inputs.get("addresses") or {}
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        raise ResourceRefused("`names` must be a list of strings. Only its items can be outputs.")
    allowed = {field.name for field in fields(HostAddress)}
    if not isinstance(addresses, dict) or not all(
        isinstance(host, dict)
        and host.get("address")
        and set(host) <= allowed
        and all(isinstance(value, str | None) for value in host.values())
        for host in addresses.values()
    ):
        raise ResourceRefused(
            "`addresses` must map each host name to its `address`, and optionally its "
            "`private_address`, `replication_address` and `host_key`. Only these strings can be "
            "outputs."
        )


class _Component(Provider):
    def __init__(self, inputs: Properties, dependencies: list[str]) -> None:
        super().__init__(VERSION)
        self._inputs = inputs
        self._dependencies = dependencies

    def construct(
        self,
        name: str,
        resource_type: str,
        inputs: pulumi.Inputs,
        options: pulumi.ResourceOptions | None = None,
    ) -> ConstructResult:
        del name, resource_type, inputs
        dependencies = [DependencyResource(urn) for urn in self._dependencies]
        options = pulumi.ResourceOptions.merge(
            options, pulumi.ResourceOptions(depends_on=dependencies)
        )
        # The safety checks need one provider process to see both the old and the new resources.
        # The caller's provider is versioned, so an upgrade would start a second process.
        options.providers = None
        deployment = deploy(
            self._inputs["topology"],
            addresses={
                host: HostAddress(**{key: _as_input(value) for key, value in values.items()})
                for host, values in (self._inputs.get("addresses") or {}).items()
            },
            names=[_as_input(value) for value in self._inputs.get("names") or ()],
            export=False,
            opts=options,
        )
        summary = deployment.stack_outputs
        outputs: dict[str, Any] = {
            key: summary[key] for key in ("endpoint", "monitoring") if key in summary
        }
        outputs |= {
            # Pulumi YAML drops a secret that is nested in an object, so the whole object is secret.
            "regions": pulumi.Output.secret(deployment.regions),
            "summary": pulumi.Output.secret(summary),
            "endpoints": {key: region["endpoints"] for key, region in deployment.regions.items()},
        }
        return ConstructResult(deployment.urn, outputs)


def _as_input(value: str | None) -> Any:
    return pulumi.Output.from_input(pulumi.UNKNOWN) if is_unknown(value) else value
