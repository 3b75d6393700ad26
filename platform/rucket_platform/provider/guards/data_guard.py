"""Refuses changes that would remove the last copy of a region's data.

The guard is consulted three times. `ChangeCheck` checks the whole deployment before any resource
changes. Each node and Helm release is checked again before an update and before a deletion, which
protects stacks whose state has no `ChangeCheck` yet.

The guard uses the recorded layout only to find the nodes to inspect, and refuses a change only if
their actual state shows that they would be affected. This means that the operator can always revert
an edit that failed to deploy.
"""

from __future__ import annotations

import shlex
import threading
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import ResourceRefused
from rucket_platform.hosts.peers import LOST_HOSTS
from rucket_platform.invocation import command
from rucket_platform.provider.engine.operation import is_destroying
from rucket_platform.provider.guards.region_layout import DeployedRegion
from rucket_platform.provider.host_properties import lost_hosts
from rucket_platform.provider.properties import is_unknown
from rucket_platform.provider.removal.region_removal import LOST_REGIONS, lost_regions
from rucket_platform.substrates.failed_starts import has_failed_first_start
from rucket_platform.topology import MEMBER_COUNT_MIN
from rucket_platform.topology import change_classes as rows

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from rucket_platform.provider.guards.region_layout import RegionLayout
    from rucket_platform.substrates.helm_releases import HelmReleases
    from rucket_platform.topology.change_classes import Change


_HOST_IDENTITY_KEYS = ("name", "address", "port")


