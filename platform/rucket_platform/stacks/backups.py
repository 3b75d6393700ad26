"""Starts a region's scheduled backup, and waits for its result."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ServerUnreachable, StackError
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.stacks.region_admin import PodAdmin

_JOB = "backup"
_START_TIMEOUT_S = 120.0
_RUN_TIMEOUT_S = 24 * 3600.0
_POLL_PAUSE_S_MAX = 2.0


def back_up(admin: AdminClient | PodAdmin, region: str) -> None:
    """Return once a backup that started after this call is complete.

    Raises:
        StackError: The backup failed, or its result is unknown.
    """
    job = _Job(admin, region)
    if not poll(job.is_listed, timeout_s=_START_TIMEOUT_S, pause_s_max=_POLL_PAUSE_S_MAX):
        raise job.error("no node runs the backup job")
    # A running backup lacks the latest writes.
    before = job.when_idle()
    admin.start_job(_JOB)

    def has_started() -> bool:
        status = job.status()
        return status["state"] == "running" or _outcome(status) != _outcome(before)

    after = before
    while _outcome(after) == _outcome(before):
        if not poll(has_started, timeout_s=_START_TIMEOUT_S, pause_s_max=_POLL_PAUSE_S_MAX):
            raise job.error(job.status().get("blocked_by") or "the backup job did not start")
        after = job.when_idle()
    if after["done_count"] <= before["done_count"]:
        raise job.error(after.get("last_error") or "the node has restarted")


class _Job:
    """The backup job on the node that was the leader at the first request."""

    def __init__(self, admin: AdminClient | PodAdmin, region: str) -> None:
        self._admin, self._region, self._node = admin, region, ""

    def is_listed(self) -> bool:
        instances = self._instances()
        self._node = next(iter(instances), "")
        return bool(instances)

    def status(self) -> dict[str, Any]:
        instances: dict[str, dict[str, Any]] = {}

        def is_reported() -> bool:
            # A backup can take hours, and a busy leader can miss a request in that time.
            with suppress(ServerUnreachable):
                instances.update(self._instances())
            return bool(instances)

        if not poll(is_reported, timeout_s=_START_TIMEOUT_S, pause_s_max=_POLL_PAUSE_S_MAX):
            raise self.error(f"the state of node {self._node} cannot be read")
        if self._node not in instances:
            raise self.error(f"node {self._node} is no longer the leader")
        return instances[self._node]

    def when_idle(self) -> dict[str, Any]:
        status: dict[str, Any] = {}

        def is_idle() -> bool:
            status.update(self.status())
            return bool(status["state"] != "running")

        if not poll(is_idle, timeout_s=_RUN_TIMEOUT_S, pause_s_max=_POLL_PAUSE_S_MAX):
            raise self.error("the backup is still running after a day")
        return status

    def error(self, reason: str) -> StackError:
        return StackError(
            f"region {self._region} has not completed a backup: {reason.rstrip('.')}. `rucket "
            "admin job list` shows the state of the job."
        )

    def _instances(self) -> dict[str, dict[str, Any]]:
        jobs = self._admin.jobs()
        if _JOB in jobs["paused"]:
            raise self.error("the backup job is paused. Run `rucket admin job resume backup`")
        return {
            node: job
            for node, listed in jobs["nodes"].items()
            for job in listed or ()
            if job["name"] == _JOB and job["state"] != "elsewhere"
        }


def _outcome(status: dict[str, Any]) -> tuple[object, ...]:
    return status["done_count"], status.get("last_error_ms")
