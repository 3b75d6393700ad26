"""Finds out why a background job is not doing its work."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping


def job_problem(jobs: Mapping[str, Any], name: str, part: str | None = None) -> str:
    """Describe a paused or failing job, or return an empty string.

    Args:
        jobs: The response to `AdminClient.jobs`.
        part: The instance of the job, such as a replication target. None selects all instances.
    """
    if name in jobs["paused"]:
        return f"The job is paused. Run `rucket admin job resume {name}`."
    for job in (job for listed in jobs["nodes"].values() for job in listed or ()):
        # A target has further instances, such as `us, large objects 1`.
        is_selected = part in (None, job.get("part", "").partition(",")[0])
        if job["name"] == name and is_selected and job["state"] == "failing":
            return f"The last attempt failed: {job['last_error'].rstrip('.')}."
    return ""
