"""Declares a deployment's identity, and keeps its resources when it gets another parent."""

from __future__ import annotations

from typing import Any

import pulumi
from pulumi.resource import DependencyResource

from rucket_platform.provider.resources import Identity, IdentityArgs
from rucket_platform.provider.schema.component_schema import DEPLOYMENT_TYPE

_ROOT_TYPE = "pulumi:pulumi:Stack"


def stable_name(deployment: str, role: str) -> str:
    """Return a resource name that stays the same after `pulumi stack rename`."""
    return role if deployment == pulumi.get_stack() else f"{deployment}-{role}"


def qualified_stack() -> str:
    """Return the running stack in the form `ORGANIZATION/PROJECT/STACK`."""
    return f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"


def stack_root() -> pulumi.Resource:
    """Return the stack's root resource, even if a program in another language has declared it."""
    project, stack = pulumi.get_project(), pulumi.get_stack()
    return DependencyResource(f"urn:pulumi:{stack}::{project}::{_ROOT_TYPE}::{project}-{stack}")


def declare_identity(
    name: str, opts: pulumi.ResourceOptions | None
) -> tuple[dict[str, Any], pulumi.ResourceOptions]:
    """Return the `owner` input for a deployment's resources, and the component's options.

    The options include an alias for the URN that the component had before its parent changed.
    """
    project, stack = pulumi.get_project(), pulumi.get_stack()
    parent = None if opts is None else opts.parent
    parent_types: pulumi.Input[str] = "" if parent is None else _type_prefix(parent)
    identity = Identity(
        stable_name(name, "identity"),
        IdentityArgs(qualified_stack(), parent_types),
        pulumi.ResourceOptions(),
    )
    former_urn = identity.former_parent_types.apply(
        lambda types: f"urn:pulumi:{stack}::{project}::{types or ''}{DEPLOYMENT_TYPE}::{name}"
    )
    owner = {
        "deployment": identity.deployment_id,
        "state": identity.state_id,
        "title": f"{project}/{stack}",
    }
    return owner, pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(aliases=[former_urn]))


async def _type_prefix(parent: pulumi.Resource) -> str:
    # An output would make the identity depend on the parent's children, which wait for it.
    types = str(await parent.urn.future()).split("::")[2]
    return "" if types == _ROOT_TYPE else f"{types}$"
