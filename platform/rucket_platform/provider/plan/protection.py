"""Finds out what Pulumi's options `protect` and `retain_on_delete` keep from the plan. No I/O."""

from __future__ import annotations

import os
import shlex
from dataclasses import replace
from enum import StrEnum
from typing import TYPE_CHECKING, Final

from rucket_platform.provider.plan.items import CONTENTS, split_title
from rucket_platform.provider.plan.ledger import RegionLedger
from rucket_platform.provider.schema.component_schema import DEPLOYMENT_TYPE

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket_platform.provider.engine.stack_state import Resource
    from rucket_platform.provider.plan.ledger import Ledger

UNPROTECT: Final = "RUCKET_UNPROTECT"
"""The variable that names the items which lose the options that they had in an earlier release."""

ALL: Final = "*"
"""Stands for all regions or all items."""

_REGION: Final = "rucket:platform:Region"


class Guard(StrEnum):
    """An option that keeps a thing. The values are the names in Pulumi's state."""

    PROTECT = "protect"
    """The `up` that would remove the thing is refused."""
    RETAIN = "retainOnDelete"
    """The thing stays on the servers, and leaves the stack."""


Guards = dict[str, dict[str, str]]
"""The `Guard` of each item, by region and title."""


def guard_of(resource: Resource) -> Guard | None:
    """Return the strictest option of a resource in the state."""
    return next((guard for guard in Guard if resource.get(guard)), None)


def resource_guards(resources: Iterable[Resource]) -> Guards:
    """Return the options of the deployment, and of each region and its contents."""
    guards: Guards = {}
    for resource in resources:
        guard, name = guard_of(resource), resource["urn"].rpartition("::")[2]
        if guard is not None and resource["type"] in (DEPLOYMENT_TYPE, _REGION, CONTENTS):
            region = guards.setdefault(ALL if resource["type"] == DEPLOYMENT_TYPE else name, {})
            region[ALL] = min(guard, region.get(ALL, guard))
    return guards


def retained_without_nodes(resources: Iterable[Resource]) -> list[str]:
    """Return the regions whose `Contents` is retained, although a destroy deletes their nodes."""
    retained = [each for each in resources if each.get(Guard.RETAIN)]
    urns = {each["urn"] for each in retained}
    return [
        each["urn"].rpartition("::")[2]
        for each in retained
        if each["type"] == CONTENTS and each.get("parent") not in urns
    ]


def regions_with_contents(resources: Iterable[Resource]) -> set[str]:
    """Return the regions whose `Contents` is in the state."""
    return {each["urn"].rpartition("::")[2] for each in resources if each["type"] == CONTENTS}


def with_item_guards(ledger: Ledger, converted: Guards) -> Ledger:
    """Add the options of converted items, and drop the options that the operator has released."""
    generation = max((part.generation for part in ledger.values()), default=0)
    result = {}
    for region in ledger | converted:
        part = ledger.get(region, RegionLedger(generation))
        guards = {**part.guards, **converted.get(region, {})}
        kept = sorted(guards.keys() - unprotected_names(guards))
        result[region] = replace(part, guards={title: guards[title] for title in kept})
    return result


def unprotected_names(titles: Iterable[str]) -> set[str]:
    """Return those of the titles that the operator has released in this run."""
    names = os.environ.get(UNPROTECT, "").split()
    return {title for title in titles if split_title(title)[1] in names}


def unprotect_advice(titles: Collection[str]) -> str:
    """Explain how to remove the protection that items had in an earlier release."""
    names = shlex.quote(" ".join(sorted(split_title(title)[1] for title in titles)))
    return (
        f"Pulumi's option `protect` was set on {', '.join(sorted(titles))} in an earlier release, "
        f"and still applies. To remove the protection, repeat the command with {UNPROTECT}={names}."
    )
