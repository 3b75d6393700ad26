"""Converts the state of releases up to 0.7.0, in which each bucket and identity was a resource.

No other code knows those resources. The first `up` copies their state into the region's `Contents`
and `Routing`, and the engine then deletes them, which only forgets. Their options `protect` and
`retain_on_delete` move to the ledger, which outlives the state.

The engine cannot delete a protected resource, and no provider can change that option. `rucketctl`
therefore edits such a state first, with `release_protected`.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from rucket_platform.errors import ResourceRefused
from rucket_platform.invocation import command
from rucket_platform.provider.engine import stack_state
from rucket_platform.provider.engine.stack_state import plaintext
from rucket_platform.provider.guards.change_check import RecordKind
from rucket_platform.provider.plan.items import CONTENTS, ROUTING, Item, split_title, thing_of
from rucket_platform.provider.plan.ledger import Entry, Kind, OnRemoval, RegionLedger, combined
from rucket_platform.provider.plan.protection import Guard, guard_of
from rucket_platform.topology.backups import backup_name
from rucket_platform.topology.canary import BUCKET, user_name
from rucket_platform.topology.model import BUCKET_SETTINGS, ROUTING_SETTINGS

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from rucket_platform.provider.engine.stack_state import Resource
    from rucket_platform.provider.guards.region_layout import RegionLayout
    from rucket_platform.provider.plan.ledger import Ledger
    from rucket_platform.provider.plan.protection import Guards
    from rucket_platform.provider.properties import Properties
    from rucket_platform.provider.resource_kind import Effect

_PREFIX: Final = "rucket:platform:"
_ACCESS_KEY: Final = f"{_PREFIX}AccessKey"
_ITEMS: Final[Mapping[str, tuple[Item, tuple[str, ...]]]] = {
    f"{_PREFIX}Bucket": (Item.BUCKET, ("bucket",)),
    f"{_PREFIX}BucketRouting": (Item.ROUTING, ("bucket",)),
    f"{_PREFIX}CopyKey": (Item.COPY_KEY, ("bucket", "source", "destination")),
    f"{_PREFIX}User": (Item.ACCOUNT, ("user",)),
    f"{_PREFIX}UserKeys": (Item.KEYS, ("user",)),
    f"{_PREFIX}IamUser": (Item.USER, ("user",)),
    f"{_PREFIX}IamGroup": (Item.GROUP, ("group",)),
    f"{_PREFIX}IamRole": (Item.ROLE, ("role",)),
    f"{_PREFIX}IamPolicy": (Item.POLICY, ("policy_name",)),
    f"{_PREFIX}OidcProvider": (Item.OIDC_PROVIDER, ("url",)),
}
EARLIER_TYPES: Final = frozenset(
    {*_ITEMS, _ACCESS_KEY, *(f"{_PREFIX}{it}" for it in ("Intent", "RemovalGuard", "RegionData"))}
)
_REGION: Final = f"{_PREFIX}Region"
_WAS_PROTECTED: Final = "was_protected"
_OBSOLETE_FIELDS: Final = ("layouts", "inherited", "in_ledger", "in_stack_file", _WAS_PROTECTED)
_LAYOUT_KINDS: Final = {
    "users": Kind.USER,
    "accounts": Kind.ACCOUNT,
    "groups": Kind.GROUP,
    "roles": Kind.ROLE,
    "policies": Kind.POLICY,
    "oidc_providers": Kind.OIDC_PROVIDER,
}


class EarlierKind(RecordKind):
    """Any of `EARLIER_TYPES`. The resource stays unchanged until the engine forgets it."""

    token = ""
    secrets = frozenset({"secret_access_key"})
    inputs: Mapping[str, bool] = {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Report no change."""
        del state, inputs
        return {}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the region's `Contents` has taken over."""


