"""Uses a deployed stack as a test target."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import ServerUnreachable, StackError
from rucket_platform.faults.hosts import BreakableHost
from rucket_platform.faults.pods import BreakablePod
from rucket_platform.invocation import command
from rucket_platform.provider.hosts.host_check import HostCheckKind
from rucket_platform.provider.hosts.host_node import HostNodeKind, host_plan
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.stacks.automation import Engine
from rucket_platform.stacks.outputs import find_region, read_outputs
from rucket_platform.stacks.workspace import open_workspace
from rucket_platform.targets.aws_configuration import AwsConfiguration
from rucket_platform.targets.target import Account, Target
from rucket_platform.tools.install import ensure_tools
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs
    from rucket_platform.tools.progress import Progress


def stack_target(
    stack: str,
    region_name: str | None,
    progress: Progress,
    ca_bundle: Path | None = None,
    profile: str | None = None,
) -> Target:
    """Return the target for a deployed stack. See `target_of` for how the region is chosen.

    The CA comes from `ca_bundle`, the stack or the AWS `profile`, in that order.

    Raises:
        StackError: The stack is not deployed, or the region is ambiguous.
        ServerUnreachable: The region does not respond.
    """
    engine = stack_engine(stack, progress)
    deployment = read_outputs(engine.outputs())
    target = target_of(stack, deployment, region_name)
    if target.endpoint.startswith("https:") and (ca_bundle or target.authority is None):
        target = replace(target, authority=AwsConfiguration(profile).authority(ca_bundle))
    try:
        return _with_account_details(target)
    except ServerUnreachable as error:
        region = _selected_region(deployment, region_name)
        if region.pods is None or not target.endpoint.endswith(".svc"):
            raise
        raise StackError(
            f"{target.endpoint} is reachable only inside Kubernetes. Set `kubernetes.endpoint` of "
            f"region {region.name} to the URL of its ingress or load balancer, and run "
            f"`{command('up', stack)}`."
        ) from error


def stack_hosts(
    stack: str, region_name: str | None, progress: Progress
) -> tuple[BreakableHost, ...]:
    """Return the hosts, if any, of the region selected by `stack_target`.

    Raises:
        StackError: See `stack_target`.
    """
    engine = stack_engine(stack, progress)
    region = _selected_region(read_outputs(engine.outputs()), region_name)
    return hosts_of(engine.resources(), region.name)


def stack_pods(stack: str, region_name: str | None, progress: Progress) -> tuple[BreakablePod, ...]:
    """Return the pods, if any, of the region selected by `stack_target`.

    Raises:
        StackError: See `stack_target`.
        SubstrateError: Kubernetes does not respond.
    """
    engine = stack_engine(stack, progress)
    region = _selected_region(read_outputs(engine.outputs()), region_name)
    if region.pods is None:
        return ()
    (values,) = (
        one["outputs"]["values"]
        for one in engine.resources()
        if one["type"] == HelmReleaseKind.token and one["outputs"]["region"] == region.name
    )
    keeps_data = values["persistence"]["whenDeleted"] == "Retain"
    return tuple(
        BreakablePod(region.pods, pod["metadata"]["name"], keeps_data) for pod in region.pods.all()
    )


def hosts_of(resources: Sequence[Mapping[str, Any]], region_name: str) -> tuple[BreakableHost, ...]:
    """Return the hosts of a region, given the resources of its stack."""
    ports_by_node = {
        (node["region"], node["node"]): (*node["ports"], *(port for _, port in node["reaches"]))
        for resource in resources
        if resource["type"] == HostCheckKind.token
        for node in resource["outputs"]["nodes"]
    }
    return tuple(
        BreakableHost(
            host_plan(outputs),
            tuple(sorted({int(port) for port in ports_by_node[region_name, outputs["node"]]})),
            outputs["data"] == DataRemoval.KEEP,
        )
        for resource in resources
        if resource["type"] == HostNodeKind.token
        and (outputs := resource["outputs"])["region"] == region_name
    )


def stack_engine(stack: str, progress: Progress) -> Engine:
    """Return the Pulumi engine that reads a stack's state."""
    return Engine(open_workspace(stack), ensure_tools(progress), progress)


def _selected_region(deployment: DeploymentOutputs, name: str | None) -> RegionOutputs:
    if name is None and deployment.replicates:
        return deployment.regions[0]
    return find_region(deployment.regions, name)


def target_of(stack: str, deployment: DeploymentOutputs, region_name: str | None = None) -> Target:
    """Return the target for a region of a deployment.

    If no region is named, a replicating deployment uses its load balancer or else its first region.
    Any other deployment must have exactly one region.

    Raises:
        StackError: The deployment has several independent regions, and none was named.
    """
    regions = deployment.regions
    accepts_any_region = region_name is None and deployment.replicates
    region = _selected_region(deployment, region_name)
    # Replicating regions share all users, regardless of which region declares them.
    declaring = regions if deployment.replicates else (region,)
    users = {user.name: user for one in declaring for user in one.users if user.access_keys}
    target = Target(
        name=f"{stack}/{region.name}",
        endpoints=region.endpoints,
        s3_region=region.s3_region,
        accounts=(
            Account("root", region.access_key_id, region.secret_access_key),
            *(Account(user.name, *user.access_keys[0]) for user in users.values()),
        ),
        metrics=region.metrics,
        authority=region.authority,
    )
    if not accepts_any_region or deployment.endpoint is None:
        return target
    return replace(
        target,
        name=stack,
        endpoints=(deployment.endpoint,),
        authority=None if deployment.endpoint_has_public_certificate else target.authority,
        metrics=tuple(url for one in regions for url in one.metrics),
    )


def _with_account_details(target: Target) -> Target:
    """Fetch each account's canonical ID, display name and email address from the server."""
    admin = AdminClient(target.connection())
    accounts = []
    for account in target.accounts:
        user = admin.find_user(account.name)
        accounts.append(
            account
            if user is None
            else replace(
                account,
                canonical_id=user.canonical_id,
                display_name=user.display_name,
                email=user.email or "",
            )
        )
    return replace(target, accounts=tuple(accounts))
