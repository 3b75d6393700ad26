"""The finishing step of upgrades, region after region."""

from __future__ import annotations

from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from rucket_platform.errors import AdminApiError, ServerUnreachable, StackError
from rucket_platform.invocation import command
from rucket_platform.stacks.region_admin import admin_of, admins_of_nodes

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket_platform.stacks.outputs import RegionOutputs

NEWER_FORMAT = "a newer Rucket wrote it"
"""What a server says of data that an earlier release can't read."""


def unfinished_regions(regions: Iterable[RegionOutputs]) -> list[str]:
    """Names of regions whose upgrade isn't finished; those that don't answer aren't among them."""
    return [region.name for region in regions if not _is_finished(region)]


def line_for_unfinished(names: list[str], stack: str, *, has_rollback: bool) -> str:
    """What to do about an upgrade that isn't finished.

    Args:
        names: The regions.
        stack: Theirs.
        has_rollback: Whether a rollback works on the stack.
    """
    back = f"`{command('rollback', stack)}`" if has_rollback else "the release before"
    return (
        f"upgrade of {', '.join(names)} not finished: `{command('finish', stack)}` once "
        f"you are satisfied; until then {back} goes back"
    )


def finish_upgrades(regions: Iterable[RegionOutputs]) -> Iterator[str]:
    """Finish the upgrade of one region after another; yield what became of each.

    Raises:
        StackError: Some nodes run an earlier release yet, or a region doesn't answer, and none was
            finished. Or a region refuses; later ones are left as they are.
    """
    regions = tuple(regions)
    _require_one_release(regions)
    for region in regions:
        client = admin_of(region)
        with _naming(region):
            was_finished = client.is_upgrade_finished()
            if not was_finished:
                client.finish_upgrade()
        yield f"{region.name}: the upgrade {'was' if was_finished else 'is'} finished"


def _require_one_release(regions: Iterable[RegionOutputs]) -> None:
    """There is no way back for a region that is finished, while others may need theirs."""
    known = {region.name: _newest_versions(region) for region in regions}
    newest = max((version for versions in known.values() for version in versions), default=0)
    behind = [name for name, versions in known.items() if min(versions) < newest]
    if behind:
        raise StackError(
            f"nodes of {', '.join(behind)} run an earlier release: run `{command('up')}` first; "
            f"no upgrade was finished"
        )


def _newest_versions(region: RegionOutputs) -> list[int]:
    """What the nodes say that answer; for one that doesn't, its region refuses."""
    found: list[int] = []
    with _naming(region):
        for admin in admins_of_nodes(region):
            with suppress(AdminApiError, ServerUnreachable):
                found.append(admin.newest_version())
        if not found:
            found.append(admin_of(region).newest_version())
    return found


@contextmanager
def _naming(region: RegionOutputs) -> Iterator[None]:
    try:
        yield
    except (AdminApiError, ServerUnreachable) as error:
        raise StackError(f"region {region.name}: {error}") from error


def _is_finished(region: RegionOutputs) -> bool:
    try:
        return admin_of(region).is_upgrade_finished()
    except (AdminApiError, ServerUnreachable):
        return True
