"""Declares a region's IAM resources in dependency order."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.provider.resources import (
    IamGroup,
    IamGroupArgs,
    IamPolicy,
    IamPolicyArgs,
    IamRole,
    IamRoleArgs,
    IamUser,
    IamUserArgs,
    OidcProvider,
    OidcProviderArgs,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket_platform import topology


class IamRecords:
    """The IAM resources of one region. Lists are sorted, because their order has no meaning.

    Attributes:
        resources: All resources, by a reference such as `policy/NAME`.
        users: The IAM users, by name.
        role_arns: The ARN of each role, by name.
    """

    def __init__(
        self,
        prefix: str,
        region: topology.Region,
        opts: pulumi.ResourceOptions,
        layouts: list[dict[str, Any]] | None = None,
    ) -> None:
        self._prefix, self._opts, self._layouts = prefix, opts, layouts
        self.resources: dict[str, pulumi.Resource] = {}
        self.users: dict[str, IamUser] = {}
        self.role_arns: dict[str, pulumi.Output[str]] = {}
        for policy in region.policies:
            self.resources[f"policy/{policy.name}"] = IamPolicy(
                f"{prefix}/{policy.name}",
                IamPolicyArgs(policy.name, policy.document, policy.tags),
                opts,
            )
        for provider in region.oidc_providers:
            self._add_provider(provider)
        for user in region.users:
            if user.is_iam:
                self._add_user(user)
        for group in region.groups:
            self._add_group(group)
        for role in region.roles:
            self._add_role(role)

    def _add_provider(self, provider: topology.OidcProvider) -> None:
        args = OidcProviderArgs(
            provider.url, sorted(provider.client_ids), sorted(provider.thumbprints), provider.tags
        )
        # Two colons separate the parts of a URN, and an IPv6 address may contain them.
        name = f"{self._prefix}/{provider.name.replace('::', '%3A%3A')}"
        self.resources[f"oidc-provider/{provider.name}"] = OidcProvider(name, args, self._opts)

    def _add_user(self, user: topology.User) -> None:
        policies = None if user.policies is None else sorted(user.policies)
        args = IamUserArgs(
            user.name,
            user.policy,
            user.access_keys,
            policies,
            user.boundary,
            user.tags,
            self._layouts,
            user.rate_limits,
        )
        opts = self._options_depending_on([*(policies or ()), user.boundary])
        resource = IamUser(f"{self._prefix}-{user.name}", args, opts)
        self.resources[f"user/{user.name}"] = self.users[user.name] = resource

    def _add_group(self, group: topology.Group) -> None:
        self.resources[f"group/{group.name}"] = IamGroup(
            f"{self._prefix}/{group.name}",
            IamGroupArgs(group.name, sorted(group.members), group.policy, sorted(group.policies)),
            self._options_depending_on(group.policies, [f"user/{name}" for name in group.members]),
        )

    def _add_role(self, role: topology.Role) -> None:
        args = IamRoleArgs(
            role=role.name,
            trust_policy=role.trust_policy,
            max_session_s=role.max_session_s,
            description=role.description or None,
            policy=role.policy,
            policies=sorted(role.policies),
            boundary=role.boundary,
            tags=role.tags,
        )
        # Roles may trust each other, so a role creates the roles that it trusts instead of waiting.
        principals = [each for each in role.principals if not each.startswith("role/")]
        opts = self._options_depending_on([*role.policies, role.boundary], principals)
        resource = IamRole(f"{self._prefix}/{role.name}", args, opts)
        self.resources[f"role/{role.name}"] = resource
        self.role_arns[role.name] = resource.arn

    def _options_depending_on(
        self, policies: Iterable[str | None], other_references: Iterable[str] = ()
    ) -> pulumi.ResourceOptions:
        references = [*(f"policy/{name}" for name in policies if name), *other_references]
        dependencies = [self.resources[each] for each in references if each in self.resources]
        return pulumi.ResourceOptions.merge(
            self._opts, pulumi.ResourceOptions(depends_on=dependencies)
        )
