"""Refuses a change that disables replication and removes regions at the same time.

Such a change deletes the shared replication resource, which is responsible for waiting until the
remaining regions have received the removed regions' data.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from rucket_platform.invocation import command
from rucket_platform.provider.removal.region_removal import LOST_REGIONS, lost_regions

if TYPE_CHECKING:
    from rucket_platform.provider.properties import Properties

REGIONS = "regions_of_deployment"
"""The input in which a credentials resource lists all the regions in the deployment."""

_SHARED = "shared_access_key_id"  # Set only in replicating regions.


def check_replication_shutdown(before: Properties, inputs: Properties) -> dict[str, str]:
    """Reject a change that both disables replication and removes a region.

    The check runs on each remaining region's credentials resource. Other resources always pass.

    Args:
        before: The previous inputs.
        inputs: The new inputs.

    Returns:
        A dict with an error under the key `""` if a replicating peer is being removed. Otherwise,
        an empty dict.
    """
    if before.get(_SHARED) is None or inputs.get(_SHARED) is not None:
        return {}
    previous_regions = before.get(REGIONS)
    if previous_regions is None and not lost_regions():
        return {
            "": "an earlier release deployed this stack and did not record its regions. First "
            "leave `replicate: true` in the stack file and run `up`, and then remove the "
            "setting."
        }
    leaving = sorted({*(previous_regions or ())} - {*inputs[REGIONS]} - lost_regions())
    if not leaving:
        return {}
    return {
        "": (
            f"without `replicate`, the data in {', '.join(leaving)} would not be transferred to "
            "the remaining regions. First leave `replicate: true` in the stack file and run `up`, "
            "and then remove the setting. To discard the unreplicated data instead, run: "
            f"{LOST_REGIONS}={shlex.quote(' '.join(leaving))} {command('up')}"
        )
    }
