"""The Pulumi program: reads the stack's topology, deploys it, exports its regions."""

from __future__ import annotations

import json
import os
import sys
from dataclasses import replace
from typing import TYPE_CHECKING

import pulumi

from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.components.kubernetes_region import IMAGE
from rucket_platform.errors import TopologyError
from rucket_platform.hosts.release import RELEASE, release_name
from rucket_platform.installation import server_command, state_directory
from rucket_platform.settings_file.stack_config import read_topology

if TYPE_CHECKING:
    from rucket_platform.topology import Topology


def stack_topology() -> Topology:
    """Read `rucket:topology`; secret values in it arrive decrypted."""
    text = pulumi.runtime.config.get_config("rucket:topology")
    if text is None:
        raise TopologyError("rucket:topology", f"is missing in Pulumi.{pulumi.get_stack()}.yaml")
    topology = read_topology(json.loads(text))
    return replace(topology, image=os.environ.get(IMAGE) or topology.image)


def _release() -> str:
    """Return the installed release, or the earlier release that a rollback names."""
    return os.environ.get(RELEASE) or release_name()


def deploy_stack_file() -> None:
    """Declare the deployment that the current stack file describes, and export its outputs."""
    try:
        topology = stack_topology()
    except TopologyError as error:
        pulumi.log.error(f"Pulumi.{pulumi.get_stack()}.yaml: {error}")
        sys.exit(1)
    deployment = Deployment(
        pulumi.get_stack(),
        DeploymentArgs(
            topology=topology,
            directory=state_directory() / pulumi.get_stack(),
            command=server_command(),
            release=_release() if topology.hosts else None,
        ),
    )
    pulumi.export("regions", deployment.regions)
    if topology.replicate:
        pulumi.export("replicates", value=True)
    if deployment.monitoring is not None:
        pulumi.export("monitoring", deployment.monitoring)
    if deployment.endpoint is not None:
        pulumi.export("endpoint", deployment.endpoint)
        pulumi.export("preferred_region", topology.regions[0].name)
