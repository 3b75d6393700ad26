"""Generates the reference of background jobs and holds.

The jobs have the same descriptions as in the web console. `hold_reasons.yaml` explains the holds.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import yaml

from rucket.console.pages.operations.job_texts import JOB_TEXTS
from rucket.model.jobs.holds import HoldReason
from rucket.observe.problems.problem_rules import ROUTINE_HOLDS
from rucket.ports.jobs import JobName

_LEADER_ONLY: Final = {
    JobName.AUDIT,
    JobName.BACKUP,
    JobName.BUCKET_REPLICATION,
    JobName.EVENTS,
    JobName.GARBAGE,
    JobName.HISTORY,
    JobName.KEY_ROTATION,
    JobName.LIFECYCLE,
    JobName.NOTIFICATIONS,
    JobName.RE_ENCODING,
    JobName.REGION_COMPARISON,
    JobName.REGION_REFETCH,
    JobName.REGION_REPLICATION,
    JobName.REPLICATION_TARGETS,
}
_PAGE: Final = """\
# Jobs and holds

[Background jobs](../guides/jobs.md) explains how to list, pause and start these jobs.

## Jobs

| Job | Runs on | Purpose | Effect of a pause |
|---|---|---|---|
{jobs}

A node without checkpoints cannot backfill other nodes.

## Holds

A lasting hold raises [`RucketJobHeld`](alerts.md#rucketjobheld). Routine holds also occur on a
healthy server, and count only after a day.

| Reason | Cause | Scope | What ends the hold |
|---|---|---|---|
{holds}
"""


def _job_row(name: JobName) -> str:
    text = JOB_TEXTS[name]
    place = "The leader" if name in _LEADER_ONLY else "Every node"
    effect = text.pause_effect.removeprefix("While the job is paused, ")
    return f"| `{name}` | {place} | {text.purpose} | {effect[0].upper()}{effect[1:]} |"


def _hold_row(reason: HoldReason, text: dict[str, str]) -> str:
    mark = " (routine)" if reason in ROUTINE_HOLDS else ""
    return f"| `{reason}`{mark} | {text['cause']} | {text['scope']} | {text['action']} |"


def page() -> str:
    """Returns the page. Raises `KeyError` if a job or a reason has no description."""
    holds = yaml.safe_load(Path(__file__).with_name("hold_reasons.yaml").read_text("utf-8"))
    return _PAGE.format(
        jobs="\n".join(map(_job_row, sorted(JobName))),
        holds="\n".join(_hold_row(reason, holds[reason]) for reason in sorted(HoldReason)),
    )