class DataGuard:
    """Checks the changes in a single Pulumi run. A failed check raises `ResourceRefused`."""

    def __init__(self, releases: HelmReleases) -> None:
        self._releases = releases
        self._lock = threading.Lock()
        self._declared: dict[str, RegionLayout] = {}
        # Cached, because a region can no longer be queried once its first nodes have stopped.
        # After a refused change, two stores can have one region name, so each has its own entry.
        self._empty: dict[str, set[tuple[object, ...]]] = {}
        self._handed_over: set[str] = set()

    def note_handovers(self, regions: Iterable[str]) -> None:
        """Record that the remaining regions have received the data of these removed regions."""
        self._handed_over.update(regions)

    def may_start_empty(self, region: str) -> bool:
        """Whether the region is empty, or the operator has accepted the loss of its data."""
        return region in lost_regions() or region in self._empty

    def check_deployment(
        self, before: Sequence[RegionLayout], after: Sequence[RegionLayout]
    ) -> None:
        """Check every region, and report all refusals together."""
        declared = {region.name: region for region in after}
        self._declared |= declared
        remaining = [declared[old.name] for old in before if old.name in declared]
        added = [region for region in after if region not in remaining]
        if after and not remaining:
            self._check_replacement(before)
        refusals = [
            _device_order_refusal(new)
            for new in added
            if new.device_conflict and not DeployedRegion(new, self._releases).exists
        ]
        for old in before:
            deployed = DeployedRegion(old, self._releases)
            try:
                if after and old.stack != after[0].stack and deployed.exists:
                    refusals.append(_stack_rename_refusal(old))
                elif old.name in declared:
                    self._check_region(old, declared[old.name], deployed)
                    _check_membership(old, declared[old.name], deployed)
                elif not _has_failed_first_start(old):
                    self._check_removal(old, remaining, deployed)
                self._check_identities(old, remaining, added)
                if old.name not in declared:
                    _check_rename(old, remaining, added, deployed)
            except ResourceRefused as error:
                refusals.append(str(error))
        if refusals:
            raise ResourceRefused("\n".join([*refusals, "Nothing was changed."]))

    def check_resource(self, old: RegionLayout, new: RegionLayout) -> None:
        """Check a change to a node or a Helm release."""
        self._check_region(old, new, DeployedRegion(old, self._releases, was_deployed=True))

    def check_deletion(self, region: RegionLayout, node: str | None) -> None:
        """Check the deletion of a node, or of the region's Helm release if `node` is None."""
        if is_destroying():
            return
        deployed = DeployedRegion(region, self._releases, was_deployed=True)
        declared = self._declared.get(region.name)
        if node is not None and declared is not None and node not in declared.nodes:
            # The node is drained before it stops, if the declared nodes have taken over.
            if DeployedRegion(declared, self._releases).continues_without(node):
                return
            self._require_expendable(region, deployed, rows.MEMBERSHIP)
        elif self._check_removal(region, list(self._declared.values()), deployed):
            self._require_handover(region, deployed)

    def _require_handover(self, region: RegionLayout, deployed: DeployedRegion) -> None:
        if region.name not in self._handed_over | lost_regions() and deployed.exists:
            raise ResourceRefused(
                f"Region {region.name} was not removed, because it has not handed over its data. "
                "An option of Pulumi, or an edit of the state, has skipped the resource that waits "
                "for the handover. Add the region back to the stack file, and run `up` without "
                "`--target`, `--exclude`, `--replace` or `ignore_changes`. Then remove the region "
                f"again. {discard_data_advice([region.name])}"
            )

    def _check_replacement(self, before: Sequence[RegionLayout]) -> None:
        """Refuse to remove all replicating regions at once, because none could take the data.

        A region without buckets counts too, because it may have users.
        """
        names = [
            old.name
            for old in before
            if old.replicas
            and not _has_failed_first_start(old)
            and DeployedRegion(old, self._releases, was_deployed=True).exists
        ]
        if set(names) - lost_regions():
            raise ResourceRefused(
                f"This change would lose the data in {', '.join(names)}, because all existing "
                "regions would be removed at once. Restore the existing regions and `replicate: "
                "true`, add the new regions, and run `up`. Then remove the old regions, and run "
                "`up` again. Remove `replicate` only after that. "
                f"{discard_data_advice(names)}\nNothing was changed."
            )

    def _check_region(self, old: RegionLayout, new: RegionLayout, deployed: DeployedRegion) -> None:
        if old.name != new.name:
            self._require_expendable(old, deployed, rows.REGION_REMOVAL)
        elif old.directory != new.directory or (old.hosts is None) != (new.hosts is None):
            self._require_expendable(old, deployed, rows.SUBSTRATE)
        elif self._changes_volumes(old, new, deployed):
            self._require_expendable(old, deployed, rows.KUBERNETES_LOCATION)
        else:
            self._check_s3_region(old, new, deployed)
            self._check_hosts(old, new, deployed)
            self._check_data_directory(old, new, deployed)

    def _check_removal(
        self, old: RegionLayout, remaining: Iterable[RegionLayout], deployed: DeployedRegion
    ) -> bool:
        """Return whether the removal is safe only after a handover."""
        successors = [one for one in remaining if one.replicas and one.s3_region in old.replicas]
        # The replication resource waits for the data handover before any node changes.
        if successors and old.name not in self._declared and not deployed.has_never_joined:
            return True
        advice = ""
        if old.replicas and not successors:
            advice = (
                "To transfer the region's data, leave `replicate: true` and one of the other "
                "regions in the stack file."
            )
        self._require_expendable(old, deployed, rows.REGION_REMOVAL, advice)
        return False

    def _check_identities(
        self, old: RegionLayout, remaining: Sequence[RegionLayout], added: Iterable[RegionLayout]
    ) -> None:
        """Refuse to move identities to a region that cannot have received them yet."""
        if not old.replicas or not any(region.replicas for region in remaining):
            return
        dropped = {*old.identities}.difference(*(region.identities for region in remaining))
        for region in added:
            moved = sorted(dropped & {*region.identities})
            if moved and not DeployedRegion(region, self._releases).exists:
                advice = f"The change would move these identities to region {region.name}: "
                raise _refusal(old, rows.IDENTITY_MOVE, f"{advice}{', '.join(moved)}.")

    def _changes_volumes(
        self, old: RegionLayout, new: RegionLayout, deployed: DeployedRegion
    ) -> bool:
        if (old.namespace, old.volumes) != (new.namespace, new.volumes):
            return True
        if old.context == new.context or not deployed.exists:
            return False
        return not self._releases.is_same_release_in(old.release, new.context)

    def _check_s3_region(
        self, old: RegionLayout, new: RegionLayout, deployed: DeployedRegion
    ) -> None:
        if old.s3_region == new.s3_region or deployed.has_s3_region(new.s3_region):
            return
        if (old.replicas and deployed.exists) or self._holds_data(old, deployed):
            raise _refusal(old, rows.S3_REGION, f"Restore `s3_region: {old.s3_region}`.")

    def _check_hosts(self, old: RegionLayout, new: RegionLayout, deployed: DeployedRegion) -> None:
        before, after = old.hosts or {}, new.hosts or {}
        moved = [
            node
            for node in sorted(before.keys() & after.keys())
            if not is_unknown([before[node], after[node]])
            and any(before[node].get(key) != after[node].get(key) for key in _HOST_IDENTITY_KEYS)
        ]
        if not moved:
            return
        # The same machine under another address still has the node.
        configured = DeployedRegion(replace(new, nodes=moved), self._releases).settings
        empty = [node for node in moved if node not in configured]
        if 2 * len(empty) >= len(before):
            self._require_expendable(old, deployed, rows.HOST_MOVE)
        for node in empty:
            host = before[node]["name"]
            if host not in (after[node]["name"], *lost_hosts()) and deployed.exists:
                advice = (
                    f"Node {node} has its data on host {host}. If that host is permanently lost, "
                    f"run: {LOST_HOSTS}={host} {command('up')}"
                )
                raise _refusal(old, rows.HOST_MOVE, advice)

    def _check_data_directory(
        self, old: RegionLayout, new: RegionLayout, deployed: DeployedRegion
    ) -> None:
        for node in old.nodes if len(old.nodes) == 1 else ():
            path = new.data_dirs.get(node)
            if path not in (None, old.data_dirs[node]) and not deployed.has_data_dir(
                node, str(path)
            ):
                self._require_expendable(old, deployed, rows.SINGLE_DATA_DIRECTORY)

    def _require_expendable(
        self, region: RegionLayout, deployed: DeployedRegion, row: Change, advice: str = ""
    ) -> None:
        if region.name not in lost_regions() and self._holds_data(region, deployed):
            raise _refusal(region, row, f"{advice} {discard_data_advice([region.name])}".strip())

    def _holds_data(self, region: RegionLayout, deployed: DeployedRegion) -> bool:
        store = (region.directory, region.namespace, frozenset(region.nodes))
        with self._lock:
            if store in self._empty.get(region.name, ()):
                return False
            # A location where nothing is deployed proves nothing about the region's data.
            if deployed.exists and not deployed.holds_data:
                self._empty.setdefault(region.name, set()).add(store)
            return deployed.holds_data


