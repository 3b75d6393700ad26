"""The series that a real server exports for a held job makes `RucketJobHeld` fire."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

RULES = Path(__file__).parents[3] / "platform" / "monitoring" / "alerts.yaml"


def held_series(server):
    """Returns the series of the held scrub job, as Prometheus labels it when scraping."""
    found = re.search(r'(?m)^(rucket_job_held_seconds\{.*job="scrub".*\}) (\S+)$', server.metrics())
    return found and float(found[2]) > 0 and found[1].replace('job="', 'exported_job="', 1)


@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")
def test_a_job_that_stays_paused_fires_the_alert_with_the_command_that_resumes_it(tmp_path):
    with RucketProcess(tmp_path / "server") as server:
        keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
        ran = run_rucket("admin", "job", "pause", "scrub", "-e", server.endpoint, environment=keys)
        assert ran.returncode == 0, ran.stderr
        wait_until(lambda: held_series(server))
        series = held_series(server)

    firing = 'count by (command) (ALERTS{alertname="RucketJobHeld", alertstate="firing"})'
    alert = {"labels": '{command="rucket admin job resume scrub"}', "value": 1}
    test = {
        "interval": "1m",
        "input_series": [{"series": series, "values": "1+60x40"}],
        "promql_expr_test": [
            {"expr": firing, "eval_time": "25m", "exp_samples": []},
            {"expr": firing, "eval_time": "35m", "exp_samples": [alert]},
        ],
    }
    file = tmp_path / "test.yaml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    command = ["promtool", "test", "rules", file]
    done = subprocess.run(command, check=False, capture_output=True, text=True)

    assert done.returncode == 0, done.stdout + done.stderr
