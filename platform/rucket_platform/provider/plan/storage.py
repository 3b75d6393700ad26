"""Reads and writes the copies of the ledger at a deployment's sites."""

from __future__ import annotations

import logging
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.errors import SubstrateError
from rucket_platform.provider.guards.sites import all_sites
from rucket_platform.provider.plan.ledger import (
    USERS,
    Entry,
    RegionLedger,
    combined,
    decode,
    encode,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from rucket_platform.provider.guards.region_layout import RegionLayout
    from rucket_platform.provider.guards.sites import Site
    from rucket_platform.provider.plan.ledger import Ledger

_PARALLEL_SITES: Final = 32

_logger = logging.getLogger(__name__)


def read_copies(regions: Iterable[RegionLayout]) -> list[Ledger]:
    """Return the ledger of each site that responds. A site without a ledger has an empty one."""
    return [decode(document) for document in _read(regions, lambda site: site.read_ledger())]


def write_copies(regions: Iterable[RegionLayout], ledger: Ledger) -> None:
    """Save the ledger. A site that cannot be reached gets it from a later `up`.

    Raises:
        SubstrateError: No site has saved the ledger.
    """
    document, sites = encode(ledger), all_sites(regions)

    def write(site: Site) -> SubstrateError | None:
        try:
            site.write_ledger(document)
        except SubstrateError as error:
            return error
        return None

    with ThreadPoolExecutor(_PARALLEL_SITES) as pool:
        errors = [error for error in pool.map(write, sites) if error is not None]
    if errors and len(errors) == len(sites):
        raise SubstrateError(f"no node has saved the stack's ledger: {errors[0]}")
    for error in errors:
        _logger.warning("A copy of the stack's ledger was not saved: %s", error)


def saved_key_ids(regions: Iterable[RegionLayout]) -> dict[str, tuple[str, ...]]:
    """Return the IDs of the most recently saved access keys of each user."""
    documents = _read(regions, lambda site: site.read_keys())
    return {
        user: tuple(key["access_key_id"] for key in keys)
        for document in sorted(documents, key=lambda each: each.get("saved_s", 0))
        for user, keys in document.get("users", {}).items()
    }


def with_saved_keys(
    part: RegionLedger, declared: Sequence[Entry], saved: Mapping[str, tuple[str, ...]]
) -> RegionLedger:
    """Add the keys that an unfinished `up` or an earlier release has saved for a known user."""
    revoked = {key for user in part.revoked for key in user.key_ids}
    recorded = combined(part.entries)
    users = [
        replace(entry, key_ids=tuple(key for key in saved[entry.name] if key not in revoked))
        for entry in (*part.entries, *(it for it in declared if it.thing not in recorded))
        if entry.kind in USERS and entry.name in saved
    ]
    return replace(part, entries=tuple(combined((*part.entries, *users)).values()))


def erase_saved_keys(regions: Iterable[RegionLayout]) -> None:
    """Erase the users' secret keys from the sites of removed regions that still respond."""
    for site in all_sites(regions):
        with suppress(SubstrateError):
            if site.read_keys():
                site.write_keys({})


def _read(
    regions: Iterable[RegionLayout], read: Callable[[Site], dict[str, Any]]
) -> list[dict[str, Any]]:
    def attempt(site: Site) -> dict[str, Any] | None:
        try:
            return read(site)
        except SubstrateError:
            return None

    with ThreadPoolExecutor(_PARALLEL_SITES) as pool:
        return [each for each in pool.map(attempt, all_sites(regions)) if each is not None]
