"""`rucket:platform:RestorePause`: stops `up` between a region's nodes and its contents.

A backup can be restored only into a store without buckets and users. The contents therefore depend
on this resource, whose creation always fails. Omitting the contents instead would delete their
copies in other regions, and would drop the users' access keys from the state.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.guards.change_check import RecordKind

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties
    from rucket_platform.provider.resource_kind import Effect

RESTORE_REGION = "RUCKET_RESTORE_REGION"
"""The environment variable that names the region whose nodes must start empty."""


def restoring_region() -> str:
    """Return the name of the region that the operator is about to restore, or an empty string."""
    return os.environ.get(RESTORE_REGION, "").strip()


class RestorePauseKind(RecordKind):
    """Reports the `restore_command` that the operator must run next."""

    token = "rucket:platform:RestorePause"
    inputs: Mapping[str, bool] = {"region": True, "restore_command": True}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Stop the deployment."""
        raise ResourceRefused(
            f"Region {inputs['region']} is ready for its restore, so `up` has stopped as "
            f"requested. Run `{inputs['restore_command']}` on its first node, as the server's "
            f"user. Then run `up` without {RESTORE_REGION}."
        )

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Report no change, because the resource never enters the state."""
        del state, inputs
        return {}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the resource never enters the state."""
