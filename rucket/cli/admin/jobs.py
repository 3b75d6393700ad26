"""``rucket admin job``."""

from __future__ import annotations

from operator import itemgetter
from typing import Annotated, Any, Final

import typer

from rucket.cli.admin.options import (
    Column,
    CommonOptions,
    ConnectionOptions,
    Format,
    exit_if_json,
    format_timestamp,
    print_table,
)
from rucket.cli.command_group import command_group

_ELSEWHERE: Final = "elsewhere"

_PAUSE_EPILOG: Final = """Examples:

\b
  rucket admin job pause scrub
  rucket admin job resume scrub
"""

app = command_group(
    "job", "List, pause, resume and start the background jobs of a server or cluster."
)

NameArgument = Annotated[
    str, typer.Argument(metavar="NAME", help="Job name, as shown by `rucket admin job list`.")
]


@app.command("list")
def list_jobs(common: CommonOptions) -> None:
    """List the jobs on all nodes with their last cycle, its result, and their next cycle.

    Cluster-wide jobs are listed under the leader. A job without a next cycle is in the middle of a
    cycle, or runs whenever there is work.
    """
    _print(common.connect().request("GET", "jobs"), common.output)


@app.command(epilog=_PAUSE_EPILOG)
def pause(name: NameArgument, common: CommonOptions) -> None:
    """Pause a job on all nodes until you resume it. The pause persists across restarts.

    The job finishes its current step first. Pausing repair leaves objects under-replicated.
    """
    _set_paused(name, common, is_paused=True)


@app.command()
def resume(name: NameArgument, common: CommonOptions) -> None:
    """Resume a paused job on all nodes."""
    _set_paused(name, common, is_paused=False)


@app.command()
def start(name: NameArgument, common: ConnectionOptions) -> None:
    """Run a job now instead of waiting for its next scheduled run."""
    common.connect().request("POST", "jobs", name, "start")
    typer.echo(f"job {name} will start within seconds")


def _set_paused(name: str, common: CommonOptions, *, is_paused: bool) -> None:
    body = {"paused": is_paused}
    response = common.connect().request("POST", "jobs", name, body=body)
    exit_if_json(response, common.output)
    typer.echo(f"job {name} is paused" if is_paused else f"job {name} has resumed")


def _print(response: dict[str, Any], output: Format) -> None:
    exit_if_json(response, output)
    rows = [
        {**each, "node": node, "title": f"{each['name']} {each['part']}".rstrip()}
        for node, jobs in response["nodes"].items()
        for each in jobs or ()
        if each["state"] != _ELSEWHERE
    ]
    columns: dict[str, Column] = {
        "JOB": "title",
        "NODE": "node",
        "STATE": lambda each: "held" if _is_held(each) else each["state"],
        "DONE": _format_progress,
        "LAST CYCLE": lambda each: format_timestamp(_last_cycle(each).get("finished_ms")),
        "RESULT": lambda each: _last_cycle(each).get("result"),
        "NEXT CYCLE": lambda each: format_timestamp(each.get("next_cycle_ms")),
        "LAST ERROR": "last_error",
    }
    print_table(sorted(rows, key=itemgetter("title", "node")), columns)
    for row in rows:
        if reason := row.get("blocked_by"):
            typer.echo(f"Job {row['title']} is waiting, because {reason}.")
    _print_holds(rows)
    for node, jobs in response["nodes"].items():
        if jobs is None:
            typer.echo(
                f"{node}: job status is unavailable, because the node is down or runs an older "
                "version of Rucket",
                err=True,
            )


def _is_held(job: dict[str, Any]) -> bool:
    return job["state"] == "waiting" and bool(job.get("holds"))


def _last_cycle(job: dict[str, Any]) -> dict[str, Any]:
    return job.get("last_cycle") or {}


def _print_holds(jobs: list[dict[str, Any]]) -> None:
    rows = [{**job, **hold} for job in jobs for hold in job.get("holds", ())]
    if not rows:
        return
    columns: dict[str, Column] = {
        "HELD JOB": "title",
        "NODE": "node",
        "REASON": "reason",
        "SCOPE": "scope",
        "SINCE": lambda each: format_timestamp(each["since_ms"]),
        "COMMAND": "command",
    }
    typer.echo()
    print_table(sorted(rows, key=itemgetter("title", "node")), columns)


def _format_progress(job: dict[str, Any]) -> str:
    if job["progress"] is not None:
        return f"{job['progress']:.0%}"
    return f"{job['done_count']:,} {job['unit']}" if job["unit"] else ""