@dataclass(slots=True)
class Conversion:
    """What the earlier resources in a state have recorded.

    Attributes:
        states, inputs: Those of each item, by region and title.
        is_pending: Whether the state has any earlier resource.
    """

    states: dict[str, dict[str, Properties]] = field(default_factory=dict)
    inputs: dict[str, dict[str, Properties]] = field(default_factory=dict)
    guards: Guards = field(default_factory=dict)
    is_pending: bool = False

    def state_of(self, token: str, region: str) -> Properties:
        """Return the state from which a region's `Contents` or `Routing` starts."""
        states = {
            title: state
            for title, state in self.states.get(region, {}).items()
            if token == (ROUTING if split_title(title)[0] is Item.ROUTING else CONTENTS)
        }
        return {"items": states, "applied": {it: self.inputs[region][it] for it in states}}

    def completed(self, ledger: Ledger) -> Ledger:
        """Add what the layouts of releases without a ledger did not list.

        They had no settings, no keys of copies, and identities only if the region replicated.
        """
        result = {}
        for region, part in ledger.items():
            entries = combined(part.entries)
            for title, inputs in self.inputs.get(region, {}).items():
                item, name = split_title(title)
                if item is Item.COPY_KEY:
                    entries.setdefault((Kind.COPY_KEY, name), Entry(Kind.COPY_KEY, name))
                elif item in (Item.BUCKET, Item.ROUTING) and (Kind.BUCKET, name) in entries:
                    entry = entries[Kind.BUCKET, name]
                    names = inputs.keys() & {*BUCKET_SETTINGS, *ROUTING_SETTINGS}
                    settings = sorted({*entry.settings, *names} - {"versioning", "home"})
                    entries[entry.thing] = replace(entry, settings=tuple(settings))
                elif item is not Item.BUCKET and (thing := thing_of(title)) is not None:
                    entry = Entry(thing[0], name, origins=(region,))
                    entries.setdefault(thing, replace(entry, key_ids=self._key_ids(region, title)))
            result[region] = replace(part, entries=tuple(entries.values()))
        return result

    def _key_ids(self, region: str, title: str) -> tuple[str, ...]:
        item, name = split_title(title)
        state = self.states[region].get(Item.KEYS.named(name) if item is Item.ACCOUNT else title)
        return tuple(key["access_key_id"] for key in (state or {}).get("access_keys", ()))


def read_conversion(stack: str, *, ignores_retention: bool) -> Conversion:
    """Read the earlier resources of a stack.

    Args:
        ignores_retention: Whether Rucket itself has retained all contents, as releases without a
            ledger did in replicating regions.

    Raises:
        ResourceRefused: The state cannot be read, or the engine could not delete a resource.
    """
    earlier = list(filter(_is_earlier, stack_state.read_resources(stack)))
    if any(resource.get("protect") for resource in earlier):
        raise ResourceRefused(
            "An earlier release deployed this stack with protected resources, which plain "
            f"`pulumi` cannot convert. Nothing was changed. Run `{command('preview')}` once, which "
            "prepares the state and keeps the protection, and then repeat this command."
        )
    if not earlier:
        return Conversion()
    resources = stack_state.read_resources(stack, with_secrets=True)
    return convert(resources, ignores_retention=ignores_retention)


def convert(resources: Sequence[Resource], *, ignores_retention: bool = False) -> Conversion:
    """Collect the items of the earlier resources. Their secrets must be decrypted."""
    result = Conversion(is_pending=any(map(_is_earlier, resources)))
    parents = {resource.get("urn"): resource for resource in resources}
    for region, resource in _in_regions(resources, *_ITEMS):
        item, name_fields = _ITEMS[resource["type"]]
        inputs, state = (_fields(resource, key) for key in ("inputs", "outputs"))
        title = item.named("/".join(inputs[key] for key in name_fields))
        result.inputs.setdefault(region, {})[title] = inputs
        result.states.setdefault(region, {})[title] = state
        was_protected = _WAS_PROTECTED in (resource.get("outputs") or {})
        guard = Guard.PROTECT if was_protected else guard_of(resource)
        # An inherited option now reaches the contents, and ends when the parent loses it.
        is_inherited = guard is Guard.RETAIN and (
            ignores_retention or parents.get(resource["parent"], {}).get(guard)
        )
        if guard is not None and not is_inherited and thing_of(title) is not None:
            result.guards.setdefault(region, {})[title] = guard.value
    records = [
        (region, _fields(it, "outputs")) for region, it in _in_regions(resources, _ACCESS_KEY)
    ]
    for region, key in sorted(records, key=lambda each: each[1].get("number", 0)):
        if "access_key_id" in key:
            _add_key(result, region, key)
    return result


