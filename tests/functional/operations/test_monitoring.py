"""Built-in monitoring on a real server, through the command line."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path


def _admin(server: RucketProcess, *arguments: str) -> str:
    environment = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    return run_rucket("admin", *arguments, "-e", server.endpoint, environment=environment).stdout


def _series(server: RucketProcess, name: str) -> list[Any]:
    history = json.loads(_admin(server, "history", "--range", "30d", "-f", "json"))
    return [value for value in history["series"][name] if value]


def test_problems_and_history_need_no_metrics_endpoint_and_history_survives_a_restart(
    tmp_path: Path,
) -> None:
    server = RucketProcess(tmp_path, {"metrics": {"enabled": False}, "server": {"workers": 1}})
    server.timers["rucket.daemon.telemetry.monitor.INTERVAL_S"] = 0.5
    with server:
        s3 = client_of(server, 5)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="a", Body=bytes(1000))
        _admin(server, "quota", "set", "photos", "--objects", "1")

        summary = "Bucket photos is close to its quota"
        wait_until(lambda: summary in _admin(server, "problems"), "the problem is reported")
        assert "1. Run `rucket admin quota show photos -" in _admin(server, "problems")
        assert "CAPACITY GiB" in _admin(server, "status")
        wait_until(lambda: bool(_series(server, "latency_p99_s")), "the requests are recorded")
        server.stop()
        server.start()

        assert _series(server, "latency_p99_s")
        assert len(_admin(server, "history", "--range", "30d").splitlines()) > 1
