"""Finalizes an upgrade, region by region."""

from __future__ import annotations

from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from rucket_platform.errors import AdminApiError, ServerUnreachable, StackError
from rucket_platform.invocation import command
from rucket_platform.stacks.region_admin import admin_of, node_admins

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket_platform.stacks.outputs import RegionOutputs

NEWER_FORMAT = "a newer Rucket wrote it"
"""Part of the server's error message for data that a newer release has written."""


def regions_with_pending_upgrade(regions: Iterable[RegionOutputs]) -> list[str]:
    """Return the names of the reachable regions whose upgrade is not finalized."""
    return [region.name for region in regions if not _is_finalized(region)]


def pending_upgrade_advice(names: list[str], stack: str, *, has_rollback: bool) -> str:
    """Return advice on how to finalize or roll back a pending upgrade.

    Args:
        names: The regions with a pending upgrade.
        stack: The name of the stack.
        has_rollback: Whether the stack supports the `rollback` command.
    """
    rollback = f"`{command('rollback', stack)}`" if has_rollback else "the previous release"
    return (
        f"the upgrade of {', '.join(names)} is not finalized: run `{command('finish', stack)}` "
        f"when you have verified the new release. Until then, you can roll back with {rollback}"
    )


def finalize_upgrades(regions: Iterable[RegionOutputs]) -> Iterator[str]:
    """Finalize the upgrade of each region in sequence, and yield a status line for each.

    Raises:
        StackError: Some nodes still run an earlier release or a region is unreachable, in which
            case nothing was finalized. Also raised if a region refuses to finalize, which leaves
            the remaining regions unchanged.
    """
    regions = tuple(regions)
    _require_same_release(regions)
    for region in regions:
        client = admin_of(region)
        with _region_errors(region):
            was_finalized = client.is_upgrade_finalized()
            if not was_finalized:
                client.finalize_upgrade()
        yield f"{region.name}: the upgrade {'was already' if was_finalized else 'is'} finalized"


def _require_same_release(regions: Iterable[RegionOutputs]) -> None:
    """Require the same release everywhere, because a finalized region cannot be rolled back."""
    known = {region.name: _newest_versions(region) for region in regions}
    newest = max((version for versions in known.values() for version in versions), default=0)
    outdated = [name for name, versions in known.items() if min(versions) < newest]
    if outdated:
        raise StackError(
            f"the upgrade was not finalized, because some nodes in {', '.join(outdated)} still "
            f"run an earlier release. Run `{command('up')}` first."
        )


def _newest_versions(region: RegionOutputs) -> list[int]:
    """Return the newest cluster version that each responding node supports.

    Unresponsive nodes are skipped, because the region refuses to finalize while a node is down.
    """
    found: list[int] = []
    with _region_errors(region):
        for admin in node_admins(region):
            with suppress(AdminApiError, ServerUnreachable):
                found.append(admin.newest_version())
        if not found:
            found.append(admin_of(region).newest_version())
    return found


@contextmanager
def _region_errors(region: RegionOutputs) -> Iterator[None]:
    try:
        yield
    except (AdminApiError, ServerUnreachable) as error:
        raise StackError(f"region {region.name}: {error}") from error


def _is_finalized(region: RegionOutputs) -> bool:
    try:
        return admin_of(region).is_upgrade_finalized()
    except AdminApiError, ServerUnreachable:
        return True
