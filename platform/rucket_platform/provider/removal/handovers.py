"""The record of the regions whose data has been handed over to the remaining regions.

The update of the resource that the regions share waits for a handover. Pulumi can exclude, replace
or forget that resource, and still delete the nodes. The resource's state therefore names each
region that it has released, and the data guard deletes the nodes of no other replicating region.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket_platform.provider.properties import Properties
    from rucket_platform.provider.resource_kind import ResourceKind

_HANDED_OVER: Final = "handed_over"


def handed_over(state: Properties) -> set[str]:
    """Return the regions that a resource's state records as handed over."""
    return set(state.get(_HANDED_OVER, ()))


def with_handovers(kind: ResourceKind, before: Properties, after: Properties) -> Properties:
    """Return the state after a successful update, with the regions that have left."""
    known = handed_over(before) | kind.replicating_regions(before)
    left = known - kind.replicating_regions(after)
    state = {key: value for key, value in after.items() if key != _HANDED_OVER}
    return state | ({_HANDED_OVER: sorted(left)} if left else {})


def keep_handovers(before: Properties, after: Properties) -> Properties:
    """Return the state after a refresh, which neither adds nor drops a handover."""
    return after | {key: before[key] for key in before.keys() & {_HANDED_OVER}}
