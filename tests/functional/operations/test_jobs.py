"""Background jobs of a real server, as its operator sees and switches them."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path


def _job(server: RucketProcess, *arguments: str) -> str:
    environment = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    ran = run_rucket(*("admin", "job", *arguments, "-e", server.endpoint), environment=environment)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def _jobs(server: RucketProcess) -> dict[str, dict[str, Any]]:
    (jobs,) = json.loads(_job(server, "list", "-f", "json"))["nodes"].values()
    return {each["name"]: each for each in jobs}


def test_a_paused_job_stays_so_through_a_restart(tmp_path: Path) -> None:
    """And one that is started runs at once, hours before its time."""
    with RucketProcess(tmp_path / "server") as server:
        wait_until(lambda: _jobs(server).get("orphans", {}).get("last_success_ms"))
        first_ms = _jobs(server)["orphans"]["last_success_ms"]
        _job(server, "start", "orphans")
        wait_until(lambda: _jobs(server)["orphans"]["last_success_ms"] > first_ms)

        assert _job(server, "pause", "scrub") == "job scrub is paused\n"
        wait_until(lambda: _jobs(server)["scrub"]["state"] == "paused")
        server.stop()
        server.start()
        wait_until(lambda: _jobs(server).get("scrub", {}).get("state") == "paused")
        wait_until(lambda: 'rucket_job_paused{job="scrub"} 1.0' in server.metrics())
        table = _job(server, "list").splitlines()
        assert (
            table[0].split()
            == "JOB NODE STATE DONE LAST CYCLE RESULT NEXT CYCLE LAST ERROR".split()
        )
        _job(server, "resume", "scrub")
        wait_until(lambda: _jobs(server)["scrub"]["state"] != "paused")


def test_the_scrub_shows_its_real_cycle_after_a_restart(tmp_path: Path) -> None:
    with RucketProcess(tmp_path / "server") as server:
        first = wait_until(lambda: _jobs(server).get("scrub", {}).get("last_cycle"))
        server.stop()
        server.start()
        wait_until(lambda: _jobs(server).get("scrub", {}).get("next_cycle_ms"))
        jobs = _jobs(server)

    scrub, garbage = jobs["scrub"], jobs["garbage"]
    assert scrub["last_cycle"] == first == {**first, "result": "no damage found"}
    assert scrub["last_success_ms"] == first["finished_ms"]
    assert round((scrub["next_cycle_ms"] - first["finished_ms"]) / 86_400_000) == 7
    assert scrub["next_run_ms"] == scrub["next_cycle_ms"]
    assert (garbage["last_cycle"], garbage["is_scheduled"]) == (None, False)  # It has only polled.
