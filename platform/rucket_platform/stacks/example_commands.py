"""Generates example commands that the user can paste into a shell.

The examples contain no secrets. The first command exports the credentials to the environment, where
the remaining commands find them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.invocation import command, program, uses_make
from rucket_platform.topology.backups import backup_name

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs


def deployment_lines(deployment: DeploymentOutputs, problems: Sequence[str] = ()) -> list[str]:
    """Return the lines that `up` prints about replication and shared services, if any.

    Args:
        problems: The problems that the regions have just reported about their replication.
    """
    names = [region.name for region in deployment.regions]
    lines = [f"warning: {problem}" for problem in problems]
    if deployment.replicates and len(names) > 1 and not problems:
        region_list = f"{', '.join(names[:-1])} and {names[-1]}"
        lines.append(f"regions {region_list} replicate to each other in the background")
    if deployment.endpoint is not None:
        lines.append(
            f"shared endpoint, which routes to the first healthy region: {deployment.endpoint}"
        )
    lines += [f"{name.capitalize()}: {url}" for name, url in deployment.monitoring.items()]
    return lines


def region_lines(region: RegionOutputs, stack: str) -> list[str]:
    """Return the addresses of a region's nodes and consoles."""
    credentials = command("credentials", stack, region=region.name)
    title = f"{region.name}: "
    nodes = [
        f"{node_url}   metrics {metrics}"
        for node_url, metrics in zip(region.endpoints, region.metrics, strict=True)
    ]
    nodes += [
        f"web console {url} (sign in with the key from `{credentials}`)" for url in region.consoles
    ]
    return [title + f"\n{' ' * len(title)}".join(nodes)]


def example_lines(deployment: DeploymentOutputs, stack: str) -> list[str]:
    """Return commands that try one region, preferably one that stores no backups."""
    backup_users = {backup_name(one.name) for one in deployment.regions}
    region = min(
        deployment.regions, key=lambda one: any(user.name in backup_users for user in one.users)
    )
    endpoint = region.endpoints[0]
    bucket = f"hello-{region.name}"
    sample = "README.md" if uses_make() else "/etc/os-release"
    python = program("python")
    remote = (
        f":s3,provider=Other,env_auth=true,region={region.s3_region},endpoint='{endpoint}':{bucket}"
    )
    script = (
        f"import boto3; print(sum(page['KeyCount'] for page in boto3.client('s3', "
        f"endpoint_url='{endpoint}').get_paginator('list_objects_v2')"
        f".paginate(Bucket='{bucket}')), 'objects')"
    )
    # Unlike the other clients, rclone does not use AWS_CA_BUNDLE.
    ca_option = '--ca-cert "$AWS_CA_BUNDLE" ' if region.authority else ""
    credentials = command("credentials", stack, region=region.name)
    return [
        f"to try region {region.name}:",
        f'  eval "$({credentials})"',
        f"  aws --endpoint-url {endpoint} s3 mb s3://{bucket}",
        f"  aws --endpoint-url {endpoint} s3 cp {sample} s3://{bucket}/",
        f'  rclone {ca_option}lsl "{remote}"',
        f'  {python} -c "{script}"',
    ]