def release_protected(resources: Sequence[Resource]) -> bool:
    """Let the engine delete the protected earlier resources. Returns whether any has changed.

    Until an `up` has finished the conversion, their dependencies keep a destroy from the data.
    """
    by_urn = {resource["urn"]: resource for resource in resources}
    protected = [it for it in resources if _is_earlier(it) and it.get("protect")]
    for resource in protected:
        del resource["protect"]
        if resource["type"] in _ITEMS and not by_urn.get(resource.get("parent"), {}).get("protect"):
            resource.setdefault("outputs", {})[_WAS_PROTECTED] = True
            for urn in resource.get("dependencies") or ():
                if urn in by_urn and not _is_earlier(by_urn[urn]):
                    by_urn[urn]["protect"] = True
    return bool(protected)


def first_ledger(
    layouts: Sequence[RegionLayout], remaining: Collection[str], names: Mapping[str, str]
) -> Ledger:
    """Infer the ledger from the layouts that an earlier release has recorded in the state.

    Layouts do not show which region's section declared a copy. A thing therefore counts as
    declared by a region that is leaving, if any such region has it.

    Args:
        names: The exact names of users, by the names in lower case that layouts contain.
    """
    regions = [layout.name for layout in layouts]
    generated = {BUCKET, *map(backup_name, regions), *map(user_name, regions)}
    listed = {layout.name: list(_layout_entries(layout, names)) for layout in layouts}
    leaving = {
        entry.thing: name for name in regions if name not in remaining for entry in listed[name]
    }

    def complete(entry: Entry, region: str) -> Entry:
        if entry.name not in generated:
            return replace(entry, origins=(leaving.get(entry.thing, region),))
        if entry.kind is not Kind.BUCKET:
            return entry
        return replace(
            entry, on_removal=OnRemoval.ERASE if entry.name == BUCKET else OnRemoval.KEEP
        )

    return {
        name: RegionLedger(1, tuple(complete(entry, name) for entry in entries))
        for name, entries in listed.items()
    }


def _layout_entries(layout: RegionLayout, names: Mapping[str, str]) -> Iterator[Entry]:
    is_shared = bool(layout.replicas)
    for name, is_forced in layout.buckets.items():
        on_removal = OnRemoval.ERASE if is_forced else OnRemoval.DELETE
        yield Entry(Kind.BUCKET, name, on_removal=on_removal, is_shared=is_shared)
    for identity in layout.identities:
        field, _, name = identity.partition("/")
        kind = _LAYOUT_KINDS[field]
        exact = f"https://{name}" if kind is Kind.OIDC_PROVIDER else names.get(name, name)
        yield Entry(kind, exact, is_shared=is_shared)


def after_earlier_release(ledger: Ledger, layouts: Sequence[RegionLayout]) -> Ledger:
    """An earlier release may have deleted a bucket, whose name someone else has reused since."""
    known = {name for layout in layouts for name in layout.buckets}
    return {
        region: replace(
            part,
            entries=tuple(
                replace(entry, on_removal=OnRemoval.KEEP)
                if entry.kind is Kind.BUCKET and entry.name not in known
                else entry
                for entry in part.entries
            ),
        )
        for region, part in ledger.items()
    }


def _is_earlier(resource: Resource) -> bool:
    is_in_region = resource.get("parent", "").rpartition("::")[0].endswith(_REGION)
    is_provider = resource["type"] == "pulumi:providers:rucket" and is_in_region
    return is_provider or resource["type"] in EARLIER_TYPES


def _in_regions(resources: Sequence[Resource], *types: str) -> Iterator[tuple[str, Resource]]:
    for resource in resources:
        parent_type, _, region = resource.get("parent", "").rpartition("::")
        is_current = parent_type.endswith(_REGION) and not resource.get("delete")
        if is_current and resource["type"] in types:
            yield region, resource


def _fields(resource: Resource, key: str) -> Properties:
    fields = plaintext(resource.get(key) or {})
    return {name: value for name, value in fields.items() if name not in _OBSOLETE_FIELDS}


def _add_key(result: Conversion, region: str, record: Properties) -> None:
    """Add a key that had a resource of its own, unless its user's `UserKeys` has taken over."""
    title, user = Item.KEYS.named(record["user"]), {"user": record["user"]}
    inputs = result.inputs.setdefault(region, {}).setdefault(title, user)
    if "key_count" not in inputs:
        state = result.states.setdefault(region, {}).setdefault(title, user | {"access_keys": []})
        pair = {key: record[key] for key in ("access_key_id", "secret_access_key") if key in record}
        state["access_keys"].append(pair)
