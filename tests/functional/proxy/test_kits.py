"""Tests that a kit fails for every kind of fault, and names what went wrong."""

import re
import subprocess
import sys

import pytest

from rucket_platform.proxy.rules import Fault

pytestmark = pytest.mark.slow

GET = {"operation": "GetObject"}
PUT_AFTER_PRELOAD = {"operation": "PutObject", "after": 2}
CASES = {
    Fault.ERROR: ({**GET, "code": "SlowDown"}, "GetObject: SlowDown"),
    Fault.DELAY: ({**GET, "delay_s": 2.2}, "GetObject.*p99_ms_max"),
    Fault.HANG: (GET, "GetObject: (Timeout|Unfinished)"),
    Fault.TRUNCATE: ({}, "GetObject: TruncatedBody"),
    Fault.CORRUPT: ({}, "corrupt body"),
    Fault.DROP_WRITE: ({"operation": "PutObject"}, "missing object"),
    Fault.STALE_READ: ({}, "stale read"),
    Fault.ERROR_IN_200: (PUT_AFTER_PRELOAD, "InternalError in a 200 response"),
    Fault.LOSE_RESPONSE: (PUT_AFTER_PRELOAD, "PutObject: LostResponse"),
}


@pytest.fixture
def run_load(rucket_env, tmp_path):
    (tmp_path / "limits.toml").write_text("[operations.GetObject]\np99_ms_max = 2000\n")
    arguments = (
        f"load run mixed --endpoint {rucket_env.endpoint} --size 1KiB --mix get=1,put=1 "
        "--objects 2 --concurrency 2 --duration-s 2 --timeout-s 4 --thresholds limits.toml"
    )
    command = [sys.executable, "-m", "rucket_platform.ctl", *arguments.split()]
    return lambda: subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, check=False
    )


def test_the_load_kit_passes_without_faults(rucket_faults, run_load):
    done = run_load()

    assert done.returncode == 0, done.stdout + done.stderr
    assert rucket_faults.requests("GetObject")
    assert not any(re.search(message, done.stdout) for _, message in CASES.values())


@pytest.mark.parametrize("fault", Fault)
def test_the_load_kit_names_the_fault(rucket_faults, run_load, fault):
    fields, message = CASES[fault]
    rule = rucket_faults.add(fault, key="rucket-load-*/[0-9]*", **fields)

    done = run_load()

    assert rule.fired
    assert done.returncode == 1, done.stdout + done.stderr
    assert re.search(message, done.stdout), done.stdout