def discard_data_advice(regions: Collection[str]) -> str:
    """Return a message that explains how to accept the loss of the given regions' data."""
    names = shlex.quote(" ".join(sorted({*regions, *lost_regions()})))
    return f"To discard the data, run `up` with {LOST_REGIONS}={names} in the environment."


def rename_refusal(removed: str, added: Collection[str]) -> ResourceRefused:
    """Return the error for an `up` that removes a replicating region and adds other regions."""
    return ResourceRefused(
        f"This change removes region {removed} and adds region {', '.join(sorted(added))}. "
        f"{rows.REGION_RENAME.text} If region {removed} is permanently lost, you can replace it in "
        f"one step. {discard_data_advice([removed])}"
    )


def _check_rename(
    old: RegionLayout,
    remaining: Sequence[RegionLayout],
    added: Sequence[RegionLayout],
    deployed: DeployedRegion,
) -> None:
    """Refuse to close a region to clients for a successor that may need its ports or hosts.

    The engine creates the new nodes after the handover, but before it stops the old nodes.
    """
    if not added or not old.replicas or not any(region.replicas for region in remaining):
        return
    if old.name not in lost_regions() and deployed.exists and not _has_failed_first_start(old):
        raise rename_refusal(old.name, [region.name for region in added])


def _has_failed_first_start(region: RegionLayout) -> bool:
    return region.directory is not None and has_failed_first_start(Path(region.directory))


def _check_membership(old: RegionLayout, new: RegionLayout, deployed: DeployedRegion) -> None:
    after = set(new.nodes)
    if not after or not old.nodes or set(old.nodes) == after or not deployed.exists:
        return
    before = deployed.members
    if before <= after or len(before & after) >= MEMBER_COUNT_MIN:
        return
    if before & after:
        raise _refusal(
            old, rows.MEMBERSHIP, f"The region's current nodes are {', '.join(sorted(before))}."
        )
    if old.name not in lost_regions():
        raise _refusal(old, rows.MEMBERSHIP, discard_data_advice([old.name]))


def _device_order_refusal(new: RegionLayout) -> str:
    return (
        f"In the new region {new.name}, the devices {new.device_conflict} have the same position "
        "but different `storage_classes`, so replicas would reach devices of the wrong class. "
        "List the devices in the same order of classes on all nodes. You can append further "
        "devices in any order after the first `up`."
    )


def _stack_rename_refusal(old: RegionLayout) -> str:
    return (
        f"Region {old.name} was deployed under the stack name {old.stack}, which determines where "
        f"its files are. Restore the name with `pulumi stack rename {old.stack}`."
    )


def _refusal(region: RegionLayout, row: Change, advice: str) -> ResourceRefused:
    return ResourceRefused(f"Cannot apply this change to region {region.name}. {row.text} {advice}")
