"""Deploys a stack from a Pulumi program, either from its stack file or from typed arguments."""

from __future__ import annotations

import json
import os
import sys
from dataclasses import replace
from typing import TYPE_CHECKING

import pulumi

from rucket_platform.tools.startup import prepare_program

prepare_program()

# ruff: noqa: E402 -- the call affects the imports below
from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.components.kubernetes_region import IMAGE
from rucket_platform.errors import TopologyError
from rucket_platform.hosts.release import RELEASE, release_name
from rucket_platform.installation import server_command, state_directory
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.settings_file.stack_mistakes import INCOMPLETE, Mistakes, find_mistakes
from rucket_platform.tools.dynamic_resources import patch_dill

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket_platform.components.host_address import HostAddress
    from rucket_platform.settings_file.stack_models import Stack
    from rucket_platform.topology import Topology

# A program may also declare dynamic resources, and run with a Pulumi that Rucket did not install.
patch_dill()


def stack_topology() -> Topology:
    """Read the `rucket:topology` configuration, with its secret values decrypted."""
    text = pulumi.runtime.config.get_config("rucket:topology")
    if text is None:
        raise TopologyError(
            "rucket:topology", f"this setting is missing from Pulumi.{pulumi.get_stack()}.yaml"
        )
    return _with_rollback(read_topology(json.loads(text)))


def _with_rollback(topology: Topology) -> Topology:
    """Return the topology, with the previous container image if this run is a rollback."""
    return replace(topology, image=os.environ.get(IMAGE) or topology.image)


def _release() -> str:
    """Return the installed release, or the previous release if this run is a rollback."""
    return os.environ.get(RELEASE) or release_name()


def deploy_stack_file() -> None:
    """Declare the deployment that the current stack file describes, and export its outputs."""
    try:
        deployment = _declare(stack_topology(), {}, (), None)
    except TopologyError as error:
        text = pulumi.runtime.config.get_config("rucket:topology")
        mistakes = Mistakes(()) if text is None else find_mistakes(json.loads(text))
        for each in mistakes.errors or [error]:
            pulumi.log.error(f"Pulumi.{pulumi.get_stack()}.yaml: {each}")
        if not mistakes.is_complete:
            pulumi.log.error(INCOMPLETE)
        sys.exit(1)
    _export(deployment)


def deploy(
    stack: Stack,
    *,
    addresses: Mapping[str, HostAddress] | None = None,
    names: Sequence[pulumi.Input[str]] = (),
    export: bool = True,
    opts: pulumi.ResourceOptions | None = None,
) -> Deployment:
    """Declare a Rucket deployment in the running Pulumi program. Call this once per stack.

    Args:
        stack: The deployment, with the same fields as `rucket:topology` in a stack file.
        addresses: The addresses of hosts that other resources create, by host name.
        names: Additional names for the TLS certificates, such as a load balancer's DNS name.
        export: Whether to export the stack outputs that `rucketctl` reads.
        opts: Pulumi's options for the component.

    Raises:
        pulumi.RunError: The stack is invalid. Pulumi prints the message without a traceback.
    """
    try:
        topology = _with_rollback(read_topology(stack))
        deployment = _declare(topology, addresses or {}, names, opts)
    except TopologyError as error:
        raise pulumi.RunError(f"invalid Rucket stack: {error}") from None
    if export:
        _export(deployment)
    return deployment


def _declare(
    topology: Topology,
    addresses: Mapping[str, HostAddress],
    names: Sequence[pulumi.Input[str]],
    opts: pulumi.ResourceOptions | None,
) -> Deployment:
    return Deployment(
        pulumi.get_stack(),
        DeploymentArgs(
            topology=topology,
            directory=state_directory() / pulumi.get_stack(),
            command=server_command(),
            release=_release() if topology.hosts else None,
            addresses=addresses,
            names=names,
        ),
        opts,
    )


def _export(deployment: Deployment) -> None:
    for name, value in deployment.stack_outputs.items():
        pulumi.export(name, value)
