"""Refuses a change that ends replication and takes regions away at once.

What regions have in common goes then, and with it the wait until the others have what these have.
"""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from rucket_platform.invocation import command
from rucket_platform.provider.region_leaving import LOST_REGIONS, lost_regions

if TYPE_CHECKING:
    from rucket_platform.provider.properties import Properties

REGIONS = "regions_of_deployment"
"""The input of a region's credentials that names all regions of its deployment."""

_SHARED = "shared_access_key_id"  # regions that replicate have it


def require_copies(before: Properties, inputs: Properties) -> dict[str, str]:
    """Judge the credentials of a region that stays.

    Args:
        before: Their inputs as they were declared last; empty for any other resource.
        inputs: As they are declared now.

    Returns:
        What is wrong, with no input of its own: a region leaves that this one replicates with.
    """
    if before.get(_SHARED) is None or inputs.get(_SHARED) is not None:
        return {}
    known = before.get(REGIONS)
    if known is None and not lost_regions():
        return {
            "": "an earlier release has deployed this stack, and didn't note which regions it has: "
            "leave `replicate: true` in the stack file, run `up`, and take it out then"
        }
    leaving = sorted({*(known or ())} - {*inputs[REGIONS]} - lost_regions())
    if not leaving:
        return {}
    return {
        "": f"without `replicate` nothing would wait until the others have what is in "
        f"{', '.join(leaving)}: leave `replicate: true` in the stack file, run `up`, and take it "
        f"out then. Or give up what would be lost: "
        f"{LOST_REGIONS}={shlex.quote(' '.join(leaving))} {command('up')}"
    }
